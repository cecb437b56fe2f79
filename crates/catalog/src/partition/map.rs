//! Which partition a row belongs to.
//!
//! Values are compared as keys are: by the bytes of their key form, which know collations and put NULL first. So the
//! upper bounds of RANGE are a sorted list of byte strings, and what conditions leave of a table is ranges of the same
//! kind (`planner` derives them as for an index).

use std::collections::BTreeMap;

use tidewater_codec::datum::encode_key_datum;
use tidewater_types::internal::compared_definition;
use tidewater_types::{Datum, FieldType, TimeZone, TypeCode};

use super::text::parse;
use super::{PartitionInfo, PartitionMethod, PartitionValue};
use crate::TableInfo;

/// Above the first byte of any value.
const BEHIND_ALL: u8 = 0xff;

/// Finds partitions by the values that assign rows to them.
#[derive(Debug)]
pub struct PartitionMap {
    types: Vec<FieldType>,
    places: Places,
}

#[derive(Debug)]
enum Places {
    /// Where each partition ends, ascending.
    Range(Vec<Vec<u8>>),
    List {
        positions: BTreeMap<Vec<u8>, usize>,
        /// The DEFAULT partition.
        others: Option<usize>,
        count: usize,
    },
    Hash(usize),
    Key(usize),
}

impl PartitionMap {
    /// `None` if the description cannot be read.
    pub fn new(info: &PartitionInfo, table: &TableInfo) -> Option<PartitionMap> {
        let types = info.value_types(table)?;
        let count = info.definitions.len();
        if count == 0 {
            return None;
        }
        let places = match info.method {
            PartitionMethod::Hash => Places::Hash(count),
            PartitionMethod::Key => Places::Key(count),
            PartitionMethod::Range => {
                let bounds = info.definitions.iter().map(|definition| key_of(&definition.less_than, &types));
                Places::Range(bounds.collect::<Option<_>>()?)
            }
            PartitionMethod::List => {
                let (mut positions, mut others) = (BTreeMap::new(), None);
                for (position, definition) in info.definitions.iter().enumerate() {
                    if definition.is_default() || definition.in_values.is_empty() {
                        others = Some(position);
                    }
                    for values in definition.in_values.iter().filter(|values| !is_default(values)) {
                        positions.insert(key_of(values, &types)?, position);
                    }
                }
                Places::List { positions, others, count }
            }
        };
        Some(PartitionMap { types, places })
    }

    /// The types of the values.
    pub fn types(&self) -> &[FieldType] {
        &self.types
    }

    /// How many partitions there are.
    pub fn count(&self) -> usize {
        match &self.places {
            Places::Range(bounds) => bounds.len(),
            Places::List { count, .. } | Places::Hash(count) | Places::Key(count) => *count,
        }
    }

    /// Whether each RANGE partition ends behind the one before it.
    pub fn is_ascending(&self) -> bool {
        match &self.places {
            Places::Range(bounds) => bounds.is_sorted_by(|bound, next| bound < next),
            Places::List { .. } | Places::Hash(_) | Places::Key(_) => true,
        }
    }

    /// How many different values the lists of LIST partitions name; DEFAULT is not counted.
    pub fn listed_count(&self) -> usize {
        match &self.places {
            Places::List { positions, .. } => positions.len(),
            Places::Range(_) | Places::Hash(_) | Places::Key(_) => 0,
        }
    }

    /// The position of the partition that rows with these values belong to; `None`: there is none. TIMESTAMPs are told
    /// as `zone` reads them.
    pub fn locate(&self, values: &[Datum], zone: &TimeZone) -> Option<usize> {
        match &self.places {
            Places::Range(bounds) => {
                let key = self.key(values)?;
                let position = bounds.partition_point(|bound| *bound <= key);
                (position < bounds.len()).then_some(position)
            }
            Places::List { positions, others, .. } => positions.get(&self.key(values)?).copied().or(*others),
            Places::Hash(count) => {
                let number = match values.first()? {
                    Datum::Int(value) => *value,
                    Datum::UInt(value) => *value as i64,
                    _ => 0,
                };
                Some((number % *count as i64).unsigned_abs() as usize)
            }
            Places::Key(count) => {
                let mut hash = crc32fast::Hasher::new();
                for (value, field_type) in values.iter().zip(&self.types) {
                    hash.update(&hashed(value, field_type, zone));
                }
                Some(hash.finalize() as usize % *count)
            }
        }
    }

