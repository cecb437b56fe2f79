//! SHOW STATS_META, STATS_HEALTHY, STATS_HISTOGRAMS, STATS_TOPN, STATS_BUCKETS and STATS_EXTENDED: what ANALYZE found,
//! in TiDB's columns.

use tidewater_accounts::Rights;
use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_codec::datum::decode_key_datum;
use tidewater_ddl::StatsScope;
use tidewater_statement::error::unsupported;
use tidewater_stats::{ColumnStats, StatsProvider, TableStats};
use tidewater_types::{Datum, FieldType, SqlError};

use super::{Table, text_type};
use crate::Source;
use crate::cells::text;
use crate::infoschema::{table_time, visible_tables};

/// The rows that a table gives, without its name.
type RowsOf = fn(&Analyzed<'_>) -> Vec<Vec<Datum>>;

/// The statistics that were asked for.
pub(super) fn stats(source: &Source, what: &str) -> Result<Table, SqlError> {
    let (t, i, u) = (text_type, FieldType::int, FieldType::uint);
    let (d, f) = (|| FieldType::datetime(0), FieldType::double);
    let place = [("Db_name", t()), ("Table_name", t()), ("Partition_name", t())];
    let of_column = [("Column_name", t()), ("Is_index", i())];
    let (columns, rows): (Vec<(&str, FieldType)>, RowsOf) = match what {
        "stats_meta" => (
            vec![("Update_time", d()), ("Modify_count", i()), ("Row_count", i()), ("Last_analyze_time", d())],
            |analyzed| analyzed.meta(),
        ),
        "stats_healthy" => (vec![("Healthy", i())], |analyzed| analyzed.healthy()),
        "stats_histograms" => (
            [
                &of_column[..],
                &[("Update_time", d()), ("Distinct_count", i()), ("Null_count", i()), ("Avg_col_size", f())],
            ]
            .concat(),
            |analyzed| analyzed.histograms(),
        ),
        "stats_topn" => {
            ([&of_column[..], &[("Value", t()), ("Count", i())]].concat(), |analyzed| analyzed.top_values())
        }
        "stats_buckets" => (
            [
                &of_column[..],
                &[
                    ("Bucket_id", i()),
                    ("Count", u()),
                    ("Repeats", u()),
                    ("Lower_Bound", t()),
                    ("Upper_Bound", t()),
                    ("Ndv", u()),
                ],
            ]
            .concat(),
            |analyzed| analyzed.buckets(),
        ),
        "stats_extended" => return Ok(extended(source)),
        "analyze_status" => {
            return Ok(tidewater_analyze::analyze_status(
                &source.node.statistics,
                &source.privileges,
                &source.time_zone,
            ));
        }
        "stats_locked" => {
            source.privileges.check_table("mysql", "stats_table_locked", Rights::SELECT, "SHOW")?;
            return Ok(locked(source));
        }
        other => return Err(unsupported(&format!("SHOW {}", other.to_uppercase()))),
    };
    let provider = &source.node.statistics;
    let mut all = Vec::new();
    for (database, table) in readable_tables(source) {
        let whole = provider.table_stats(table.id);
        for (scope, name) in scopes(table).filter(|_| !whole.pseudo) {
            let Some(stats) = scope.partition.map_or(Some(&whole), |id| whole.partitions.get(&id)) else {
                continue;
            };
            let place = [text(database), text(table.name.as_str()), text(name)];
            let updated = table_time(stats.version, &source.time_zone);
            let analyzed = Analyzed { table, stats, modified: provider.modified_rows(scope) as f64, updated };
            all.extend(rows(&analyzed).into_iter().map(|row| place.iter().cloned().chain(row).collect()));
        }
    }
    let mut shown = Table::new(&[&place[..], &columns].concat(), all);
    shown.like_column = 1;
    Ok(shown)
}

/// Statistics hold values of the rows.
fn readable_tables(source: &Source) -> impl Iterator<Item = (&str, &TableInfo)> {
    visible_tables(source).filter_map(|(database, table)| {
        let may_read = source.privileges.has_table(database.name.lower(), table.name.lower(), Rights::SELECT);
        (may_read && table.is_base_table()).then_some((database.name.as_str(), &**table))
    })
}

/// A table and its partitions, each with what `Partition_name` shows.
fn scopes(table: &TableInfo) -> impl Iterator<Item = (StatsScope, &str)> {
    let partitions = table.partitions().iter();
    let whole = (table.id.into(), if table.partition.is_some() { "global" } else { "" });
    [whole]
        .into_iter()
        .chain(partitions.map(|own| (StatsScope::partition(table.id, own.id), own.name.as_str())))
}

fn extended(source: &Source) -> Table {
    let mut rows = Vec::new();
    for (database, table) in readable_tables(source) {
        let stats = source.node.statistics.table_stats(table.id);
        for own in &stats.extended {
            let name = |id| Some(table.public_columns().find(|column| column.id == id)?.name.as_str());
            let Some(names) = own.group.columns.iter().copied().map(name).collect::<Option<Vec<_>>>() else {
                continue;
            };
            rows.push(vec![
                text(database),
                text(table.name.as_str()),
                text(&own.group.name),
                text(format!("[{}]", names.join(","))),
                text(own.group.kind.name()),
                text(format!("{:.6}", own.measure)),
                text(stats.version.to_string()),
            ]);
        }
    }
    let columns = [
        "Db_name",
        "Table_name",
        "Stats_name",
        "Column_names",
        "Stats_type",
        "Stats_val",
        "Last_update_version",
    ];
    Table { like_column: 1, ..Table::of_text(&columns, rows) }
}

/// The tables and partitions whose statistics ANALYZE leaves alone.
fn locked(source: &Source) -> Table {
    let rows = visible_tables(source).flat_map(|(database, table)| {
        let locked = scopes(table).filter(|(scope, _)| source.node.statistics.is_locked(*scope));
        locked.map(|(_, name)| {
            vec![text(database.name.as_str()), text(table.name.as_str()), text(name), text("locked")]
        })
    });
    let mut shown = Table::of_text(&["Db_name", "Table_name", "Partition_name", "Status"], rows.collect());
    shown.like_column = 1;
    shown
}

/// A table or one of its partitions, with its statistics.
struct Analyzed<'a> {
    table: &'a TableInfo,
    stats: &'a TableStats,
    /// Rows changed since.
    modified: f64,
    /// When ANALYZE ran.
    updated: Datum,
}

