//! Plan bindings: hints for statements whose text cannot be changed.
//!
//! A binding names a statement as clients write it, and the same with hints. Statements are told apart by their text
//! without constants and hints, with all tables qualified. One that a binding is for runs with the hints of that. Those
//! of the session come before the global ones, which are rows of `mysql.bind_info`. A binding whose
//! tables are all written `*.name` holds in any database.

mod from_history;
mod hints;

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_parser::ast::{
    BindingScope, BindingTarget, CreateBinding, DropBinding, SetBinding, Statement, VariableScope,
};
use tidewater_parser::visit::qualify;
use tidewater_parser::{ParserOptions, compact, normalize_for_binding, parse_one};
use tidewater_types::SqlError;

use crate::database::Database;
use crate::dispatch::from_parse;
use crate::error::{tidb_error, unsupported};
use crate::infoschema::text;
use crate::privileges::{Rights, read_rows};
use crate::result::OkResult;
use crate::session::Session;
use crate::show::Table;
use crate::statements::quoted;
use crate::temporary::unsupported_on_temporary;

/// Bindings by the digest of the statements that they are for.
pub(crate) type Bindings = BTreeMap<String, Arc<Binding>>;

/// One binding.
pub(crate) struct Binding {
    /// As `SHOW BINDINGS` lists it, from `Original_sql` to `Plan_digest`.
    row: [String; 11],
    enabled: bool,
    /// The statement with hints.
    bound: Statement,
}

/// Columns of [`Binding::row`].
const STATUS: usize = 3;

/// In a binding, the name of any database.
const ANY_DATABASE: &str = "*";

const COLUMNS: [&str; 11] = [
    "Original_sql",
    "Bind_sql",
    "Default_db",
    "Status",
    "Create_time",
    "Update_time",
    "Charset",
    "Collation",
    "Source",
    "Sql_digest",
    "Plan_digest",
];

/// What a statement goes by.
struct Identity {
    /// The statement with qualified tables.
    statement: Statement,
    text: String,
    digest: String,
}

impl Session {
    fn identify(&self, statement: &Statement) -> Identity {
        let mut statement = statement.clone();
        let home = self.env.current_db.as_deref().unwrap_or_default();
        qualify(&mut statement, home);
        let mut bare = statement.clone();
        hints::take_hints(&mut bare);
        let normalized = normalize_for_binding(&bare.to_string(), self.env.vars.hot.sql_mode);
        Identity { statement, text: normalized.text, digest: normalized.digest }
    }

    /// The statement with the hints of its binding, if there is one.
    pub(crate) fn bound_statement(&mut self, statement: &Statement) -> Option<Statement> {
        let global = self.env.db.bindings();
        if self.bindings.is_empty() && global.is_empty() {
            return None;
        }
        let inner = match statement {
            Statement::Explain(explain) => {
                let tidewater_parser::ast::ExplainTarget::Statement(inner) = &explain.target else {
                    return None;
                };
                inner
            }
            statement if statement.is_plannable() => statement,
            _ => return None,
        };
        if self.env.vars.by_name("tidb_use_plan_baselines") != "ON" {
            return None;
        }
        let of = |statement: &Statement| {
            let digest = self.identify(statement).digest;
            self.bindings.get(&digest).or_else(|| global.get(&digest))
        };
        let of_any_database = || {
            let is_on = self.env.vars.by_name("tidb_opt_enable_fuzzy_binding") == "ON";
            of(&hints::in_database(is_on.then_some(inner)?, ANY_DATABASE))
        };
        let binding = of(inner).or_else(of_any_database)?;
        if !binding.enabled {
            return None;
        }
        let hints = hints::take_hints(&mut binding.bound.clone());
        let mut bound = inner.clone();
        hints::give_hints(&mut bound, hints);
        if let Statement::Explain(explain) = statement {
            let mut explain = explain.clone();
            explain.target = tidewater_parser::ast::ExplainTarget::Statement(Box::new(bound));
            return Some(Statement::Explain(explain));
        }
        self.plan_from_binding = true;
        Some(bound)
    }

    pub(crate) async fn create_binding(&mut self, create: &CreateBinding) -> Result<OkResult, SqlError> {
        self.env.privileges().check_global(Rights::SUPER, "SUPER")?;
        let bound = self.identify(&create.bound);
        let original = match &create.original {
            Some(original) => self.identify(original),
            None => self.identify(&create.bound),
        };
        let schema = self.transaction.newest_schema(&self.env);
        for statement in [&original.statement, &bound.statement] {
            let is_temporary = |database: &str, table: &str| {
                schema.table(database, table).is_some_and(|table| table.id.is_temporary())
            };
            if hints::any_table(statement, &is_temporary) {
                return Err(unsupported_on_temporary("create binding"));
            }
        }
        if original.digest != bound.digest {
            return Err(tidb_error(
                1105,
                format!(
                    "hinted sql and original sql don't match when hinted sql erase the hint info, after erase hint info, \
                     originalSQL:{}, hintedSQL:{}",
                    original.text, bound.text
                ),
            ));
        }
        let names = |is_any: bool| {
            hints::any_table(&bound.statement, &|database, _| (database == ANY_DATABASE) == is_any)
        };
        if !names(true) {
            // Tables and indexes have to be there.
            let context = self.env.statement(&self.transaction, Vec::new());
            self.plan_statement(&bound.statement, &context)?;
        } else if names(false) {
            return Err(unsupported("a binding with tables of any database beside those of one"));
        }
        self.store_binding(create.scope, bound, None).await?;
        Ok(self.env.ok())
    }

