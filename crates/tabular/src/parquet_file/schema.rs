//! The top-level fields of a file, and the shape of those that are nested.
//!
//! Lists and maps follow the rules for backward compatibility in Parquet's `LogicalTypes.md`.

use std::collections::BTreeSet;
use std::ops::Range;

use parquet::basic::{ConvertedType, LogicalType, Repetition, Type as Physical};
use parquet::file::metadata::ParquetMetaData;
use parquet::file::statistics::Statistics;
use parquet::schema::types::{Type, TypePtr};

use super::annotations::Annotations;
use super::meaning::Meaning;
use crate::Error;

const TIME_SECONDS_MAX: u64 = 839 * 3600 - 1;
const VECTOR_DIMENSIONS_MAX: i32 = 16_383;

/// A top-level field, which becomes one column.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Field {
    /// Never empty, but not necessarily unique.
    pub name: String,
    /// `None` for UTF-8 text of unknown length. A nested field is `JSON`.
    pub sql_type: Option<String>,
    /// The index and meaning of the only leaf, unless the field is nested.
    pub flat: Option<(usize, Meaning)>,
    /// The indexes of its column chunks in each row group.
    pub leaves: Range<usize>,
    /// The length of a list of single-precision numbers, if it is fixed and the statistics count no NULL.
    pub(super) dimensions: Option<i32>,
    /// In step with `leaves`.
    pub(super) meanings: Vec<Meaning>,
    /// Or why the field cannot be read.
    pub(super) shape: Result<Node, &'static str>,
}

/// A part of a value. Levels are those at which it is present, or has another element.
#[derive(Debug, Clone)]
pub(super) struct Node {
    /// Counted from the first leaf of the field. Never empty.
    pub(super) leaves: Range<usize>,
    pub(super) shape: Shape,
}

#[derive(Debug, Clone)]
pub(super) enum Shape {
    Leaf,
    Optional { definition: i16, value: Box<Node> },
    List { levels: Levels, element: Box<Node> },
    Map { levels: Levels, key: Box<Node>, value: Box<Node> },
    Struct(Vec<(String, Node)>),
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Levels {
    pub(super) definition: i16,
    pub(super) repetition: i16,
}

/// Returns the fields in the order of the file. One that is not supported fails only when it is read.
pub fn fields(metadata: &ParquetMetaData) -> Result<Vec<Field>, Error> {
    let (schema, annotations) =
        (metadata.file_metadata().schema_descr(), Annotations::of(metadata.file_metadata()));
    let (mut fields, mut start) = (Vec::new(), 0);
    for (position, root) in schema.root_schema().get_fields().iter().enumerate() {
        let count =
            (start..schema.num_columns()).take_while(|leaf| schema.get_column_root_idx(*leaf) == position);
        let leaves = start..start + count.count();
        let meaning = |leaf: usize| {
            let column = &schema.columns()[leaf];
            Meaning::of(column, annotations.arrow(leaf).per_second, annotations.srid(column))
        };
        let mut field = Field {
            name: if root.name().is_empty() {
                format!("column_{}", position + 1)
            } else {
                root.name().to_owned()
            },
            sql_type: Some("JSON".to_owned()),
            flat: None,
            leaves: leaves.clone(),
            dimensions: None,
            meanings: leaves.clone().map(meaning).collect(),
            shape: Builder::default().node(root, Levels::default()),
        };
        if let [meaning] = field.meanings[..] {
            let column = &schema.columns()[start];
            let mut statistics =
                metadata.row_groups().iter().map(|group| group.columns().get(start)?.statistics());
            if root.is_primitive() && column.max_rep_level() == 0 {
                let is_long = matches!(meaning, Meaning::Duration { per_second }
                    if statistics.any(|statistics| exceeds_time(statistics, per_second)));
                field.sql_type = meaning.sql_type(column).filter(|_| !is_long);
                field.flat = Some((start, meaning));
            } else if (column.physical_type() == Physical::FLOAT || meaning == Meaning::Half)
                && is_list(root)
                && column.max_rep_level() == 1
                && statistics.all(|statistics| statistics.and_then(Statistics::null_count_opt) == Some(0))
            {
                let length = annotations.arrow(start).list_length;
                field.dimensions = length.filter(|length| (1..=VECTOR_DIMENSIONS_MAX).contains(length));
            }
        }
        start = leaves.end;
        fields.push(field);
    }
    if fields.is_empty() {
        Err(Error::File("the Parquet file has no columns".to_owned()))
    } else {
        Ok(fields)
    }
}

fn exceeds_time(statistics: Option<&Statistics>, per_second: i64) -> bool {
    let Some(Statistics::Int64(range)) = statistics else { return false };
    let mut limits = range.min_opt().into_iter().chain(range.max_opt());
    limits.any(|ticks| ticks.unsigned_abs() > TIME_SECONDS_MAX * per_second.unsigned_abs())
}

/// The footer's reader has limited the depth of the schema.
#[derive(Default)]
struct Builder {
    next_leaf: usize,
}

impl Builder {
    fn node(&mut self, field: &Type, outer: Levels) -> Result<Node, &'static str> {
        let start = self.next_leaf;
        let shape = match field.get_basic_info().repetition() {
            Repetition::REQUIRED => return self.content(field, outer),
            Repetition::OPTIONAL => {
                let definition = outer.definition + 1;
                Shape::Optional {
                    definition,
                    value: self.content(field, Levels { definition, ..outer })?.into(),
                }
            }
            Repetition::REPEATED => {
                let levels = outer.repeated();
                Shape::List { levels, element: self.content(field, levels)?.into() }
            }
        };
        Ok(Node { leaves: start..self.next_leaf, shape })
    }