impl Analyzed<'_> {
    fn meta(&self) -> Vec<Vec<Datum>> {
        let (modified, rows) = (number(self.modified), number(self.stats.row_count));
        vec![vec![self.updated.clone(), modified, rows, self.updated.clone()]]
    }

    /// How much of the table is as ANALYZE saw it, in percent.
    fn healthy(&self) -> Vec<Vec<Datum>> {
        let changed = self.modified / self.stats.row_count.max(1.0);
        vec![vec![number(100.0 * (1.0 - changed).max(0.0))]]
    }

    fn histograms(&self) -> Vec<Vec<Datum>> {
        let row = |part: Part<'_>| {
            let (distinct, nulls) = (number(part.stats.ndv), number(part.stats.null_count));
            let size = Datum::Double(part.stats.avg_size);
            vec![text(part.name), part.is_index(), self.updated.clone(), distinct, nulls, size]
        };
        self.parts().map(row).collect()
    }

    fn top_values(&self) -> Vec<Vec<Datum>> {
        let rows = |part: Part<'_>| {
            let row = |value: &[u8], count| {
                vec![text(part.name), part.is_index(), text(part.values(value)), number(count)]
            };
            part.stats.top_n.iter().map(|top| row(&top.value, top.count)).collect::<Vec<_>>()
        };
        self.parts().flat_map(rows).collect()
    }

    fn buckets(&self) -> Vec<Vec<Datum>> {
        let rows = |part: Part<'_>| {
            let row = |(position, bucket): (usize, &tidewater_stats::Bucket)| {
                vec![
                    text(part.name),
                    part.is_index(),
                    Datum::Int(position as i64),
                    number(bucket.cumulative),
                    number(bucket.repeats),
                    text(part.values(&bucket.lower)),
                    text(part.values(&bucket.upper)),
                    number(bucket.ndv),
                ]
            };
            part.stats.histogram.buckets.iter().enumerate().map(row).collect::<Vec<_>>()
        };
        self.parts().flat_map(rows).collect()
    }

    /// Columns, then indexes.
    fn parts(&self) -> impl Iterator<Item = Part<'_>> {
        let columns = self.table.public_columns().filter_map(move |column| {
            let stats = self.stats.columns.get(&column.id)?;
            Some(Part { name: column.name.as_str(), types: vec![&column.field_type], index: false, stats })
        });
        let indexes = self.table.public_indices().filter_map(move |index| {
            let stats = self.stats.indices.get(&index.id)?;
            let column = |offset: usize| self.table.columns.get(offset);
            let columns: Option<Vec<&ColumnInfo>> =
                index.columns.iter().map(|part| column(part.offset)).collect();
            let types = columns?.into_iter().map(|column| &column.field_type).collect();
            Some(Part { name: index.name.as_str(), types, index: true, stats })
        });
        columns.chain(indexes)
    }
}

/// A column or an index.
struct Part<'a> {
    name: &'a str,
    types: Vec<&'a FieldType>,
    index: bool,
    stats: &'a ColumnStats,
}

impl Part<'_> {
    fn is_index(&self) -> Datum {
        Datum::Int(i64::from(self.index))
    }

    /// The values of a key, as far as it tells them: strings are kept by their weights.
    fn values(&self, mut key: &[u8]) -> String {
        let mut texts = Vec::new();
        for field_type in &self.types {
            match decode_key_datum(&mut key, field_type) {
                Ok(value) => texts.push(tidewater_table::datum_text(&value, field_type)),
                Err(_) => break,
            }
        }
        if texts.len() > 1 { format!("({})", texts.join(", ")) } else { texts.concat() }
    }
}

fn number(value: f64) -> Datum {
    Datum::Int(value.round() as i64)
}
