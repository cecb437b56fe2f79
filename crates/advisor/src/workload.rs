//! The statements for which indexes are sought.

use std::collections::BTreeSet;
use std::time::Duration;

use tidewater_accounts::Rights;
use tidewater_catalog::InfoSchema;
use tidewater_checks::{check_explainable, plan_error};
use tidewater_codec::TableId;
use tidewater_executor::begin_long_computation;
use tidewater_parser::ast::Statement;
use tidewater_parser::{ParsedStatement, ParserOptions, StatementIter, normalize, parse_one};
use tidewater_planner::{self as planner, Plan, PlanContext, PlanError, PlannerVars};
use tidewater_statement::error::from_exec;
use tidewater_statement::{Planned, StatementContext};
use tidewater_tuning::PlanInput;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, Warning};

use crate::Options;

/// An index cannot help much where fewer rows are read.
const ROWS_MIN: u64 = 200;

/// A statement of the workload.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Query {
    /// The total time of its executions. Without it, statements are weighted by estimated cost.
    pub seconds: Option<f64>,
    pub(crate) statement: Statement,
    pub(crate) parameters: usize,
    pub(crate) database: Option<String>,
    pub(crate) digest: String,
    pub(crate) digest_text: String,
    /// Tables without statistics that are known to be much smaller than the planner assumes.
    pub(crate) small_tables: BTreeSet<TableId>,
}

impl Query {
    /// Creates a statement with its default database. It may have `?` in place of values.
    pub fn new(database: Option<&str>, parsed: ParsedStatement) -> Self {
        Self {
            seconds: None,
            statement: parsed.statement,
            parameters: parsed.parameters,
            database: database.map(str::to_owned),
            digest: String::new(),
            digest_text: String::new(),
            small_tables: BTreeSet::new(),
        }
    }

    /// Plans it as a new transaction would. Unknown parameters get the generic plan of a prepared statement; they are
    /// strings, because a string can be compared with a column of any type.
    pub(crate) fn plan(&self, cx: &PlanContext<'_>, schema: &InfoSchema) -> Result<Plan, PlanError> {
        self.with_context(cx, schema, |cx| planner::plan(&self.statement, cx))
    }

