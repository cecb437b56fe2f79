//! Our statistics in the JSON of TiDB's dumps.

use base64::Engine;
use serde_json::{Map, Value, json};
use tidewater_codec::datum::decode_key_datum;
use tidewater_codec::{ColumnId, IndexId, PhysicalTableId};
use tidewater_types::{Collation, FieldType, TypeCode};

use super::TidbDump;
use crate::{ColumnStats, TableStats};

impl TidbDump {
    /// The dump of a table, with its columns, indexes and partitions under their names in lower case.
    pub fn write(
        (database, table): (&str, &str),
        stats: &TableStats,
        columns: &[(&str, ColumnId, &FieldType)],
        indices: &[(&str, IndexId)],
        partitions: &[(&str, PhysicalTableId)],
    ) -> Value {
        let mut dump = part(stats, columns, indices);
        if !partitions.is_empty() {
            let parts = partitions.iter().filter_map(|(name, id)| {
                let own = match stats.partitions.get(id) {
                    Some(own) => part(own, columns, indices),
                    None => json!({ "count": stats.partition_rows.get(id)? }),
                };
                Some((name.to_string(), own))
            });
            dump = json!({ "partitions": parts.chain([("global".to_owned(), dump)]).collect::<Map<_, _>>() });
        }
        (dump["database_name"], dump["table_name"]) = (database.into(), table.into());
        dump
    }
}

fn part(stats: &TableStats, columns: &[(&str, ColumnId, &FieldType)], indices: &[(&str, IndexId)]) -> Value {
    let name = |id: &ColumnId| columns.iter().find(|own| own.1 == *id).map(|own| own.0);
    let extended = stats
        .extended
        .iter()
        .filter_map(|own| Some((own.group.columns.iter().map(name).collect::<Option<Vec<_>>>()?, own)));
    let columns = columns.iter().filter_map(|(name, id, field_type)| {
        Some((name.to_string(), values(stats, stats.columns.get(id)?, &|key| column_bound(key, field_type))))
    });
    let indices = indices.iter().filter_map(|(name, id)| {
        Some((name.to_string(), values(stats, stats.indices.get(id)?, &<[u8]>::to_vec)))
    });
    json!({
        "columns": columns.collect::<Map<_, _>>(),
        "indices": indices.collect::<Map<_, _>>(),
        "tidewater_extended": extended.collect::<Vec<_>>(),
        "count": stats.row_count as u64,
        "modify_count": 0,
        "version": stats.version,
    })
}

fn values(table: &TableStats, stats: &ColumnStats, bound: &dyn Fn(&[u8]) -> Vec<u8>) -> Value {
    let text = |bytes: &[u8]| base64::engine::general_purpose::STANDARD.encode(bytes);
    let count = |rows: f64| rows.round() as u64;
    let buckets = stats.histogram.buckets.iter().map(|bucket| {
        json!({
            "count": count(bucket.cumulative),
            "lower_bound": text(&bound(&bucket.lower)),
            "upper_bound": text(&bound(&bucket.upper)),
            "repeats": count(bucket.repeats),
        })
    });
    let top_n = stats.top_n.iter().map(|top| json!({ "data": text(&top.value), "count": count(top.count) }));
    json!({
        "histogram": { "ndv": count(stats.ndv), "buckets": buckets.collect::<Vec<_>>() },
        "cm_sketch": { "top_n": top_n.collect::<Vec<_>>() },
        "null_count": count(stats.null_count),
        "tot_col_size": count(stats.avg_size * table.row_count),
        "last_update_version": table.version,
        "stats_ver": 2,
        "tidewater": stats,
    })
}

/// The way back of `column_key`.
fn column_bound(mut key: &[u8], field_type: &FieldType) -> Vec<u8> {
    let stored_as = match field_type.code {
        TypeCode::Enum | TypeCode::Set | TypeCode::Bit => FieldType::uint(),
        _ if field_type.is_string() => FieldType::string().with_collation(Collation::Binary),
        _ => field_type.clone(),
    };
    match decode_key_datum(&mut key, &stored_as) {
        Ok(tidewater_types::Datum::Bytes(bytes)) => bytes,
        Ok(value) => value.to_string().into_bytes(),
        Err(_) => Vec::new(),
    }
}
