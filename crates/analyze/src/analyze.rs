//! ANALYZE TABLE: the stores sample the table, and its statistics are made from their samples.

mod partitions;

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tidewater_accounts::Rights;
use tidewater_catalog::{ColumnInfo, PartitionDefinition, TableInfo};
use tidewater_chunk::Chunk;
use tidewater_codec::PhysicalTableId;
use tidewater_ddl::StatsScope;
use tidewater_executor::MemoryTracker;
use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast::{self, AnalyzeTable};
use tidewater_planner::{CopNode, CopOp, PhysicalPlan, PushdownTarget};
use tidewater_resource::internal::memory::budget;
use tidewater_statement::error::{from_exec, sql_error};
use tidewater_statement::{Planned, ResultTable, StatementContext, WarningList, text};
use tidewater_stats::{BuildOptions, ColumnGroup, SampleSpec, StatsBuilder};
use tidewater_types::{Collation, Datum, ErrorCode, FieldType, SqlError, Warning, WarningLevel};
use tokio::time::Instant;

use crate::extended::column_groups;
use crate::jobs::AnalyzeJob;
use crate::statistics::Statistics;

/// The most buckets or frequent values that a statement may ask for, as in TiDB, and the most that it gets.
const DETAIL_MAX: f64 = 100_000.0;
const CELLS_MAX: usize = 16_384;
/// A sample of the default size takes this fraction of the memory limit, unless it would have too few rows.
const SAMPLE_MEMORY_DIVISOR: u64 = 16;
const DEFAULT_SAMPLES_MIN: usize = 1000;
/// The most rows of a sample.
const SAMPLES_MAX: f64 = 5_000_000.0;
const UNSUPPORTED: &str = "The storage engine for the table doesn't support analyze";

/// The session in which a table is read.
#[async_trait]
pub trait AnalyzeHost: Send {
    /// Plans a query with the session's privileges.
    fn plan(&mut self, query: &ast::Statement) -> Result<Planned, SqlError>;

    /// Starts a plan. Its root may have been replaced, so its chunks need not match `Plan::output`.
    async fn run(
        &mut self,
        planned: Planned,
    ) -> Result<BoxStream<'static, Result<Chunk, SqlError>>, SqlError>;

    /// Returns the tracker of the statement's memory.
    fn memory(&self) -> MemoryTracker;

    /// Returns a new seed for sampling.
    fn next_seed(&self) -> u64;

    /// Returns whether the session has a temporary table of this name. Such a table has no statistics.
    #[doc(hidden)]
    fn has_temporary_table(&self, _database: &str, _table: &str) -> bool {
        false
    }
}

/// Returns the equivalent of `ALTER TABLE .. ANALYZE PARTITION`, or `None` for any other ALTER TABLE.
pub fn analysis_of(alter: &ast::AlterTable) -> Option<AnalyzeTable> {
    let [ast::AlterAction::MaintainPartitions { verb, names }] = &alter.actions[..] else { return None };
    (verb == "ANALYZE").then(|| AnalyzeTable {
        tables: vec![alter.table.clone()],
        partitions: names.clone(),
        what: ast::AnalyzeWhat::Table,
        options: Vec::new(),
    })
}

