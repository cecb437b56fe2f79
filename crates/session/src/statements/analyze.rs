//! ANALYZE TABLE: the stores sample the table, and its statistics are made from their samples. As TiDB it answers
//! without rows; with `tidewater_analyze_rows` it tells what became of each table, as MySQL.

mod partitions;

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tidewater_catalog::{ColumnInfo, PartitionDefinition, TableInfo};
use tidewater_codec::PhysicalTableId;
use tidewater_ddl::StatsScope;
use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast::{self, AnalyzeTable};
use tidewater_planner::{CopNode, CopOp, PhysicalPlan, PushdownTarget};
use tidewater_stats::{BuildOptions, ColumnGroup, SampleSpec, StatsBuilder};
use tidewater_types::{Collation, Datum, ErrorCode, FieldType, SqlError, Warning, WarningLevel};

use crate::analyze_jobs::AnalyzeJob;
use crate::error::{from_exec, sql_error};
use crate::infoschema::text;
use crate::privileges::Rights;
use crate::result::StatementResult;
use crate::session::Session;
use crate::show::Table;
use crate::statements::rows_of;

/// The most buckets or frequent values that a statement may ask for, as in TiDB, and the most that it gets.
const DETAIL_MAX: f64 = 100_000.0;
const CELLS_MAX: usize = 16_384;
/// The most rows of a sample.
const SAMPLES_MAX: f64 = 5_000_000.0;

impl Session {
    pub(crate) async fn run_analyze(&mut self, analyze: &AnalyzeTable) -> Result<StatementResult, SqlError> {
        let schema = self.env.db.schema();
        if matches!(analyze.what, ast::AnalyzeWhat::DropHistogram(_)) {
            let message = "DROP HISTOGRAM has no effect; DROP STATS removes all statistics of a table";
            self.env.statement.warnings.push(Warning::new(ErrorCode::NotSupportedYet, message));
        }
        let mut rows = Vec::new();
        for name in &analyze.tables {
            let (database, table) = self.env.names().known_table(&schema, name)?;
            let privileges = self.env.privileges();
            privileges.check_table(&database, table.name.lower(), Rights::SELECT, "SELECT")?;
            privileges.check_table(&database, table.name.lower(), Rights::INSERT, "INSERT")?;
            let named = table.named_partitions(analyze.partitions.iter().map(|name| name.as_str()))?;
            let status = if !table.is_base_table() {
                "The storage engine for the table doesn't support analyze"
            } else {
                let skip = |what: String| {
                    let message = format!("skip analyze locked table: {database}.{}{what}", table.name);
                    self.env.statement.warnings.push(Warning {
                        level: WarningLevel::Warning,
                        code: 1105,
                        message,
                    });
                };
                if self.env.db.has_locked_stats(table.id.into()) {
                    skip(String::new());
                    continue;
                }
                let named =
                    (!named.is_empty()).then(|| named.iter().map(|at| table.partitions()[*at].id).collect());
                chosen(&table, named.as_ref())
                    .filter(|own| self.env.db.has_locked_stats(StatsScope::partition(table.id, own.id)))
                    .for_each(|own| skip(format!(" partition ({})", own.name)));
                self.analyze_one(&database, &table, named.as_ref(), &analyze.options).await?;
                "OK"
            };
            rows.push(vec![
                text(format!("{database}.{}", table.name)),
                text("analyze"),
                text(if status == "OK" { "status" } else { "note" }),
                text(status),
            ]);
        }
        // The result rows are all that mysqlcheck prints, so it gets them whatever the setting.
        let is_check_tool = self.env.options.attributes.iter().any(|(name, value)| {
            name == "program_name" && matches!(value.as_str(), "mysqlcheck" | "mariadb-check")
        });
        if !is_check_tool && self.env.db.global_variable("tidewater_analyze_rows").as_deref() != Some("ON") {
            return Ok(StatementResult::Ok(self.env.ok()));
        }
        Ok(StatementResult::Rows(rows_of(
            self,
            Table::of_text(&["Table", "Op", "Msg_type", "Msg_text"], rows),
        )))
    }

