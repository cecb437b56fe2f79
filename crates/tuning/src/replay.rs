//! PLAN REPLAYER, which carries all that a plan depends on to another server in one file.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidewater_accounts::Rights;
use tidewater_analyze::{Statistics, check_file_size, dump_stats, load_stats};
use tidewater_catalog::{
    ShowCreateOptions, quote_identifier, show_create_database, show_create_table_of, show_create_view,
};
use tidewater_parser::ast::Statement;
use tidewater_parser::parse_one;
use tidewater_planner as planner;
use tidewater_statement::error::sql_error;
use tidewater_statement::{ResultTable, StatementContext, convert_context, text};
use tidewater_stats::StatsProvider;
use tidewater_sysvars::{self as sysvars, Effect, SessionVariables};
use tidewater_types::{ErrorCode, SqlError};

use crate::PlanInput;

/// Beside those that begin with `tidb_opt_`, the variables that plans depend on.
const PLAN_VARIABLES: &[&str] = &[
    "collation_connection",
    "sql_mode",
    "sql_select_limit",
    "tidb_allow_mpp",
    "tidb_broadcast_join_threshold_count",
    "tidb_broadcast_join_threshold_size",
    "tidb_enable_index_merge",
    "tidb_enable_ordered_result_mode",
    "tidb_enable_tiflash_read_for_write_stmt",
    "tidb_enforce_mpp",
    "tidb_isolation_read_engines",
    "tidewater_opt_disabled_rules",
    "tidewater_opt_search_groups",
    "tidewater_opt_search_time",
    "time_zone",
];

/// The file of PLAN REPLAYER. It holds no rows, but statistics have values of rows.
#[derive(Default, Serialize, Deserialize)]
struct Replay {
    version: String,
    sql: String,
    /// As EXPLAIN showed it.
    plan: Vec<String>,
    database: Option<String>,
    variables: BTreeMap<String, String>,
    /// CREATE DATABASE for each.
    databases: BTreeSet<String>,
    /// Tables, then views before those that read them: the database, and the statement.
    objects: Vec<(String, String)>,
    statistics: Vec<Value>,
    /// The positions in `objects` of the tables with an available columnar replica.
    #[serde(default)]
    columnar: BTreeSet<usize>,
}

/// The session into which a file is loaded.
#[async_trait]
pub trait ReplayTarget: Send {
    /// Its variables.
    fn variables(&mut self) -> &mut SessionVariables;
    /// Runs a statement with the session's privileges.
    async fn run_replayed(&mut self, statement: &Statement, sql: &str) -> Result<(), SqlError>;
}

/// PLAN REPLAYER DUMP.
pub fn dump_replay(input: &PlanInput<'_>, statement: &Statement) -> Result<ResultTable, SqlError> {
    let (session, planned) = (input.session, input.plan_checked(statement)?);
    let line = |row: planner::ExplainRow| format!("{} {:.2} {}", row.id, row.est_rows, row.access_object);
    let settings = sysvars::all().filter(|(_, own)| own.effect == Effect::Works && concerns_plans(own.name));
    let mut replay = Replay {
        version: input.eval.session.version.to_string(),
        sql: statement.to_string(),
        plan: planner::explain(&planned.plan.root).into_iter().map(line).collect(),
        database: session.current_db().map(ToString::to_string),
        variables: settings
            .map(|(id, own)| (own.name.to_owned(), session.vars().get(id).to_string()))
            .collect(),
        ..Replay::default()
    };
    let home = session.current_db().and_then(|name| planned.schema.database(name));
    replay
        .databases
        .extend(home.filter(|home| !home.is_virtual).map(|home| show_create_database(home, true)));
    let named = planned.tables().filter(|table| table.is_base_table() || table.is_view());
    // What a view reads was there before it.
    let tables: BTreeMap<_, _> = named.map(|table| ((table.is_view(), table.id), table)).collect();
    let (options, convert) = (ShowCreateOptions::default(), convert_context(input.eval));
    for table in tables.into_values() {
        let Some(home) = planned
            .schema
            .located_table(table.id)
            .and_then(|(home, _)| planned.schema.database(home.lower()))
        else {
            continue;
        };
        let name = home.name.as_str();
        let (right, verb) =
            if table.is_view() { (Rights::SHOW_VIEW, "SHOW VIEW") } else { (Rights::SELECT, "SELECT") };
        session.privileges().check_table(name, table.name.lower(), right, verb)?;
        replay.databases.insert(show_create_database(home, true));
        if planned.schema.columnar_replica(table.id).is_some_and(|replica| replica.available) {
            replay.columnar.insert(replay.objects.len());
        }
        replay.objects.push((
            name.to_owned(),
            match table.is_view() {
                true => show_create_view(table, options),
                false => show_create_table_of(name, table, options, &convert),
            },
        ));
        if !session.statistics().table_stats(table.id).pseudo {
            replay.statistics.push(dump_stats(session.statistics(), &session.privileges(), name, table)?);
        }
    }
    Ok(ResultTable::of_text(&["Replay"], vec![vec![text(serde_json::json!(replay).to_string())]]))
}