/// Runs ANALYZE TABLE and returns MySQL's report, which the caller may omit as TiDB does.
pub fn analyze_tables<'a>(
    cx: &'a StatementContext,
    statistics: &'a Statistics,
    host: &'a mut dyn AnalyzeHost,
    analyze: &'a AnalyzeTable,
) -> BoxFuture<'a, Result<ResultTable, SqlError>> {
    Box::pin(async move {
        statistics.catch_up_with_locks(&cx.services).await?;
        let schema = cx.services.schema();
        if matches!(analyze.what, ast::AnalyzeWhat::DropHistogram(_)) {
            let message = "DROP HISTOGRAM has no effect; DROP STATS removes all statistics of a table";
            cx.warnings.push(Warning::new(ErrorCode::NotSupportedYet, message));
        }
        let mut rows = Vec::new();
        for name in &analyze.tables {
            let home = cx.database_name(name.schema.as_deref())?;
            let full_name = format!("{home}.{}", name.name.as_str());
            if host.has_temporary_table(&home, &name.name) {
                rows.push(vec![text(full_name), text("analyze"), text("note"), text(UNSUPPORTED)]);
                continue;
            }
            let mut fail = |table: String, error: SqlError| {
                for (kind, message) in [("Error", error.message.as_str()), ("status", "Operation failed")] {
                    rows.push(vec![text(table.as_str()), text("analyze"), text(kind), text(message)]);
                }
            };
            let (database, table) = match cx.known_table(&schema, name) {
                // Without the result rows, only an error can report it.
                Err(error)
                    if error.code == ErrorCode::NoSuchTable.number()
                        && cx.services.variables.is_on("tidewater_analyze_rows") =>
                {
                    fail(full_name, error);
                    continue;
                }
                found => found?,
            };
            let privileges = &cx.privileges;
            privileges.check_table(&database, table.name.lower(), Rights::SELECT, "SELECT")?;
            privileges.check_table(&database, table.name.lower(), Rights::INSERT, "INSERT")?;
            let named = table.named_partitions(analyze.partitions.iter().map(|name| name.as_str()))?;
            if table.is_view() {
                let error = SqlError::with(ErrorCode::WrongObject, &[&database, &table.name, &"BASE TABLE"]);
                fail(format!("{database}.{}", table.name), error);
                continue;
            }
            let status = if !table.is_base_table() {
                UNSUPPORTED
            } else {
                let skip = |what: String| {
                    let message = format!("skip analyze locked table: {database}.{}{what}", table.name);
                    cx.warnings.push(Warning { level: WarningLevel::Warning, code: 1105, message });
                };
                if statistics.is_locked(table.id.into()) {
                    skip(String::new());
                    continue;
                }
                let named =
                    (!named.is_empty()).then(|| named.iter().map(|at| table.partitions()[*at].id).collect());
                chosen(&table, named.as_ref())
                    .filter(|own| statistics.is_locked(StatsScope::partition(table.id, own.id)))
                    .for_each(|own| skip(format!(" partition ({})", own.name)));
                analyze_one(cx, statistics, host, &database, &table, named.as_ref(), &analyze.options)
                    .await?;
                "OK"
            };
            rows.push(vec![
                text(format!("{database}.{}", table.name)),
                text("analyze"),
                text(if status == "OK" { "status" } else { "note" }),
                text(status),
            ]);
        }
        Ok(ResultTable::of_text(&["Table", "Op", "Msg_type", "Msg_text"], rows))
    })
}