    /// `options` are those of the statement, by their names. Where partitions are named, others are read only if they
    /// have no sample that fits.
    pub(crate) async fn analyze_one(
        &mut self,
        database: &str,
        table: &Arc<TableInfo>,
        named: Option<&BTreeSet<PhysicalTableId>>,
        options: &[(String, String)],
    ) -> Result<(), SqlError> {
        let rows_expected = self.env.db.stats().row_count(table.id);
        let options = self.build_options(options, rows_expected)?;
        let BuildOptions { sample_rows_max, bucket_count_max, top_n_max } = options;
        let rows_of = |id: &PhysicalTableId| self.env.db.stats().partition_rows(table.id, *id);
        let names: Vec<_> =
            chosen(table, named).filter(|_| named.is_some()).map(|own| own.name.as_str()).collect();
        let job = self.env.db.analyze_jobs.begin(AnalyzeJob {
            database: database.to_owned(),
            table: table.name.to_string(),
            partitions: names.join(","),
            info: format!(
                "{}analyze table with {bucket_count_max} buckets, {top_n_max} topn, {sample_rows_max} samples",
                if self.env.internal { "auto " } else { "" }
            ),
            connection: self.id(),
            started_micros: self.env.db.options.clock.now_micros(),
            rows: 0,
            rows_expected: named.map_or(rows_expected, |named| named.iter().map(rows_of).sum()),
            end: None,
        });
        let seen = self.env.db.stats().modified.lock().clone();
        let analyzed = async {
            let groups = self.env.db.column_groups(table.id).await?;
            let run = Run { database, table, groups, options, job: &job };
            let (stats, read) = if table.partition.is_some() {
                self.analyze_partitions(&run, named).await?
            } else {
                let rate = |rows| rate_for(sample_rows_max, rows);
                (self.sample(&run, None, rows_expected, rate).await?.0.finish(), BTreeSet::new())
            };
            let read = read.into_iter().map(Some).chain(named.is_none().then_some(None)).collect();
            self.env.db.forget_modified(table.id, &read, &seen).await?;
            self.store_stats(table.id, stats).await
        };
        let result = analyzed.await;
        job.lock().end = Some((self.env.db.options.clock.now_micros(), result.as_ref().err().cloned()));
        result
    }

    fn build_options(&self, given: &[(String, String)], rows: Option<u64>) -> Result<BuildOptions, SqlError> {
        let mut options = BuildOptions::default();
        for (name, value) in given {
            let within = |least: f64, most: f64| {
                let message = format!("Value of analyze option {name} should be between {least} and {most}");
                let value = value.parse().ok().filter(|value| (least..=most).contains(value));
                value.ok_or_else(|| sql_error(ErrorCode::UnknownError, message))
            };
            match (name.as_str(), rows) {
                ("BUCKETS", _) => {
                    options.bucket_count_max = (within(1.0, DETAIL_MAX)? as usize).min(CELLS_MAX)
                }
                ("TOPN", _) => options.top_n_max = (within(0.0, DETAIL_MAX)? as usize).min(CELLS_MAX),
                ("SAMPLES", _) => options.sample_rows_max = within(1.0, SAMPLES_MAX)? as usize,
                ("SAMPLERATE", _) => {
                    let rows = within(0.0, 1.0)? * rows.map_or(SAMPLES_MAX, |rows| rows as f64);
                    options.sample_rows_max = (rows.min(SAMPLES_MAX) as usize).max(options.sample_rows_max);
                }
                _ => self
                    .env
                    .statement
                    .warnings
                    .push(Warning::new(ErrorCode::NotSupportedYet, format!("{name} has no effect"))),
            }
        }
        Ok(options)
    }