    /// Marks the partitions that may hold rows whose values, in key form, are from `start` to before `end` (`None`: to
    /// the last). HASH and KEY cannot tell: all are marked.
    pub fn mark(&self, start: &[u8], end: Option<&[u8]>, marks: &mut [bool]) {
        match &self.places {
            Places::Range(bounds) => {
                let first = bounds.partition_point(|bound| bound[..] <= *start);
                for (position, mark) in marks.iter_mut().enumerate().take(bounds.len()).skip(first) {
                    // Where it begins.
                    let begins = position.checked_sub(1).map(|before| &bounds[before][..]);
                    if let (Some(end), Some(begins)) = (end, begins)
                        && begins >= end
                    {
                        break;
                    }
                    *mark = true;
                }
            }
            Places::List { positions, others, .. } => {
                for (key, position) in positions.range(start.to_vec()..) {
                    if end.is_some_and(|end| key[..] >= *end) {
                        break;
                    }
                    marks[*position] = true;
                }
                if let Some(others) = others {
                    marks[*others] = true;
                }
            }
            Places::Hash(_) | Places::Key(_) => marks.fill(true),
        }
    }

    /// The key form of one value for each column.
    fn key(&self, values: &[Datum]) -> Option<Vec<u8>> {
        let mut key = Vec::with_capacity(10 * values.len());
        for (value, field_type) in values.iter().zip(&self.types) {
            encode_key_datum(value, field_type, &mut key).ok()?;
        }
        Some(key)
    }
}

fn is_default(values: &[String]) -> bool {
    matches!(values, [value] if value == super::text::DEFAULT)
}

fn key_of(texts: &[String], types: &[FieldType]) -> Option<Vec<u8>> {
    let mut key = Vec::new();
    for (text, field_type) in texts.iter().zip(types) {
        match parse(text, field_type)? {
            PartitionValue::Value(Datum::Bytes(bound)) => {
                let bound = compared_definition(field_type.charset(), &bound).into_owned();
                encode_key_datum(&Datum::Bytes(bound), field_type, &mut key).ok()?;
            }
            PartitionValue::Value(value) => encode_key_datum(&value, field_type, &mut key).ok()?,
            PartitionValue::Max => key.push(BEHIND_ALL),
            PartitionValue::Default => return None,
        }
    }
    Some(key)
}

