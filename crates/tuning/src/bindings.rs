//! Plan bindings: hints for statements whose text cannot be changed.
//!
//! A binding names a statement as clients write it, and the same with hints. Statements are told apart by their text
//! without constants and hints, with all tables qualified. One that a binding is for runs with the hints of that. Those
//! of the session come before the global ones, which are rows of `mysql.bind_info`. A binding whose
//! tables are all written `*.name` holds in any database.

mod capture;
mod evolution;
mod from_history;
mod hints;

pub(crate) use hints::without_hints;

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use tidewater_accounts::{Privileges, Rights};
use tidewater_parser::ast::{
    BindingScope, BindingTarget, CreateBinding, DropBinding, SetBinding, Statement, VariableScope,
};
use tidewater_parser::visit::qualify;
use tidewater_parser::{ParserOptions, compact, normalize_for_binding, parse_one};
use tidewater_statement::error::{tidb_error, unsupported};
use tidewater_statement::internal::{BoundSql, after_commit};
use tidewater_statement::{ResultTable, Services, StatementContext, text};
use tidewater_sysvars::SessionVariables;
use tidewater_types::{ErrorCode, SqlError, SqlMode, Warning};

pub use self::evolution::PlanRunner;
use crate::PlanInput;
use crate::explain::{explained, explained_mut};

/// The bindings of a session, in front of the global ones.
pub struct SessionBindings {
    own: Bindings,
    global: Arc<GlobalBindings>,
}

/// A node's copy of `mysql.bind_info`.
#[derive(Default)]
pub struct GlobalBindings {
    current: ArcSwap<Bindings>,
    evolution: evolution::Evolution,
}

/// A binding that has been validated and can be stored.
pub struct NewBinding {
    bound: Identity,
    /// Of the plan that it was made from.
    plan_digest: Option<String>,
}

/// Bindings by the digest of the statements that they are for.
type Bindings = BTreeMap<String, Arc<Binding>>;

/// One binding.
struct Binding {
    /// As `SHOW BINDINGS` lists it, from `Original_sql` to `Plan_digest`.
    row: [String; 11],
    enabled: bool,
    /// The statement with hints.
    bound: Statement,
}

/// Columns of [`Binding::row`].
const BIND_SQL: usize = 1;
const STATUS: usize = 3;
const DIGEST: usize = 9;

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

impl Identity {
    fn new(database: Option<&str>, sql_mode: SqlMode, statement: &Statement) -> Self {
        let mut statement = statement.clone();
        qualify(&mut statement, database.unwrap_or_default());
        let mut bare = statement.clone();
        hints::take_hints(&mut bare);
        let normalized = normalize_for_binding(&bare.to_string(), sql_mode);
        Self { statement, text: normalized.text, digest: normalized.digest }
    }

    fn of(input: &PlanInput<'_>, statement: &Statement) -> Self {
        Self::new(input.session.current_db().map(|name| &**name), input.eval.sql_mode, statement)
    }
}

impl NewBinding {
    /// Validates CREATE BINDING.
    pub fn new(input: &PlanInput<'_>, create: &CreateBinding) -> Result<Self, SqlError> {
        input.session.names().require_admin("SUPER")?;
        let bound = Identity::of(input, &create.bound);
        let original = Identity::of(input, create.original.as_ref().unwrap_or(&create.bound));
        let schema = input.session.stored_schema();
        let is_temporary = |database: &str, table: &str| {
            input.session.has_temporary_table(database, table)
                || schema.table(database, table).is_some_and(|table| table.id.is_temporary())
        };
        if [&original, &bound].iter().any(|named| hints::any_table(&named.statement, &is_temporary)) {
            return Err(tidb_error(8006, "`create binding` is unsupported on temporary tables."));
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
            input.plan_checked(&bound.statement)?;
        } else if names(false) {
            return Err(unsupported("a binding that mixes wildcard and specific database names"));
        }
        Ok(Self { bound, plan_digest: None })
    }

    fn row(&self, cx: &StatementContext, database: Option<&str>, source: &str) -> [String; 11] {
        let Self { bound, plan_digest } = self;
        let now = cx.vars.hot.time_zone.local_time(cx.services.clock.now_micros()).format(3);
        [
            bound.text.clone(),
            compact(&bound.statement.to_string(), false),
            database.unwrap_or_default().to_owned(),
            "enabled".to_owned(),
            now.clone(),
            now,
            cx.vars.hot.client_charset.name().to_owned(),
            cx.vars.by_name("collation_connection").to_owned(),
            source.to_owned(),
            bound.digest.clone(),
            plan_digest.clone().unwrap_or_default(),
        ]
    }
}

impl SessionBindings {
    pub(crate) fn new(global: Arc<GlobalBindings>) -> Self {
        Self { own: Bindings::new(), global }
    }

    /// The statement with the hints of its binding, if there is one.
    pub fn apply(
        &self,
        vars: &SessionVariables,
        database: Option<&str>,
        statement: &Statement,
    ) -> Option<Statement> {
        let global = self.global.current.load();
        if self.own.is_empty() && global.is_empty() {
            return None;
        }
        let inner = explained(statement).unwrap_or(statement);
        if !inner.is_plannable() || vars.by_name("tidb_use_plan_baselines") != "ON" {
            return None;
        }
        let of = |statement: &Statement| {
            let digest = Identity::new(database, vars.hot.sql_mode, statement).digest;
            self.own.get(&digest).or_else(|| global.get(&digest))
        };
        let of_any_database = || {
            let is_on = vars.by_name("tidb_opt_enable_fuzzy_binding") == "ON";
            of(&hints::in_database(is_on.then_some(inner)?, ANY_DATABASE))
        };
        let binding = of(inner).or_else(of_any_database).filter(|binding| binding.enabled)?;
        if vars.by_name("tidb_evolve_plan_baselines") == "ON" && !self.own.contains_key(&binding.row[DIGEST])
        {
            self.global.evolution.used.lock().insert(binding.row[DIGEST].clone());
        }
        let hints = hints::take_hints(&mut binding.bound.clone());
        let mut bound = statement.clone();
        match explained_mut(&mut bound) {
            Some(inner) => hints::give_hints(inner, hints),
            None => hints::give_hints(&mut bound, hints),
        }
        Some(bound)
    }