/// `options` are those of the statement, by their names. Where partitions are named, others are read only if they
/// have no sample that fits.
pub(crate) async fn analyze_one(
    cx: &StatementContext,
    statistics: &Statistics,
    host: &mut dyn AnalyzeHost,
    database: &str,
    table: &Arc<TableInfo>,
    named: Option<&BTreeSet<PhysicalTableId>>,
    options: &[(String, String)],
) -> Result<(), SqlError> {
    let rows_expected = statistics.row_count(table.id);
    let options = build_options(&cx.warnings, options, rows_expected, default_samples(table))?;
    let BuildOptions { sample_rows_max, bucket_count_max, top_n_max } = options;
    let rows_of = |id: &PhysicalTableId| statistics.partition_rows(table.id, *id);
    let names: Vec<_> =
        chosen(table, named).filter(|_| named.is_some()).map(|own| own.name.as_str()).collect();
    let job = statistics.jobs.begin(AnalyzeJob {
        database: database.to_owned(),
        table: table.name.to_string(),
        partitions: names.join(","),
        info: format!(
            "{}analyze table with {bucket_count_max} buckets, {top_n_max} topn, {sample_rows_max} samples",
            if cx.internal { "auto " } else { "" }
        ),
        connection: cx.connection_id(),
        started_micros: cx.services.clock.now_micros(),
        rows: 0,
        rows_expected: named.map_or(rows_expected, |named| named.iter().map(rows_of).sum()),
        end: None,
        is_abandoned: false,
    });
    let analyzed = async {
        let seen = statistics.current_modified(&cx.services).await?;
        let groups = column_groups(&cx.services, table.id).await?;
        let run = Run { cx, statistics, database, table, groups, options, job: &job };
        let (stats, read) = if table.partition.is_some() {
            partitions::analyze_partitions(host, &run, named).await?
        } else {
            let rate = |rows| rate_for(sample_rows_max, rows);
            (sample(host, &run, None, rows_expected, rate).await?.0.finish(), BTreeSet::new())
        };
        let read = read.into_iter().map(Some).chain(named.is_none().then_some(None)).collect();
        statistics.forget_modified(&cx.services, table.id, &read, &seen).await?;
        statistics.store_stats(&cx.services, table.id, stats).await
    };
    let started = Instant::now();
    let result = analyzed.await;
    let kind = if cx.internal { "auto" } else { "manual" };
    let outcome = if result.is_ok() { "ok" } else { "error" };
    metrics::counter!("tidewater_analyze_jobs_total", "type" => kind, "result" => outcome).increment(1);
    metrics::counter!("tidewater_analyze_rows_total").increment(job.lock().rows);
    metrics::histogram!("tidewater_analyze_job_seconds").record(started.elapsed());
    job.lock().end = Some((cx.services.clock.now_micros(), result.as_ref().err().cloned()));
    result
}

/// Wide rows get a smaller sample, so that it fits in memory.
fn default_samples(table: &TableInfo) -> usize {
    let bytes = budget().share(SAMPLE_MEMORY_DIVISOR, 0, u64::MAX);
    samples_within(table.public_columns().map(|column| &column.field_type), bytes)
}

fn samples_within<'t>(columns: impl Iterator<Item = &'t FieldType>, bytes: u64) -> usize {
    // A value has its own allocation, and a string is kept as up to 256 bytes of its sort key.
    let value_bytes = |column: &FieldType| match u64::try_from(column.length) {
        _ if !column.is_string() => 56,
        Ok(length) => 40 + (2 * length).min(256),
        Err(_) => 40 + 256,
    };
    let rows = bytes / columns.map(value_bytes).sum::<u64>().max(1);
    usize::try_from(rows)
        .unwrap_or(usize::MAX)
        .clamp(DEFAULT_SAMPLES_MIN, BuildOptions::default().sample_rows_max)
}

fn build_options(
    warnings: &WarningList,
    given: &[(String, String)],
    rows: Option<u64>,
    sample_rows_max: usize,
) -> Result<BuildOptions, SqlError> {
    let mut options = BuildOptions { sample_rows_max, ..BuildOptions::default() };
    for (name, value) in given {
        let within = |least: f64, most: f64| {
            let message = format!("Value of analyze option {name} should be between {least} and {most}");
            let value = value.parse().ok().filter(|value| (least..=most).contains(value));
            value.ok_or_else(|| sql_error(ErrorCode::UnknownError, message))
        };
        match (name.as_str(), rows) {
            ("BUCKETS", _) => options.bucket_count_max = (within(1.0, DETAIL_MAX)? as usize).min(CELLS_MAX),
            ("TOPN", _) => options.top_n_max = (within(0.0, DETAIL_MAX)? as usize).min(CELLS_MAX),
            ("SAMPLES", _) => options.sample_rows_max = within(1.0, SAMPLES_MAX)? as usize,
            ("SAMPLERATE", _) => {
                let rows = within(0.0, 1.0)? * rows.map_or(SAMPLES_MAX, |rows| rows as f64);
                options.sample_rows_max = (rows.min(SAMPLES_MAX) as usize).max(options.sample_rows_max);
            }
            _ => warnings.push(Warning::new(ErrorCode::NotSupportedYet, format!("{name} has no effect"))),
        }
    }
    Ok(options)
}