/// What KEY hashes of a value: its text, or its collation's sort key.
fn hashed(value: &Datum, field_type: &FieldType, zone: &TimeZone) -> Vec<u8> {
    match value {
        Datum::Null => vec![0],
        Datum::Bytes(text) => {
            let mut key = Vec::new();
            field_type.collation.write_sort_key(text, &mut key);
            key
        }
        Datum::Int(value) => value.to_string().into_bytes(),
        Datum::UInt(value) => value.to_string().into_bytes(),
        // Equal values need equal texts: both zeros, and a constant with fewer digits than its column.
        Datum::Float(value) => (value + 0.0).to_string().into_bytes(),
        Datum::Double(value) => (value + 0.0).to_string().into_bytes(),
        Datum::Decimal(value) => {
            let scaled =
                value.rescale(tidewater_types::MAX_PRECISION, field_type.decimals.clamp(0, 30) as u8);
            scaled.unwrap_or(*value).to_string().into_bytes()
        }
        Datum::Time(time) if field_type.code == TypeCode::Date => time.format_date().into_bytes(),
        Datum::Time(time) if field_type.code == TypeCode::Timestamp => {
            // The same row must go to the same partition in every session.
            zone.local_to_timestamp(*time).unwrap_or(*time).format(field_type.fsp()).into_bytes()
        }
        Datum::Time(time) => time.format(field_type.fsp()).into_bytes(),
        Datum::Duration(duration) => duration.format(field_type.fsp()).into_bytes(),
        // No such column may be named.
        Datum::Json(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use tidewater_codec::TableId;
    use tidewater_types::Charset;

    use super::*;
    use crate::PartitionDefinition;

    fn map(method: PartitionMethod, columns: &[&str], texts: &[&[&str]]) -> PartitionMap {
        let mut table = TableInfo::new(TableId(1), "t");
        table.add_column("a", FieldType::int());
        table.add_column("b", FieldType::varchar(10));
        table.add_column("g", FieldType::varchar(10).with_collation(Charset::Gbk.default_collation()));
        let columns = columns.iter().map(|name| (*name).into()).collect();
        let mut info = PartitionInfo::new(method, String::new(), columns);
        let definitions = texts.iter().map(|texts| {
            let mut definition = PartitionDefinition::new("p");
            let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
            match method {
                PartitionMethod::Range => definition.less_than = texts,
                _ => definition.in_values = texts.into_iter().map(|text| vec![text]).collect(),
            }
            definition
        });
        info.set_definitions(definitions.collect());
        PartitionMap::new(&info, &table).expect("readable")
    }

    fn marked(map: &PartitionMap, start: Datum, end: Datum) -> Vec<usize> {
        let mut marks = vec![false; map.count()];
        let (start, end) = (map.key(&[start]).unwrap(), map.key(&[end]).unwrap());
        map.mark(&start, Some(&end), &mut marks);
        (0..marks.len()).filter(|position| marks[*position]).collect()
    }

    #[test]
    fn ranges_end_before_their_bound() {
        let map = map(PartitionMethod::Range, &[], &[&["0"], &["10"], &["20"]]);
        let at = |value| map.locate(&[value], &TimeZone::utc());
        assert_eq!(at(Datum::Null), Some(0));
        assert_eq!((at(Datum::Int(-1)), at(Datum::Int(0)), at(Datum::Int(10))), (Some(0), Some(1), Some(2)));
        assert_eq!(at(Datum::Int(20)), None);
        assert_eq!(marked(&map, Datum::Int(3), Datum::Int(10)), [1]);
        assert_eq!(marked(&map, Datum::Int(3), Datum::Int(11)), [1, 2]);
        assert_eq!(marked(&map, Datum::Int(30), Datum::Int(40)), [0_usize; 0]);
    }

    #[test]
    fn rows_of_columns_compare_from_the_first_one() {
        let map =
            map(PartitionMethod::Range, &["a", "b"], &[&["1", "'m'"], &["1", "MAXVALUE"], &["2", "'a'"]]);
        let at = |a, b: &str| map.locate(&[Datum::Int(a), Datum::from(b)], &TimeZone::utc());
        assert_eq!((at(0, "z"), at(1, "a"), at(1, "m"), at(2, "")), (Some(0), Some(0), Some(1), Some(2)));
        assert_eq!(at(2, "a"), None);
    }

    #[test]
    fn a_character_that_an_east_asian_set_lacks_is_a_question_mark_in_a_stored_bound() {
        let map = map(PartitionMethod::Range, &["g"], &[&["'😀'"], &["MAXVALUE"]]);
        let at = |text: &str| map.locate(&[Datum::from(text)], &TimeZone::utc());
        assert_eq!((at("0"), at("?"), at("a")), (Some(0), Some(1), Some(1)));
    }

    #[test]
    fn lists_and_what_is_in_none() {
        let map = map(PartitionMethod::List, &[], &[&["1", "5"], &["NULL"], &["DEFAULT", "7"]]);
        let at = |value| map.locate(&[value], &TimeZone::utc());
        assert_eq!((at(Datum::Int(5)), at(Datum::Null), at(Datum::Int(6))), (Some(0), Some(1), Some(2)));
        assert_eq!(marked(&map, Datum::Int(2), Datum::Int(4)), [2]);
        assert_eq!(marked(&map, Datum::Int(2), Datum::Int(6)), [0, 2]);
    }
}