/// Makes the tables of a file, with the rights of the session, which then has the file's settings and database.
/// Returns the file's statement.
pub async fn load_replay(
    cx: &StatementContext,
    statistics: &Statistics,
    target: &mut dyn ReplayTarget,
    json: &[u8],
) -> Result<String, SqlError> {
    check_file_size(json.len())?;
    let replay: Replay = serde_json::from_slice(json).map_err(|error| not_a_replay(&error))?;
    let checks = target.variables().by_name("foreign_key_checks").to_owned();
    // The parents of a table need not be in the query.
    target.variables().set_known("foreign_key_checks", "OFF");
    let created = create_replayed(target, &replay).await;
    target.variables().set_known("foreign_key_checks", &checks);
    created?;
    for stats in replay.statistics {
        load_stats(cx, statistics, stats.to_string().as_bytes()).await?;
    }
    for (name, value) in replay.variables.iter().filter(|(name, _)| concerns_plans(name)) {
        let Some(id) = sysvars::find(name) else { continue };
        let value = if value.parse::<f64>().is_ok_and(f64::is_finite) {
            value.clone()
        } else {
            format!("'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
        };
        run_replayed(target, &format!("SET SESSION {} = {value}", id.definition().name), |_| true).await?;
    }
    if let Some(database) = &replay.database {
        run_replayed(target, &format!("USE {}", quote_identifier(database, '`')), |_| true).await?;
    }
    Ok(replay.sql)
}

async fn create_replayed(target: &mut dyn ReplayTarget, replay: &Replay) -> Result<(), SqlError> {
    for sql in &replay.databases {
        run_replayed(target, sql, |statement| matches!(statement, Statement::CreateDatabase(_))).await?;
    }
    let only_defines = |statement: &Statement| match statement {
        Statement::CreateTable(create) => create.query.is_none(),
        Statement::CreateView(create) => !create.or_replace,
        _ => false,
    };
    for (position, (database, sql)) in replay.objects.iter().enumerate() {
        run_replayed(target, &format!("USE {}", quote_identifier(database, '`')), |_| true).await?;
        // With IF NOT EXISTS, a file could name a table that it did not create.
        if let Statement::CreateTable(create) = run_replayed(target, sql, only_defines).await?
            && !create.if_not_exists
            && replay.columnar.contains(&position)
        {
            run_replayed(target, &format!("ALTER TABLE {} SET TIFLASH REPLICA 1", create.name), |_| true)
                .await?;
        }
    }
    Ok(())
}

async fn run_replayed(
    target: &mut dyn ReplayTarget,
    sql: &str,
    is_allowed: fn(&Statement) -> bool,
) -> Result<Statement, SqlError> {
    let mut statement = parse_one(sql, &Default::default()).map_err(|error| error.to_sql_error())?.statement;
    if !is_allowed(&statement) {
        return Err(not_a_replay(&"it contains a statement that is not a definition"));
    }
    if let Statement::CreateView(create) = &mut statement {
        // A file must not choose whose rights a view has.
        create.definer = None;
    }
    target.run_replayed(&statement, sql).await?;
    Ok(statement)
}

fn concerns_plans(variable: &str) -> bool {
    variable.starts_with("tidb_opt_") || PLAN_VARIABLES.contains(&variable)
}

fn not_a_replay(reason: &dyn std::fmt::Display) -> SqlError {
    sql_error(ErrorCode::UnknownError, format!("The file is not a PLAN REPLAYER DUMP file: {reason}"))
}
