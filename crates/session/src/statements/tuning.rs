//! TRACE PLAN, DUMP STATS, and PLAN REPLAYER, which carries all that a plan depends on to another server in one file.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidewater_catalog::{
    ShowCreateOptions, TableInfo, quote_identifier, show_create_database, show_create_table_of,
    show_create_view,
};
use tidewater_parser::ast::{Statement, Tuning};
use tidewater_parser::parse_one;
use tidewater_planner as planner;
use tidewater_stats::{StatsProvider, TidbDump};
use tidewater_types::{ErrorCode, SqlError};

use super::{quoted, rows_of};
use crate::context::Arguments;
use crate::dispatch::from_parse;
use crate::error::sql_error;
use crate::infile::{Destination, LocalInfile};
use crate::infoschema::text;
use crate::privileges::Rights;
use crate::result::{OkResult, StatementResult};
use crate::session::Session;
use crate::show::Table;
use crate::variables::{self, Effect};

/// Beside those that begin with `tidb_opt_`, the variables that plans depend on.
const PLAN_VARIABLES: [&str; 9] = [
    "collation_connection",
    "sql_mode",
    "sql_select_limit",
    "tidb_enable_index_merge",
    "tidb_enable_ordered_result_mode",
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
}

impl Session {
    pub(crate) async fn run_tuning(&mut self, tuning: &Tuning) -> Result<StatementResult, SqlError> {
        let whole = |name, json: String| Table::of_text(&[name], vec![vec![text(json)]]);
        let table = match tuning {
            Tuning::TracePlan(statement) => self.trace_plan(statement)?,
            Tuning::DumpReplay(statement) => {
                whole("Replay", serde_json::json!(self.dump_replay(statement)?).to_string())
            }
            Tuning::DumpStats(name) => {
                let (database, table) = self.env.names().known_table(&self.env.db.schema(), name)?;
                whole("Stats", self.dump_stats(&database, &table)?.to_string())
            }
            Tuning::LoadReplay(file) => {
                crate::load_data::check_local_files(&self.env)?;
                let destination = Destination::Replay(Vec::new());
                return Ok(StatementResult::LocalInfile(LocalInfile {
                    file_name: file.clone(),
                    destination,
                }));
            }
            Tuning::ExtendedStats(alter) => {
                self.alter_extended_stats(alter).await?;
                return Ok(StatementResult::Ok(self.env.ok()));
            }
            Tuning::BindFromHistory(scope, digests) => {
                self.bind_from_history(*scope, digests).await?;
                return Ok(StatementResult::Ok(self.env.ok()));
            }
        };
        Ok(StatementResult::Rows(rows_of(self, table)))
    }

    fn trace_plan(&mut self, statement: &Statement) -> Result<Table, SqlError> {
        let bound = self.bound_statement(statement);
        let statement = bound.as_ref().unwrap_or(statement);
        let mut context = self.env.statement(&self.transaction, self.env.statement.arguments.clone());
        let planned = self.plan_statement(statement, &context)?;
        crate::access::check_explainable(&self.env.privileges(), &planned)?;
        let schema = planned.base.schema;
        context.eval.warnings = Default::default();
        let steps = self.with_plan_context(&schema, &context, false, |cx| planner::trace(statement, cx));
        let steps = steps.map_err(|error| self.plan_error(statement, &error))?;
        let rows = steps.iter().flat_map(|step| {
            let names = [step.name].into_iter().chain(std::iter::repeat(""));
            names.zip(step.text.lines()).map(|(name, line)| vec![text(name), text(line)])
        });
        Ok(Table::of_text(&["step", "plan"], rows.collect()))
    }

    fn dump_stats(&self, database: &str, table: &TableInfo) -> Result<Value, SqlError> {
        self.env.privileges().check_table(database, table.name.lower(), Rights::SELECT, "SELECT")?;
        let stats = self.env.db.stats().table_stats(table.id);
        if stats.pseudo {
            return Err(sql_error(
                ErrorCode::UnknownError,
                format!("'{database}.{}' has no statistics", table.name),
            ));
        }
        let columns: Vec<_> =
            table.public_columns().map(|own| (own.name.lower(), own.id, &own.field_type)).collect();
        let indices: Vec<_> = table.ordered_indices().map(|index| (index.name.lower(), index.id)).collect();
        let partitions = table.partitions().iter();
        let partitions: Vec<_> = partitions.map(|own| (own.name.lower(), own.id)).collect();
        Ok(TidbDump::write((database, table.name.as_str()), &stats, &columns, &indices, &partitions))
    }

