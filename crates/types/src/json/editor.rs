//! Changes a document without building its whole tree, which takes about 100 times the text for small objects.
//!
//! Only the containers on the path of a change are opened. Everything else is a reference into the original document,
//! and is copied as bytes by [`JsonEditor::finish`].

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use super::modify::{ModifyMode, single};
use super::path::{ArrayIndex, JsonPath, PathLeg};
use super::{JSON_DEPTH_MAX, Json, JsonError, JsonRef, JsonType, binary};

/// A document that is being changed. The methods have the meaning of those of [`JsonValue`](super::JsonValue). After an
/// error, the content is unspecified.
pub struct JsonEditor<'a>(Node<'a>);

enum Node<'a> {
    Stored(JsonRef<'a>),
    Array(Vec<Node<'a>>),
    Object(Members<'a>),
}

/// Sorted by the bytes of the keys. A map would allocate room for eleven members in each small object.
type Members<'a> = Vec<(Cow<'a, str>, Node<'a>)>;

/// A value, and the number of containers around it.
struct Place<'p, 'a> {
    node: &'p mut Node<'a>,
    depth: usize,
}

impl<'a> JsonEditor<'a> {
    /// Begins with a document.
    pub fn new(document: JsonRef<'a>) -> Self {
        Self(Node::Stored(document))
    }

    /// `JSON_SET`, `JSON_INSERT` and `JSON_REPLACE`.
    pub fn modify(&mut self, path: &JsonPath, value: JsonRef<'a>, mode: ModifyMode) -> Result<(), JsonError> {
        let (replaces, inserts) = (mode != ModifyMode::Insert, mode != ModifyMode::Replace);
        let legs = single(path)?;
        if let Some(place) = self.descend(legs) {
            if replaces {
                *place.node = nested(value, place.depth)?;
            }
            return Ok(());
        }
        let Some((last, parents)) = legs.split_last().filter(|_| inserts) else { return Ok(()) };
        let Some(parent) = self.descend(parents) else { return Ok(()) };
        let depth = parent.depth + 1;
        match last {
            PathLeg::Key(key) => {
                if let Some(members) = parent.node.open_object() {
                    let position = members.partition_point(|(other, _)| **other < **key);
                    members.insert(position, (Cow::Owned(key.clone()), nested(value, depth)?));
                }
            }
            PathLeg::Index(ArrayIndex::FromEnd(_)) => parent.wrap()?.insert(0, nested(value, depth)?),
            _ => parent.wrap()?.push(nested(value, depth)?),
        }
        Ok(())
    }

    /// `JSON_REMOVE`.
    pub fn remove(&mut self, path: &JsonPath) -> Result<(), JsonError> {
        let (mut last, mut parents) = single(path)?.split_last().ok_or(JsonError::RootPath)?;
        // `[0]` of a value that is not an array is that value, so it is removed from its own parent.
        while let (PathLeg::Index(index), Some(above)) = (last, parents.split_last())
            && index.position(1).is_some()
            && self.descend(parents).is_some_and(|parent| !parent.node.is_array())
        {
            (last, parents) = above;
        }
        let Some(Place { node, .. }) = self.descend(parents) else { return Ok(()) };
        if let PathLeg::Key(key) = last {
            if let Some(members) = node.open_object()
                && let Some(position) = position_of(members, key)
            {
                members.remove(position);
            }
        } else if let (PathLeg::Index(index), Some(elements)) = (last, node.open_array())
            && let Some(position) = index.position(elements.len())
        {
            elements.remove(position);
        }
        Ok(())
    }

    /// `JSON_ARRAY_APPEND`.
    pub fn array_append(&mut self, path: &JsonPath, value: JsonRef<'a>) -> Result<(), JsonError> {
        if let Some(place) = self.descend(single(path)?) {
            let value = nested(value, place.depth + 1)?;
            place.wrap()?.push(value);
        }
        Ok(())
    }

    /// `JSON_ARRAY_INSERT`.
    pub fn array_insert(&mut self, path: &JsonPath, value: JsonRef<'a>) -> Result<(), JsonError> {
        let Some((PathLeg::Index(index), parents)) = single(path)?.split_last() else {
            return Err(JsonError::NotArrayCell);
        };
        // Only this function does not take other values for arrays: each step must have entered a container.
        if let Some(Place { node, depth }) =
            self.descend(parents).filter(|place| place.depth == parents.len())
            && let Some(elements) = node.open_array()
        {
            let position = match index {
                ArrayIndex::FromStart(position) => (*position).min(elements.len()),
                ArrayIndex::FromEnd(distance) => elements.len().saturating_sub(1).saturating_sub(*distance),
            };
            elements.insert(position, nested(value, depth + 1)?);
        }
        Ok(())
    }

    /// `JSON_MERGE_PRESERVE`. The result can be nested one level deeper than its arguments.
    pub fn merge_preserve(&mut self, other: JsonRef<'a>) {
        self.0.merge_preserve(other);
    }

    /// `JSON_MERGE_PATCH`.
    pub fn merge_patch(&mut self, patch: JsonRef<'a>) {
        self.0.merge_patch(patch);
    }

    /// The changed document.
    pub fn finish(self) -> Json {
        self.0.into_json()
    }

    fn descend(&mut self, legs: &[PathLeg]) -> Option<Place<'_, 'a>> {
        legs.iter().try_fold(Place { node: &mut self.0, depth: 0 }, |Place { node, depth }, leg| {
            let child = match leg {
                // A value that is not an array counts as an array of itself.
                PathLeg::Index(index) if !node.is_array() => {
                    return index.position(1).map(|_| Place { node, depth });
                }
                PathLeg::Index(index) => {
                    let elements = node.open_array()?;
                    let position = index.position(elements.len())?;
                    &mut elements[position]
                }
                PathLeg::Key(key) => {
                    let members = node.open_object()?;
                    let position = position_of(members, key)?;
                    &mut members[position].1
                }
                _ => return None,
            };
            Some(Place { node: child, depth: depth + 1 })
        })
    }
}

/// A value for a place within `depth` containers.
fn nested(value: JsonRef<'_>, depth: usize) -> Result<Node<'_>, JsonError> {
    match JSON_DEPTH_MAX.checked_sub(depth) {
        Some(levels) if !value.is_nested_beyond(levels) => Ok(Node::Stored(value)),
        _ => Err(JsonError::TooDeep),
    }
}

fn position_of(members: &Members<'_>, key: &str) -> Option<usize> {
    members.binary_search_by(|(other, _)| (**other).cmp(key)).ok()
}

impl<'p, 'a> Place<'p, 'a> {
    /// [`Node::wrap`] within the limit of nesting.
    fn wrap(self) -> Result<&'p mut Vec<Node<'a>>, JsonError> {
        let levels = JSON_DEPTH_MAX.saturating_sub(self.depth + 1);
        if !self.node.is_array() && self.node.is_nested_beyond(levels) {
            return Err(JsonError::TooDeep);
        }
        Ok(self.node.wrap())
    }
}

impl<'a> Node<'a> {
    const NULL: Self = Self::Stored(JsonRef::NULL);

    fn is_array(&self) -> bool {
        matches!(self, Self::Array(_) | Self::Stored(JsonRef { code: binary::ARRAY, .. }))
    }

    fn open_array(&mut self) -> Option<&mut Vec<Self>> {
        if let Self::Stored(array @ JsonRef { code: binary::ARRAY, .. }) = *self {
            // One more element must not double a long array.
            let mut elements = Vec::with_capacity(array.length() + 1);
            elements.extend(array.elements().map(Self::Stored));
            *self = Self::Array(elements);
        }
        if let Self::Array(elements) = self { Some(elements) } else { None }
    }

    fn open_object(&mut self) -> Option<&mut Members<'a>> {
        if let Self::Stored(object @ JsonRef { code: binary::OBJECT, .. }) = *self {
            let mut members = Vec::with_capacity(object.length() + 1);
            members.extend(object.stored_members().map(|(key, value)| (key.into(), Self::Stored(value))));
            *self = Self::Object(members);
        }
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    /// The elements of an array. Any other value first becomes an array of itself.
    fn wrap(&mut self) -> &mut Vec<Self> {
        if !self.is_array() {
            *self = Self::Array(vec![std::mem::replace(self, Self::NULL)]);
        }
        self.open_array().expect("the value is an array")
    }

    fn is_nested_beyond(&self, levels: usize) -> bool {
        let is_beyond = |child: &Self| child.is_nested_beyond(levels - 1);
        match self {
            Self::Stored(value) => value.is_nested_beyond(levels),
            Self::Array(elements) => levels == 0 || elements.iter().any(is_beyond),
            Self::Object(members) => levels == 0 || members.iter().map(|(_, value)| value).any(is_beyond),
        }
    }

    fn merge_preserve(&mut self, other: JsonRef<'a>) {
        if other.code == binary::OBJECT
            && let Some(members) = self.open_object()
        {
            merge_members(members, other, |old, value| {
                let Some(mut old) = old else { return Some(Self::Stored(value)) };
                old.merge_preserve(value);
                Some(old)
            });
        } else if other.code == binary::ARRAY {
            self.wrap().extend(other.elements().map(Self::Stored));
        } else {
            self.wrap().push(Self::Stored(other));
        }
    }

    fn merge_patch(&mut self, patch: JsonRef<'a>) {
        if patch.code != binary::OBJECT {
            *self = Self::Stored(patch);
            return;
        }
        let mut members = self.open_object().map(std::mem::take).unwrap_or_default();
        merge_members(&mut members, patch, |old, change| {
            (change.json_type() != JsonType::Null).then(|| {
                let mut value = old.unwrap_or(Self::NULL);
                value.merge_patch(change);
                value
            })
        });
        *self = Self::Object(members);
    }

    fn into_json(self) -> Json {
        let mut out = Vec::new();
        match self {
            Self::Stored(value) => return value.to_json(),
            Self::Array(mut elements) => {
                let written = write_opened(elements.iter_mut());
                let mut written = written.iter();
                out.push(binary::ARRAY);
                binary::write_array(elements.iter().map(|element| element.value(&mut written)), &mut out);
            }
            Self::Object(mut members) => {
                let written = write_opened(members.iter_mut().map(|(_, value)| value));
                let mut written = written.iter();
                let members: Vec<_> =
                    members.iter().map(|(key, value)| (&**key, value.value(&mut written))).collect();
                out.push(binary::OBJECT);
                binary::write_object(&members, &mut out);
            }
        }
        Json(out.into())
    }

    /// The value of a child after [`write_opened`], whose results are taken in order.
    fn value<'v>(&'v self, written: &mut std::slice::Iter<'v, Json>) -> JsonRef<'v> {
        match self {
            Self::Stored(value) => *value,
            _ => written.next().expect("each opened child was written").as_ref(),
        }
    }
}

/// Returns the documents of the opened children, and frees their content.
fn write_opened<'n, 'a: 'n>(children: impl Iterator<Item = &'n mut Node<'a>>) -> Vec<Json> {
    let opened = children.filter(|child| !matches!(child, Node::Stored(_)));
    opened.map(|child| std::mem::replace(child, Node::Array(Vec::new())).into_json()).collect()
}

/// Replaces each member that `other` has by the result of `merge`, which receives both values.
fn merge_members<'a>(
    members: &mut Members<'a>,
    other: JsonRef<'a>,
    merge: impl Fn(Option<Node<'a>>, JsonRef<'a>) -> Option<Node<'a>>,
) {
    let merged = Vec::with_capacity(members.len().max(other.length()));
    let mut old = std::mem::replace(members, merged).into_iter().peekable();
    for (key, value) in other.stored_members() {
        members.extend(std::iter::from_fn(|| old.next_if(|(earlier, _)| **earlier < *key)));
        let same = old.next_if(|(same, _)| same == key).map(|(_, value)| value);
        members.extend(merge(same, value).map(|value| (key.into(), value)));
    }
    members.extend(old);
}
