//! Statistics as TiDB dumps them (`/stats/dump/{db}/{table}`, PLAN REPLAYER).
//!
//! Frequent values and the bounds of indexes are key bytes there as here. The bounds of columns are texts of their
//! values, and for columns of text their sort keys.

mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use serde::Deserialize;
use tidewater_codec::{ColumnId, IndexId};
use tidewater_types::{ConvertContext, Datum, FieldType, SqlMode, TypeCode};

use crate::{Bucket, ColumnStats, ExtendedStats, Histogram, StatsError, TableStats, TopValue, encode_values};

/// The statistics of one table, by the names of its columns and indexes.
#[derive(Debug, Deserialize)]
pub struct TidbDump {
    /// The database of the table.
    pub database_name: String,
    /// The table.
    pub table_name: String,
    #[serde(skip)]
    whole: Part,
    /// By name; `global` stands for all together.
    partitions: Option<BTreeMap<String, Option<Part>>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Part {
    count: f64,
    columns: Option<BTreeMap<String, Values>>,
    indices: Option<BTreeMap<String, Values>>,
    /// Ours only, each behind the names of its columns.
    tidewater_extended: Vec<(Vec<String>, ExtendedStats)>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Values {
    histogram: Option<Buckets>,
    cm_sketch: Option<Sketch>,
    null_count: f64,
    tot_col_size: f64,
    /// Below 2 the frequent values are in the buckets, too.
    stats_ver: Option<u8>,
    /// Ours only: all of it without loss, which TiDB's fields have no room for.
    tidewater: Option<ColumnStats>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Buckets {
    ndv: f64,
    buckets: Option<Vec<DumpedBucket>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DumpedBucket {
    /// With all buckets before it.
    count: f64,
    lower_bound: Option<String>,
    upper_bound: Option<String>,
    repeats: f64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Sketch {
    top_n: Option<Vec<Frequent>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Frequent {
    data: Option<String>,
    count: f64,
}

impl TidbDump {
    /// Reads a dump's JSON.
    pub fn parse(json: &[u8]) -> Result<Self, StatsError> {
        // Fractions do not pass serde's `flatten` where numbers have arbitrary precision.
        let read = || Ok(Self { whole: serde_json::from_slice(json)?, ..serde_json::from_slice(json)? });
        read().map_err(|source| StatsError::Json { source: Arc::new(source) })
    }

    /// As [`TidbDump::table_stats`], of the partition of this name in lower case.
    pub fn partition_stats(
        &self,
        name: &str,
        columns: &[(&str, ColumnId, &FieldType)],
        indices: &[(&str, IndexId, Vec<ColumnId>)],
    ) -> Option<TableStats> {
        let part = self.partitions.as_ref()?.get(name)?.as_ref()?;
        Some(part.stats(part.count, columns, indices))
    }

    /// The statistics of a table with these columns and indexes, by their names in lower case. Those of which the dump
    /// has nothing, or values that are not of their type, get none.
    pub fn table_stats(
        &self,
        columns: &[(&str, ColumnId, &FieldType)],
        indices: &[(&str, IndexId, Vec<ColumnId>)],
    ) -> TableStats {
        let partitions =
            || self.partitions.iter().flatten().filter_map(|(name, part)| Some((name, part.as_ref()?)));
        let global = partitions().find(|(name, _)| *name == "global").map(|(_, part)| part);
        let part = global.unwrap_or(&self.whole);
        let rows = if global.is_some() {
            part.count
        } else {
            part.count.max(partitions().map(|(_, part)| part.count).sum())
        };
        part.stats(rows, columns, indices)
    }
}

impl Part {
    fn stats(
        &self,
        rows: f64,
        columns: &[(&str, ColumnId, &FieldType)],
        indices: &[(&str, IndexId, Vec<ColumnId>)],
    ) -> TableStats {
        let mut stats = TableStats { pseudo: false, ..TableStats::pseudo_with_rows(rows.max(0.0)) };
        for (name, id, field_type) in columns {
            let values = self.columns.as_ref().and_then(|all| all.get(*name));
            let own = values
                .and_then(|values| values.stats(stats.row_count, &|bound| column_key(bound, field_type)));
            stats.columns.extend(own.map(|own| (*id, own)));
        }
        for (name, id, key) in indices {
            let values = self.indices.as_ref().and_then(|all| all.get(*name));
            let Some(mut own) = values.and_then(|values| values.stats(stats.row_count, &Some)) else {
                continue;
            };
            // The dump does not have them: as if the columns were independent.
            let mut product = 1.0;
            for column in key.iter().skip(own.prefix_ndv.len()) {
                product *= stats.columns.get(column).map_or(own.ndv, |column| column.ndv);
                own.prefix_ndv.push(product.min(own.ndv));
            }
            stats.indices.insert(*id, own);
        }
        for (names, extended) in &self.tidewater_extended {
            let id = |name: &String| columns.iter().find(|own| own.0 == name).map(|own| own.1);
            if let Some(ids) = names.iter().map(id).collect()
                && names.len() > 1
                && extended.values.is_sound()
            {
                let mut extended = extended.clone();
                extended.group.columns = ids;
                stats.extended.push(extended);
            }
        }
        stats
    }
}

impl Values {
    fn stats(&self, rows: f64, key: &dyn Fn(Vec<u8>) -> Option<Vec<u8>>) -> Option<ColumnStats> {
        if let Some(own) = &self.tidewater {
            return own.is_sound().then(|| own.clone());
        }
        let dumped = self.histogram.as_ref()?;
        let frequent = self.cm_sketch.iter().flat_map(|sketch| sketch.top_n.iter().flatten());
        let frequent = frequent.filter(|_| self.stats_ver >= Some(2));
        let top_n: Vec<TopValue> = frequent
            .map(|top| Some(TopValue { value: bytes(&top.data)?, count: top.count.max(0.0) }))
            .collect::<Option<_>>()?;
        let all = dumped.buckets.as_deref().unwrap_or_default();
        let ndv_per_row =
            (dumped.ndv - top_n.len() as f64).max(1.0) / all.last().map_or(1.0, |last| last.count.max(1.0));
        let mut buckets: Vec<Bucket> = Vec::with_capacity(all.len());
        for bucket in all {
            let (lower, upper) = (key(bytes(&bucket.lower_bound)?)?, key(bytes(&bucket.upper_bound)?)?);
            let rows = bucket.count - buckets.last().map_or(0.0, |last| last.cumulative);
            if rows < 0.0 || lower > upper || buckets.last().is_some_and(|last| last.upper > lower) {
                return None;
            }
            let (repeats, ndv) = (bucket.repeats.clamp(0.0, rows), (rows * ndv_per_row).max(1.0));
            buckets.push(Bucket { lower, upper, cumulative: bucket.count, repeats, ndv });
        }
        let stats = ColumnStats {
            ndv: dumped.ndv.max(0.0),
            null_count: self.null_count.max(0.0),
            top_n,
            histogram: Histogram { buckets },
            avg_size: self.tot_col_size.max(0.0) / rows.max(1.0),
            ..ColumnStats::default()
        };
        (stats.total() > 0.0).then_some(stats)
    }
}

impl ColumnStats {
    /// Whether a file's numbers can be counts, and its buckets are in order.
    fn is_sound(&self) -> bool {
        let buckets = &self.histogram.buckets;
        let of_buckets = buckets.iter().flat_map(|bucket| [bucket.cumulative, bucket.repeats, bucket.ndv]);
        let counts =
            self.top_n.iter().map(|top| top.count).chain(of_buckets).chain(self.prefix_ndv.iter().copied());
        counts.chain([self.ndv, self.null_count, self.avg_size]).all(|count| (0.0..1e19).contains(&count))
            && (0.0..=1.0).contains(&self.collision_share)
            && buckets.is_sorted_by(|one, next| one.upper <= next.lower && one.cumulative <= next.cumulative)
            && buckets.iter().all(|bucket| bucket.lower <= bucket.upper)
    }
}

fn bytes(text: &Option<String>) -> Option<Vec<u8>> {
    base64::engine::general_purpose::STANDARD.decode(text.as_deref().unwrap_or_default()).ok()
}

fn column_key(bound: Vec<u8>, field_type: &FieldType) -> Option<Vec<u8>> {
    let bound = Datum::Bytes(bound);
    let (value, field_type) = match field_type.code {
        TypeCode::Enum | TypeCode::Set | TypeCode::Bit => {
            (convert(&bound, &FieldType::uint())?, FieldType::uint())
        }
        _ if field_type.is_string() => {
            (bound, FieldType::string().with_collation(tidewater_types::Collation::Binary))
        }
        _ => (convert(&bound, field_type)?, field_type.clone()),
    };
    encode_values(&[value], &[field_type]).ok()
}

fn convert(text: &Datum, to: &FieldType) -> Option<Datum> {
    tidewater_types::convert(text, to, &ConvertContext::new(SqlMode::STRICT_ALL_TABLES)).ok()
}