/// Samples a table or a partition at the rate for its expected rows, and again if it has far fewer. Gives the rate.
async fn sample(
    host: &mut dyn AnalyzeHost,
    run: &Run<'_>,
    partition: Option<&PartitionDefinition>,
    expected: Option<u64>,
    rate_by_rows: impl Fn(u64) -> f64,
) -> Result<(StatsBuilder<StdRng>, f64), SqlError> {
    let (mut rate, done) = (expected.map_or(1.0, &rate_by_rows), run.job.lock().rows);
    loop {
        let mut builder = run.builder(host.next_seed());
        let progress = |rows| run.job.lock().rows = done + rows;
        sample_rows(
            run.cx,
            host,
            &all_rows(run.database, run.table, partition),
            &mut builder,
            rate,
            progress,
        )
        .await?;
        let wanted = rate_by_rows(builder.sample().row_count);
        if wanted <= 4.0 * rate {
            return Ok((builder, rate));
        }
        rate = wanted;
    }
}

/// Our stores sample what they have. Rows of TiKV, and those with computed columns, are sampled here.
pub(crate) async fn sample_rows(
    cx: &StatementContext,
    host: &mut dyn AnalyzeHost,
    query: &ast::Statement,
    builder: &mut StatsBuilder<StdRng>,
    rate: f64,
    progress: impl Fn(u64),
) -> Result<(), SqlError> {
    let mut planned = host.plan(query)?;
    let step = CopOp::Sample { spec: SampleSpec { rate, ..builder.spec().clone() }, seed: host.next_seed() };
    let is_ours = cx.services.protocol.target == PushdownTarget::Tidewater;
    let sampled = with_sample(&planned.plan.root, step).filter(|_| is_ours);
    let is_sampled = sampled.is_some();
    if let Some(root) = sampled {
        Arc::make_mut(&mut planned.plan).root = Arc::new(root);
    }
    let mut rows = host.run(planned).await?;
    let mut memory = host.memory().reservation();
    while let Some(chunk) = rows.try_next().await? {
        let take = |row| match chunk.datum(row, 0, &sample_type()) {
            Datum::Bytes(bytes) => builder.merge(bytes.into()),
            _ => false,
        };
        if !is_sampled {
            builder.push(&chunk).map_err(|error| sql_error(ErrorCode::UnknownError, error.to_string()))?;
        } else if !(0..chunk.num_rows()).all(take) {
            return Err(sql_error(ErrorCode::UnknownError, "cannot decode a sample from a store"));
        }
        memory.resize(builder.sample().memory_size()).map_err(from_exec)?;
        progress(builder.sample().row_count);
    }
    Ok(())
}

/// One analysis of one table.
struct Run<'a> {
    cx: &'a StatementContext,
    statistics: &'a Statistics,
    database: &'a str,
    table: &'a TableInfo,
    groups: Vec<ColumnGroup>,
    options: BuildOptions,
    job: &'a Mutex<AnalyzeJob>,
}

impl Run<'_> {
    fn builder(&self, seed: u64) -> StatsBuilder<StdRng> {
        let columns: Vec<_> = self.table.public_columns().collect();
        stats_builder(self.table, &columns, self.options, seed).with_groups(&self.groups)
    }
}

/// A builder for rows of these columns, and for the indexes that they cover.
pub(crate) fn stats_builder(
    table: &TableInfo,
    columns: &[&ColumnInfo],
    options: BuildOptions,
    seed: u64,
) -> StatsBuilder<StdRng> {
    let position = |offset: usize| columns.iter().position(|column| column.offset == offset);
    // An index on an expression has a hidden column.
    let indices = table.ordered_indices().filter_map(|index| {
        Some((index.id, index.columns.iter().map(|part| position(part.offset)).collect::<Option<_>>()?))
    });
    let read = columns.iter().map(|column| (column.id, column.field_type.clone())).collect();
    StatsBuilder::new(read, indices.collect(), options, StdRng::seed_from_u64(seed))
}