    /// Like [`Self::node`], when `outer` already includes the field's own repetition.
    fn content(&mut self, field: &Type, outer: Levels) -> Result<Node, &'static str> {
        let (start, levels) = (self.next_leaf, outer.repeated());
        let shape = match children(field) {
            _ if field.is_primitive() => {
                self.next_leaf += 1;
                Shape::Leaf
            }
            [] => return Err("has a group without fields"),
            [entry] if is_repeated(entry) && (is_list(field) || is_map(field)) => match children(entry) {
                [key, value] if is_map(field) && key.is_primitive() && !is_repeated(key) => Shape::Map {
                    levels,
                    key: self.node(key, levels)?.into(),
                    value: self.node(value, levels)?.into(),
                },
                [element] if !is_repeated(element) && !is_tuple(field, entry) => {
                    Shape::List { levels, element: self.node(element, levels)?.into() }
                }
                _ => Shape::List { levels, element: self.content(entry, levels)?.into() },
            },
            members
                if BTreeSet::from_iter(members.iter().map(|member| member.name())).len() < members.len() =>
            {
                return Err("has a group with two fields of the same name");
            }
            members => {
                let member = |member: &TypePtr| Ok((member.name().to_owned(), self.node(member, outer)?));
                Shape::Struct(members.iter().map(member).collect::<Result<_, &'static str>>()?)
            }
        };
        Ok(Node { leaves: start..self.next_leaf, shape })
    }
}

impl Levels {
    fn repeated(self) -> Self {
        Self { definition: self.definition + 1, repetition: self.repetition + 1 }
    }
}

fn children(field: &Type) -> &[TypePtr] {
    if field.is_group() { field.get_fields() } else { &[] }
}

fn is_repeated(field: &Type) -> bool {
    field.get_basic_info().repetition() == Repetition::REPEATED
}

fn is_list(field: &Type) -> bool {
    let info = field.get_basic_info();
    info.logical_type_ref() == Some(&LogicalType::List) || info.converted_type() == ConvertedType::LIST
}

fn is_map(field: &Type) -> bool {
    let info = field.get_basic_info();
    info.logical_type_ref() == Some(&LogicalType::Map)
        || matches!(info.converted_type(), ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE)
}

/// Whether an old writer means the repeated group itself as the element.
fn is_tuple(list: &Type, entry: &Type) -> bool {
    entry.name() == "array" || entry.name().strip_suffix("_tuple") == Some(list.name())
}