    /// `plan_digest` is that of the plan that it was made from.
    async fn store_binding(
        &mut self,
        scope: BindingScope,
        bound: Identity,
        plan_digest: Option<&str>,
    ) -> Result<(), SqlError> {
        let micros = self.env.db.options.clock.now_micros();
        let now = self.env.vars.hot.time_zone.local_time(micros).format(3);
        let row = [
            bound.text,
            compact(&bound.statement.to_string(), false),
            self.env.current_db.as_deref().unwrap_or_default().to_owned(),
            "enabled".to_owned(),
            now.clone(),
            now,
            self.env.vars.hot.client_charset.name().to_owned(),
            self.env.vars.by_name("collation_connection").to_owned(),
            if plan_digest.is_some() { "history" } else { "manual" }.to_owned(),
            bound.digest.clone(),
            plan_digest.unwrap_or_default().to_owned(),
        ];
        match scope {
            BindingScope::Session => {
                let binding = Binding { row, enabled: true, bound: bound.statement };
                self.bindings.insert(bound.digest, Arc::new(binding));
            }
            BindingScope::Global => {
                let values: Vec<String> = row.iter().map(|value| quoted(value)).collect();
                let statement = format!("REPLACE INTO mysql.bind_info VALUES ({})", values.join(", "));
                self.change_bindings(&statement).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn drop_binding(&mut self, drop: &DropBinding) -> Result<OkResult, SqlError> {
        self.env.privileges().check_global(Rights::SUPER, "SUPER")?;
        let digests = self.digests_of(&drop.target);
        match drop.scope {
            BindingScope::Session => self.bindings.retain(|digest, _| !digests.contains(digest)),
            BindingScope::Global => {
                let named: Vec<String> = digests.iter().map(|digest| quoted(digest)).collect();
                let statement =
                    format!("DELETE FROM mysql.bind_info WHERE sql_digest IN ({})", named.join(", "));
                self.change_bindings(&statement).await?;
            }
        }
        Ok(self.env.ok())
    }

    /// SET BINDING, which is about global ones.
    pub(crate) async fn set_binding(&mut self, set: &SetBinding) -> Result<OkResult, SqlError> {
        self.env.privileges().check_global(Rights::SUPER, "SUPER")?;
        let digests = self.digests_of(&set.target);
        let known = self.env.db.bindings();
        if !digests.iter().any(|digest| known.contains_key(digest)) {
            let message = "There are no bindings can be set the status. Please check the SQL text";
            self.env.statement.warnings.push(tidewater_types::Warning {
                level: tidewater_types::WarningLevel::Warning,
                code: 1105,
                message: message.to_owned(),
            });
            return Ok(self.env.ok());
        }
        let named: Vec<String> = digests.iter().map(|digest| quoted(digest)).collect();
        let status = if set.enabled { "enabled" } else { "disabled" };
        let statement = format!(
            "UPDATE mysql.bind_info SET status = '{status}', update_time = CURRENT_TIMESTAMP(3) WHERE sql_digest IN ({})",
            named.join(", ")
        );
        self.change_bindings(&statement).await?;
        Ok(self.env.ok())
    }

    fn digests_of(&self, target: &BindingTarget) -> Vec<String> {
        match target {
            BindingTarget::Statement { original, .. } => vec![self.identify(original).digest],
            BindingTarget::Digests(digests) => digests.clone(),
        }
    }

    async fn change_bindings(&mut self, statement: &str) -> Result<(), SqlError> {
        let mut session = self.env.db.internal_session()?;
        session.query(statement).await?;
        session.close().await;
        let db = Arc::clone(&self.env.db);
        // They are loaded with the accounts.
        db.notify(|notices| notices.accounts += 1).await?;
        db.reload_bindings().await
    }

    /// SHOW \[GLOBAL | SESSION] BINDINGS.
    pub(crate) fn show_bindings(&self, scope: Option<VariableScope>) -> Table {
        let global = self.env.db.bindings();
        let bindings = if scope == Some(VariableScope::Global) { &*global } else { &self.bindings };
        let privileges = self.env.privileges();
        // Global bindings contain the statements of other users, with their literal values.
        let is_visible = scope != Some(VariableScope::Global)
            || privileges.has_global(Rights::SUPER)
            || privileges.has_table("mysql", "bind_info", Rights::SELECT);
        let rows = bindings.values().filter(|_| is_visible);
        Table::of_text(
            &COLUMNS,
            rows.map(|binding| binding.row.iter().map(|value| text(value.as_str())).collect()).collect(),
        )
    }
}

impl Database {
    /// Reads the global bindings again.
    pub(crate) async fn reload_bindings(self: &Arc<Self>) -> Result<(), SqlError> {
        let mut session = self.internal_session()?;
        let columns = COLUMNS.join(", ");
        let rows = read_rows(&mut session, &format!("SELECT {columns} FROM mysql.bind_info")).await?;
        session.close().await;
        let mut bindings = Bindings::new();
        for row in rows {
            let Ok(row) = <[String; 11]>::try_from(row) else { continue };
            let parsed = parse_one(&row[1], &ParserOptions::default()).map_err(|error| from_parse(&error));
            match parsed {
                Ok(parsed) => {
                    let enabled = row[STATUS] == "enabled";
                    let binding = Binding { enabled, bound: parsed.statement, row };
                    bindings.insert(binding.row[9].clone(), Arc::new(binding));
                }
                Err(error) => tracing::warn!(%error, statement = row[1], "a binding cannot be read"),
            }
        }
        self.set_bindings(bindings);
        Ok(())
    }
}