    fn dump_replay(&mut self, statement: &Statement) -> Result<Replay, SqlError> {
        let bound = self.bound_statement(statement);
        let statement = bound.as_ref().unwrap_or(statement);
        let context = self.env.statement(&self.transaction, self.env.statement.arguments.clone());
        let planned = self.plan_statement(statement, &context)?;
        let line = |row: planner::ExplainRow| format!("{} {:.2} {}", row.id, row.est_rows, row.access_object);
        let settings =
            variables::all().filter(|(_, own)| own.effect == Effect::Works && concerns_plans(own.name));
        let mut replay = Replay {
            version: self.env.db.server_version().to_owned(),
            sql: statement.to_string(),
            plan: planner::explain(&planned.plan.root).into_iter().map(line).collect(),
            database: self.env.current_db.as_deref().map(str::to_owned),
            variables: settings
                .map(|(id, own)| (own.name.to_owned(), self.env.vars.get(id).to_string()))
                .collect(),
            ..Replay::default()
        };
        let home = self.env.current_db.as_deref().and_then(|name| planned.schema.database(name));
        replay
            .databases
            .extend(home.filter(|home| !home.is_virtual).map(|home| show_create_database(home, true)));
        let named = planned.tables().filter(|table| table.is_base_table() || table.is_view());
        // What a view reads was there before it.
        let tables: BTreeMap<_, _> = named.map(|table| ((table.is_view(), table.id), table)).collect();
        let (options, convert) =
            (ShowCreateOptions::default(), tidewater_statement::convert_context(&context.eval));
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
            self.env.privileges().check_table(name, table.name.lower(), right, verb)?;
            replay.databases.insert(show_create_database(home, true));
            replay.objects.push((
                name.to_owned(),
                match table.is_view() {
                    true => show_create_view(table, options),
                    false => show_create_table_of(name, table, options, &convert),
                },
            ));
            if !self.env.db.stats().table_stats(table.id).pseudo {
                replay.statistics.push(self.dump_stats(name, table)?);
            }
        }
        Ok(replay)
    }

    /// Makes the tables of a file, with the rights of the session, which then has the file's settings and database.
    pub(crate) async fn load_replay(&mut self, json: Vec<u8>) -> Result<OkResult, SqlError> {
        super::load_stats::check_length(json.len())?;
        let replay: Replay = serde_json::from_slice(&json).map_err(|error| not_a_replay(&error))?;
        let checks = self.env.vars.by_name("foreign_key_checks").to_owned();
        // The parents of a table need not be in the query.
        self.env.vars.set_known("foreign_key_checks", "OFF");
        let created = self.create_replayed(&replay).await;
        self.env.vars.set_known("foreign_key_checks", &checks);
        created?;
        for stats in replay.statistics {
            self.load_stats(stats.to_string().into_bytes()).await?;
        }
        for (name, value) in replay.variables.iter().filter(|(name, _)| concerns_plans(name)) {
            let Some(id) = variables::find(name) else { continue };
            let value =
                if value.parse::<f64>().is_ok_and(f64::is_finite) { value.clone() } else { quoted(value) };
            self.run_replayed(&format!("SET SESSION {} = {value}", id.definition().name), |_| true).await?;
        }
        if let Some(database) = &replay.database {
            self.run_replayed(&format!("USE {}", quote_identifier(database, '`')), |_| true).await?;
        }
        Ok(OkResult { warnings: self.env.statement.warnings.count(), info: replay.sql, ..self.env.ok() })
    }

    async fn create_replayed(&mut self, replay: &Replay) -> Result<(), SqlError> {
        for sql in &replay.databases {
            self.run_replayed(sql, |statement| matches!(statement, Statement::CreateDatabase(_))).await?;
        }
        let only_defines = |statement: &Statement| match statement {
            Statement::CreateTable(create) => create.query.is_none(),
            Statement::CreateView(create) => !create.or_replace,
            _ => false,
        };
        for (database, sql) in &replay.objects {
            self.run_replayed(&format!("USE {}", quote_identifier(database, '`')), |_| true).await?;
            self.run_replayed(sql, only_defines).await?;
        }
        Ok(())
    }

    async fn run_replayed(&mut self, sql: &str, is_allowed: fn(&Statement) -> bool) -> Result<(), SqlError> {
        let mut statement =
            parse_one(sql, &Default::default()).map_err(|error| from_parse(&error))?.statement;
        if !is_allowed(&statement) {
            return Err(not_a_replay(&"it has a statement that does more than define"));
        }
        if let Statement::CreateView(create) = &mut statement {
            // A file must not choose whose rights a view has.
            create.definer = None;
        }
        Box::pin(self.dispatch(&statement, &sql.into(), Arguments::default())).await.map(drop)
    }
}

fn concerns_plans(variable: &str) -> bool {
    variable.starts_with("tidb_opt_") || PLAN_VARIABLES.contains(&variable)
}

fn not_a_replay(reason: &dyn std::fmt::Display) -> SqlError {
    sql_error(ErrorCode::UnknownError, format!("The file is none of PLAN REPLAYER DUMP: {reason}"))
}