/// The rate at which so many rows give twice the wanted ones.
fn rate_for(wanted: usize, rows: u64) -> f64 {
    (2.0 * wanted as f64 / rows.max(1) as f64).min(1.0)
}

/// The partitions with these ids, or all.
fn chosen<'t>(
    table: &'t TableInfo,
    ids: Option<&BTreeSet<PhysicalTableId>>,
) -> impl Iterator<Item = &'t PartitionDefinition> {
    let all = table.partitions().iter();
    all.filter(move |own| ids.is_none_or(|ids| ids.contains(&own.id)))
}

/// The query for all columns of a table or a partition, from the rows themselves.
fn all_rows(database: &str, table: &TableInfo, partition: Option<&PartitionDefinition>) -> ast::Statement {
    let columns: Vec<_> = table.public_columns().collect();
    ast::Statement::Query(Box::new(query_of(database, table, partition, &columns)))
}

pub(crate) fn query_of(
    database: &str,
    table: &TableInfo,
    partition: Option<&PartitionDefinition>,
    columns: &[&ColumnInfo],
) -> ast::Query {
    let item = |column: &ColumnInfo| ast::SelectItem::Expr {
        expr: ast::Expr::Column(ast::ColumnName::bare(column.name.as_str())),
        alias: None,
        text: ast::SourceText::default(),
    };
    let name = ast::ObjectName { schema: Some(database.into()), name: table.name.as_str().into() };
    let mut factor = ast::TableFactor::new(name);
    factor.partitions.extend(partition.map(|partition| partition.name.as_str().into()));
    let (items, from) =
        (columns.iter().copied().map(item).collect(), vec![ast::TableRef::Table(Box::new(factor))]);
    let select = ast::Select { items, from, ..ast::Select::default() };
    ast::Query::of(ast::QueryBody::Select(Box::new(select)))
}

/// The plan with one more step on the stores, if it gives just what they read.
fn with_sample(plan: &PhysicalPlan, op: CopOp) -> Option<PhysicalPlan> {
    let is_same = |(at, expr): (usize, &Expr)| matches!(expr, Expr::Column(column) if column.index == at);
    let mut reader = match plan {
        PhysicalPlan::TableReader(reader) => reader.clone(),
        PhysicalPlan::Projection(own)
            if own.exprs.len() == own.child.schema().len() && own.exprs.iter().enumerate().all(is_same) =>
        {
            return with_sample(&own.child, op);
        }
        _ => return None,
    };
    let column = ColumnRef { unique_id: 0, index: 0, field_type: sample_type(), name: "sample".into() };
    reader.base.schema = [column].into();
    reader.cop.push(CopNode { base: reader.base.clone(), op });
    Some(PhysicalPlan::TableReader(reader))
}

fn sample_type() -> FieldType {
    FieldType::string().with_collation(Collation::Binary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_rows_get_a_smaller_sample() {
        let samples = |columns, bytes| samples_within(vec![FieldType::string(); columns].iter(), bytes);
        assert_eq!([2, 100, 1000].map(|columns| samples(columns, 32 << 20)), [30_000, 1133, 1000]);
        assert_eq!(samples(1000, u64::MAX), 30_000);
    }

    #[test]
    fn options_are_validated_and_limited() {
        let warnings = WarningList::default();
        let with = |name: &str, value: &str| {
            build_options(&warnings, &[(name.into(), value.into())], Some(4_000_000), 30_000)
        };
        assert_eq!(with("BUCKETS", "100000").unwrap().bucket_count_max, CELLS_MAX);
        assert_eq!(with("SAMPLERATE", "0.5").unwrap().sample_rows_max, 2_000_000);
        for (name, value) in [("BUCKETS", "0"), ("TOPN", "100001"), ("SAMPLERATE", "1.5"), ("SAMPLES", "NaN")]
        {
            assert!(with(name, value).is_err(), "{name} {value}");
        }
        assert!(with("CMSKETCH DEPTH", "4").is_ok());
        assert_eq!(warnings.count(), 1);
    }
}