    /// Samples a table or a partition at the rate for its expected rows, and again if it has far fewer. Gives the rate.
    async fn sample(
        &mut self,
        run: &Run<'_>,
        partition: Option<&PartitionDefinition>,
        expected: Option<u64>,
        rate_by_rows: impl Fn(u64) -> f64,
    ) -> Result<(StatsBuilder<StdRng>, f64), SqlError> {
        let (mut rate, done) = (expected.map_or(1.0, &rate_by_rows), run.job.lock().rows);
        loop {
            let mut builder = run.builder(self.env.db.next_seed());
            let progress = |rows| run.job.lock().rows = done + rows;
            self.sample_rows(&all_rows(run.database, run.table, partition), &mut builder, rate, progress)
                .await?;
            let wanted = rate_by_rows(builder.sample().row_count);
            if wanted <= 4.0 * rate {
                return Ok((builder, rate));
            }
            rate = wanted;
        }
    }

    /// Our stores sample what they have. Rows of TiKV, and those with computed columns, are sampled here.
    async fn sample_rows(
        &mut self,
        query: &ast::Statement,
        builder: &mut StatsBuilder<StdRng>,
        rate: f64,
        progress: impl Fn(u64),
    ) -> Result<(), SqlError> {
        let context = self.env.statement(&self.transaction, Vec::new());
        let mut planned = self.plan_statement(query, &context)?;
        let step = CopOp::Sample {
            spec: SampleSpec { rate, ..builder.spec().clone() },
            seed: self.env.db.next_seed(),
        };
        let is_ours = self.env.db.options.protocol.target == PushdownTarget::Tidewater;
        let sampled = with_sample(&planned.plan.root, step).filter(|_| is_ours);
        let is_sampled = sampled.is_some();
        if let Some(root) = sampled {
            Arc::make_mut(&mut planned.base.plan).root = Arc::new(root);
        }
        let mut rows = self.run_planned(&planned, &context).await?;
        let mut memory = self.env.process.statement_memory.reservation();
        while let Some(chunk) = rows.next().await? {
            let take = |row| match chunk.datum(row, 0, &sample_type()) {
                Datum::Bytes(bytes) => builder.merge(bytes.into()),
                _ => false,
            };
            if !is_sampled {
                builder
                    .push(&chunk)
                    .map_err(|error| sql_error(ErrorCode::UnknownError, error.to_string()))?;
            } else if !(0..chunk.num_rows()).all(take) {
                return Err(sql_error(ErrorCode::UnknownError, "a store's sample cannot be read"));
            }
            memory.resize(builder.sample().memory_size()).map_err(from_exec)?;
            progress(builder.sample().row_count);
        }
        Ok(())
    }
}

/// One analysis of one table.
struct Run<'a> {
    database: &'a str,
    table: &'a TableInfo,
    groups: Vec<ColumnGroup>,
    options: BuildOptions,
    job: &'a Mutex<AnalyzeJob>,
}

impl Run<'_> {
    fn builder(&self, seed: u64) -> StatsBuilder<StdRng> {
        let table = self.table;
        let columns: Vec<_> = table.public_columns().collect();
        let position = |offset: usize| columns.iter().position(|column| column.offset == offset);
        // An index on an expression has a hidden column.
        let indices = table.ordered_indices().filter_map(|index| {
            Some((index.id, index.columns.iter().map(|part| position(part.offset)).collect::<Option<_>>()?))
        });
        let read = columns.iter().map(|column| (column.id, column.field_type.clone())).collect();
        StatsBuilder::new(read, indices.collect(), self.options, StdRng::seed_from_u64(seed))
            .with_groups(&self.groups)
    }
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
    let item = |column: &ColumnInfo| ast::SelectItem::Expr {
        expr: ast::Expr::Column(ast::ColumnName::bare(column.name.as_str())),
        alias: None,
        text: ast::SourceText::default(),
    };
    let name = ast::ObjectName { schema: Some(database.into()), name: table.name.as_str().into() };
    let mut factor = ast::TableFactor::new(name);
    factor.partitions.extend(partition.map(|partition| partition.name.as_str().into()));
    let (items, from) =
        (table.public_columns().map(item).collect(), vec![ast::TableRef::Table(Box::new(factor))]);
    let select = ast::Select { items, from, ..ast::Select::default() };
    ast::Statement::Query(Box::new(ast::Query::of(ast::QueryBody::Select(Box::new(select)))))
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