    /// Stores a binding, replacing any other for the same statement and scope.
    pub async fn create(
        &mut self,
        cx: &StatementContext,
        scope: BindingScope,
        new: NewBinding,
    ) -> Result<(), SqlError> {
        let source = if new.plan_digest.is_some() { "history" } else { "manual" };
        let (row, bound) = (new.row(cx, cx.current_db.as_deref(), source), new.bound);
        match scope {
            BindingScope::Session => {
                self.own
                    .insert(bound.digest, Arc::new(Binding { row, enabled: true, bound: bound.statement }));
                Ok(())
            }
            BindingScope::Global => {
                self.global.change(&cx.services, "REPLACE INTO mysql.bind_info VALUES", &row).await
            }
        }
    }

    /// DROP BINDING.
    pub async fn remove(&mut self, cx: &StatementContext, drop: &DropBinding) -> Result<(), SqlError> {
        cx.require_admin("SUPER")?;
        let digests = digests_of(cx, &drop.target);
        match drop.scope {
            BindingScope::Session => self.own.retain(|digest, _| !digests.contains(digest)),
            BindingScope::Global => {
                self.global
                    .change(&cx.services, "DELETE FROM mysql.bind_info WHERE sql_digest IN", &digests)
                    .await?;
            }
        }
        Ok(())
    }

    /// SET BINDING, which is about global ones.
    pub async fn set_status(&self, cx: &StatementContext, set: &SetBinding) -> Result<(), SqlError> {
        cx.require_admin("SUPER")?;
        let digests = digests_of(cx, &set.target);
        if !digests.iter().any(|digest| self.global.current.load().contains_key(digest)) {
            let message = "There are no bindings can be set the status. Please check the SQL text";
            cx.warnings.push(Warning::new(ErrorCode::UnknownError, message.to_owned()));
            return Ok(());
        }
        let status = if set.enabled { "enabled" } else { "disabled" };
        let update = format!(
            "UPDATE mysql.bind_info SET status = '{status}', update_time = CURRENT_TIMESTAMP(3) WHERE sql_digest IN"
        );
        self.global.change(&cx.services, &update, &digests).await
    }

    /// SHOW \[GLOBAL | SESSION] BINDINGS.
    pub fn show(&self, privileges: &Privileges, scope: Option<VariableScope>) -> ResultTable {
        let global = self.global.current.load_full();
        let bindings = if scope == Some(VariableScope::Global) { &*global } else { &self.own };
        // Global bindings contain the statements of other users, with their literal values.
        let is_visible = scope != Some(VariableScope::Global)
            || privileges.has_global(Rights::SUPER)
            || privileges.has_table("mysql", "bind_info", Rights::SELECT);
        let rows = bindings.values().filter(|_| is_visible);
        ResultTable::of_text(
            &COLUMNS,
            rows.map(|binding| binding.row.iter().map(|value| text(value.as_str())).collect()).collect(),
        )
    }
}

impl GlobalBindings {
    /// Reads the global bindings again.
    pub async fn reload(&self, services: &Services) -> Result<(), SqlError> {
        let query = format!("SELECT {} FROM mysql.bind_info", COLUMNS.join(", "));
        let rows = services.system_sql()?.query(&query).await?;
        let mut bindings = Bindings::new();
        for row in rows {
            let Ok(row) = <[String; 11]>::try_from(row) else { continue };
            let parsed =
                parse_one(&row[BIND_SQL], &ParserOptions::default()).map_err(|error| error.to_sql_error());
            match parsed {
                Ok(parsed) => {
                    let enabled = row[STATUS] == "enabled";
                    let binding = Binding { enabled, bound: parsed.statement, row };
                    bindings.insert(binding.row[DIGEST].clone(), Arc::new(binding));
                }
                Err(error) => tracing::warn!(%error, statement = row[BIND_SQL], "failed to load a binding"),
            }
        }
        self.current.store(Arc::new(bindings));
        Ok(())
    }

    async fn change(&self, services: &Services, start: &str, values: &[String]) -> Result<(), SqlError> {
        self.publish(services, vec![with_values(start, values)]).await
    }

    /// Changes the global bindings, and makes all nodes read them again.
    async fn publish(&self, services: &Services, statements: Vec<BoundSql>) -> Result<(), SqlError> {
        // They are loaded with the accounts.
        services.change_and_notify(statements, |notices| notices.accounts += 1).await?;
        self.reload(services).await.map_err(after_commit)
    }
}

/// Completes a statement that ends in a list of values.
fn with_values(start: &str, values: &[String]) -> BoundSql {
    let sql = format!("{start} ({})", vec!["?"; values.len()].join(", "));
    (sql, values.iter().cloned().map(Some).collect())
}

fn digests_of(cx: &StatementContext, target: &BindingTarget) -> Vec<String> {
    match target {
        BindingTarget::Statement { original, .. } => {
            vec![Identity::new(cx.current_db.as_deref(), cx.vars.hot.sql_mode, original).digest]
        }
        BindingTarget::Digests(digests) => digests.clone(),
    }
}