    /// Calls `plan` with the context of [`Self::plan`].
    pub(crate) fn with_context<T>(
        &self,
        cx: &PlanContext<'_>,
        schema: &InfoSchema,
        plan: impl FnOnce(&PlanContext<'_>) -> T,
    ) -> T {
        let mut eval = cx.eval.clone();
        eval.warnings = Default::default();
        eval.params = vec![Datum::Bytes(b"1".to_vec()); self.parameters].into();
        let cx = PlanContext {
            info_schema: schema,
            current_db: self.database.as_deref(),
            eval: &eval,
            param_types: &vec![FieldType::string().with_collation(eval.collation); self.parameters],
            vars: PlannerVars {
                keep_parameters: self.parameters > 0,
                select_limit: u64::MAX,
                ..cx.vars.clone()
            },
            dirty_tables: &|_| false,
            ..*cx
        };
        plan(&cx)
    }

    /// Advice reveals statistics, so it requires SELECT on whole tables, whatever the statement does.
    fn plan_if_permitted(&self, cx: &StatementContext, input: &PlanInput<'_>) -> Result<Planned, SqlError> {
        let schema = cx.services.schema();
        let plan = input.with_context(&schema, |context| self.plan(&context, &schema));
        let planned =
            Planned::new(plan.map_err(|error| plan_error(input.session, &self.statement, &error))?, schema);
        for table in planned.plan.tables.iter().filter(|table| table.through.is_none()) {
            cx.privileges.check_table(&table.database, &table.table, Rights::SELECT, "SELECT")?;
        }
        check_explainable(&cx.privileges, &planned)?;
        Ok(planned)
    }
}

/// The statements of a FOR clause.
pub(crate) fn given(
    cx: &StatementContext,
    input: &PlanInput<'_>,
    sql: &str,
    database: Option<&str>,
    options: &Options,
) -> Result<Vec<Query>, SqlError> {
    let invalid = || {
        let message = format!(
            "RECOMMEND ... FOR takes 1 to {} SELECT, INSERT, UPDATE or DELETE statements",
            options.queries_max
        );
        SqlError::new(ErrorCode::WrongArguments, message)
    };
    let (sql_mode, mut statements, mut queries) =
        (cx.vars.hot.sql_mode, StatementIter::from_bytes(sql.as_bytes()), Vec::new());
    begin_long_computation();
    let start_micros = cx.services.clock.now_micros();
    while let Some(parsed) = statements.next_statement(&ParserOptions { sql_mode }) {
        let parsed = parsed.map_err(|error| error.to_sql_error())?;
        if !parsed.statement.is_plannable() || queries.len() == options.queries_max {
            return Err(invalid());
        }
        let form = normalize(&sql[parsed.text.clone()], sql_mode);
        let query = Query { digest: form.digest, digest_text: form.text, ..Query::new(database, parsed) };
        query.plan_if_permitted(cx, input)?;
        queries.push(query);
        if is_late(cx, start_micros, options)? {
            break;
        }
    }
    if queries.is_empty() { Err(invalid()) } else { Ok(queries) }
}

/// The recorded statements of all nodes that the account may see, in descending order of time.
pub(crate) async fn recorded(
    cx: &StatementContext,
    input: &PlanInput<'_>,
    options: &Options,
) -> Result<Vec<Query>, SqlError> {
    let user = visible_users(cx);
    // No index shortens lock waits and commits. A truncated sample ends in its length.
    let sql = format!(
        "SELECT schema_name, digest, MIN(digest_text), \
         MIN(IF(query_sample_text LIKE '%(len:%)', NULL, query_sample_text)), \
         SUM(1e-9 * sum_latency - 1e-9 * exec_count * (avg_lock_wait_time + avg_commit_time)) AS seconds \
         FROM information_schema.cluster_statements_summary_history \
         WHERE digest IS NOT NULL AND plan_digest <> '' {user} GROUP BY schema_name, digest \
         HAVING MAX(max_processed_keys) >= {ROWS_MIN} ORDER BY seconds DESC, digest LIMIT {}",
        options.queries_max
    );
    let (rows, _) = read_cluster(cx, &sql).await?;
    let (statistics, mut queries, mut skipped) = (input.session.statistics(), Vec::new(), 0);
    let is_small = |table: &TableId| {
        statistics.row_count(*table).is_none()
            && (1..ROWS_MIN).contains(&statistics.modified_rows((*table).into()))
    };
    begin_long_computation();
    let start_micros = cx.services.clock.now_micros();
    for [database, digest, digest_text, sample, seconds] in rows {
        if is_late(cx, start_micros, options)? {
            break;
        }
        // The digest text stands in for a sample that is truncated or redacted.
        let usable = [sample, digest_text.replace("...", "?")].into_iter().find_map(|sql| {
            let parsed = parse_one(&sql, &ParserOptions { sql_mode: cx.vars.hot.sql_mode }).ok()?;
            let query = Query::new(Some(&database), parsed);
            // EXPLAIN ANALYZE and CALL are recorded with a plan too.
            if !query.statement.is_plannable() {
                return Some(None);
            }
            let planned = query.plan_if_permitted(cx, input).ok()?;
            Some(Some(Query {
                small_tables: planned.plan.traits.stored_tables.iter().copied().filter(is_small).collect(),
                ..query
            }))
        });
        skipped += usize::from(usable.is_none());
        // A simulated clock records no time.
        let seconds = Some(seconds.parse().unwrap_or(0.0_f64).max(1e-9));
        queries.extend(usable.flatten().map(|query| Query { digest, digest_text, seconds, ..query }));
    }
    if skipped > 0 {
        let message = format!(
            "Recorded statements skipped because they cannot be planned or require more privileges: {skipped}"
        );
        cx.warnings.push_note(ErrorCode::UnknownError.number(), message);
    }
    Ok(queries)
}

/// A statement with the values of one execution.
pub(crate) struct Sample {
    pub query: Query,
    pub plan_digest: Option<String>,
    pub last_micros: Option<i64>,
    /// How often the statement has run with that plan.
    pub executions: Option<u64>,
}

/// The statements and options of `RECOMMEND subject`, for advice that needs their values.
pub(crate) async fn with_values(
    cx: &StatementContext,
    input: &PlanInput<'_>,
    subject: &str,
    sql: Option<&str>,
    options: &[(String, String)],
) -> Result<(Vec<Sample>, Options), SqlError> {
    let (mut database, mut limits) = (cx.current_db.as_deref(), Vec::new());
    for (name, value) in options {
        match name.as_str() {
            "db" if sql.is_some() => database = Some(value.as_str()),
            "max_num_query" | "timeout" => limits.push((name.clone(), value.clone())),
            _ => {
                let message = format!(
                    "Invalid RECOMMEND {subject} option {name}: expected max_num_query, timeout or, after FOR, db"
                );
                return Err(SqlError::new(ErrorCode::WrongArguments, message));
            }
        }
    }
    let options = Options::parse(&limits)?;
    let Some(sql) = sql else { return Ok((samples(cx, input, &options).await?, options)) };
    let queries = given(cx, input, sql, database, &options)?;
    if queries.iter().any(|query| query.parameters > 0) {
        let message = format!("RECOMMEND {subject} needs values in place of '?', because their types matter");
        return Err(SqlError::new(ErrorCode::WrongArguments, message));
    }
    let sample = |query| Sample { query, plan_digest: None, last_micros: None, executions: None };
    Ok((queries.into_iter().map(sample).collect(), options))
}

/// Like [`recorded`], but one execution for each plan: a digest does not tell `5` from `'5'`, nor one page from another.
async fn samples(
    cx: &StatementContext,
    input: &PlanInput<'_>,
    options: &Options,
) -> Result<Vec<Sample>, SqlError> {
    let sql = format!(
        "SELECT IFNULL(schema_name, ''), digest, digest_text, plan_digest, query_sample_text, seconds, latest, \
         runs FROM (SELECT schema_name, digest, digest_text, plan_digest, query_sample_text, \
           SUM(exec_count) OVER w AS runs, \
           SUM(1e-9 * sum_latency) OVER w AS seconds, FLOOR(UNIX_TIMESTAMP(MAX(last_seen) OVER w)) AS latest, \
           ROW_NUMBER() OVER (w ORDER BY max_processed_keys DESC, last_seen DESC) AS place \
           FROM information_schema.cluster_statements_summary_history \
           WHERE digest IS NOT NULL AND plan_digest <> '' AND max_processed_keys >= {ROWS_MIN} {} \
           WINDOW w AS (PARTITION BY schema_name, digest, plan_digest)) AS samples \
         WHERE place = 1 ORDER BY seconds DESC, digest LIMIT {}",
        visible_users(cx),
        options.queries_max
    );
    let (rows, _) = read_cluster(cx, &sql).await?;
    begin_long_computation();
    let (start_micros, mut samples, mut skipped) = (cx.services.clock.now_micros(), Vec::new(), 0);
    for [database, digest, digest_text, plan_digest, text, seconds, latest, runs] in rows {
        if is_late(cx, start_micros, options)? {
            break;
        }
        let parsed = parse_one(&text, &ParserOptions { sql_mode: cx.vars.hot.sql_mode }).ok();
        let database = Some(database.as_str()).filter(|name| !name.is_empty());
        match parsed.map(|parsed| Query::new(database, parsed)) {
            Some(query) if !query.statement.is_plannable() => {}
            Some(query) if query.parameters == 0 && query.plan_if_permitted(cx, input).is_ok() => {
                samples.push(Sample {
                    query: Query { digest, digest_text, seconds: seconds.parse().ok(), ..query },
                    plan_digest: Some(plan_digest),
                    last_micros: latest.parse::<i64>().ok().map(|secs| secs * 1_000_000),
                    executions: runs.parse().ok(),
                });
            }
            _ => skipped += 1,
        }
    }
    if skipped > 0 {
        let message = format!(
            "Recorded statements skipped because they are truncated or redacted, cannot be planned, or require more \
             privileges: {skipped}"
        );
        cx.warnings.push_note(ErrorCode::UnknownError.number(), message);
    }
    Ok(samples)
}

/// A condition on the summaries. Without PROCESS, an account sees only its own statements.
fn visible_users(cx: &StatementContext) -> String {
    let own = cx.privileges.account.as_ref().filter(|_| !cx.privileges.has_global(Rights::PROCESS));
    own.map_or_else(String::new, |(user, _)| format!("AND HEX(sample_user) = '{}'", hex::encode_upper(user)))
}

/// Checking the statements plans each of them once, for which a quarter of the time is allowed.
fn is_late(cx: &StatementContext, start_micros: i64, options: &Options) -> Result<bool, SqlError> {
    cx.interrupt.check().map_err(from_exec)?;
    let is_late = elapsed(cx, start_micros) > options.timeout / 4;
    if is_late {
        warn(cx, "Not all statements were considered; raise the timeout option");
    }
    Ok(is_late)
}

pub(crate) fn elapsed(cx: &StatementContext, start_micros: i64) -> Duration {
    Duration::from_micros((cx.services.clock.now_micros() - start_micros).max(0) as u64)
}

/// Reads cluster tables with all privileges. Also returns whether every node answered.
pub(crate) async fn read_cluster<const COLUMNS: usize>(
    cx: &StatementContext,
    sql: &str,
) -> Result<(Vec<[String; COLUMNS]>, bool), SqlError> {
    let mut session = cx.services.system_sql()?;
    let rows = cx.interrupt.interruptible(session.query(sql)).await.map_err(from_exec)??;
    let warnings = session.query("SHOW WARNINGS").await?;
    warnings.iter().filter_map(|row| row.last()).for_each(|message| warn(cx, message));
    Ok((rows.into_iter().filter_map(|row| row.try_into().ok()).collect(), warnings.is_empty()))
}

pub(crate) fn warn(cx: &StatementContext, message: &str) {
    cx.warnings.push(Warning::new(ErrorCode::UnknownError, message.to_owned()));
}
