//! Decides whether a logged schema change applies here, and in which form. Nothing here depends on the local schema.

use tidewater_binlog_client::QueryEvent;
use tidewater_parser::ast::{
    AlterAction, Ident, ObjectName, OnlineOptions, ProgramKind, ProgramOption, Statement,
};
use tidewater_types::SqlError;

use super::local::Local;
use super::not_row_based;
use super::tokens::Tokens;
use crate::failure::fatal;
use crate::filter::Filter;

/// Applies the filter to the names in a statement.
pub(super) struct Names<'a> {
    filter: &'a Filter,
    default_database: &'a str,
    has_changed: bool,
}

/// Returns false if the statement is filtered out or changes nothing that is replicated.
pub(super) fn localize(filter: &Filter, query: &QueryEvent, local: &mut Local) -> Result<bool, SqlError> {
    let mut names = Names::new(filter, query);
    if !names.include(&mut local.statement)? {
        return Ok(false);
    }
    if let Statement::CreateProgram(_) | Statement::AlterProgram(_) = local.statement {
        if names.has_changed {
            return Err(fatal("REPLICATE_REWRITE_DB cannot change the qualified name of a stored program"));
        }
        name_definer(query, local)?;
        disable_event(local)?;
    } else if remove_online_options(&mut local.statement) || names.has_changed {
        local.print();
    }
    local.database = filter.rewrite(&query.database).to_owned();
    Ok(!matches!(&local.statement, Statement::AlterTable(alter) if alter.actions.is_empty()))
}

impl<'a> Names<'a> {
    pub(super) fn new(filter: &'a Filter, query: &'a QueryEvent) -> Self {
        Self { filter, default_database: &query.database, has_changed: false }
    }

    pub(super) fn database(&mut self, name: Option<&mut Ident>) -> bool {
        let database = self.resolve(name);
        self.filter.includes_database(&database) && self.is_replicable(&database)
    }

    pub(super) fn table(&mut self, table: &mut ObjectName) -> bool {
        let database = self.resolve(table.schema.as_mut());
        self.filter.includes_table(&database, &table.name) && self.is_replicable(&database)
    }

    fn include(&mut self, statement: &mut Statement) -> Result<bool, SqlError> {
        use Statement as S;
        Ok(match statement {
            S::Empty | S::Flush(_) | S::Analyze(_) | S::MaintainTable(_) => false,
            S::CreateDatabase(create) => self.database(Some(&mut create.name)),
            S::AlterDatabase(alter) => self.database(alter.name.as_mut()),
            S::DropDatabase(drop) => self.database(Some(&mut drop.name)),
            S::CreateTable(create) if create.temporary && !create.global => false,
            S::DropTable(drop) if drop.temporary && !drop.global => false,
            S::CreateTable(create) if create.query.is_some() => return Err(not_row_based()),
            S::CreateTable(create) => {
                let is_included = self.table(&mut create.name);
                if is_included && create.like.as_mut().is_some_and(|model| !self.table(model)) {
                    return Err(fatal(
                        "the statement copies the definition of a table that is not replicated",
                    ));
                }
                is_included
            }
            S::AlterTable(alter) => {
                let others = alter.actions.iter_mut().filter_map(|action| match action {
                    AlterAction::RenameTable(table) | AlterAction::ExchangePartition { table, .. } => {
                        Some(table)
                    }
                    _ => None,
                });
                all_or_none(others.chain([&mut alter.table]).map(|table| self.table(table)).collect())?
            }
            S::RenameTable(rename) => {
                for (mut from, mut to) in std::mem::take(&mut rename.renames) {
                    match all_or_none(vec![self.table(&mut from), self.table(&mut to)])? {
                        true => rename.renames.push((from, to)),
                        false => self.has_changed = true,
                    }
                }
                !rename.renames.is_empty()
            }
            S::TruncateTable(table) => self.table(table),
            S::CreateIndex(create) => self.table(&mut create.table),
            S::DropIndex(drop) => self.table(&mut drop.table),
            S::CreateView(view) => self.table(&mut view.name),
            S::CreateSequence(sequence) | S::AlterSequence(sequence) => self.table(&mut sequence.name),
            S::DropTable(drop) => self.retain(&mut drop.tables),
            S::DropView(drop) => self.retain(&mut drop.views),
            S::DropSequence(drop) => self.retain(&mut drop.names),
            S::CreateProgram(program) | S::AlterProgram(program) => match &mut program.firing {
                Some(firing) => {
                    firing.table.schema = firing.table.schema.take().or_else(|| program.name.schema.clone());
                    self.table(&mut firing.table)
                }
                None => {
                    let new_names = program.options.iter_mut().filter_map(|option| match option {
                        ProgramOption::RenameTo(name) => Some(name),
                        _ => None,
                    });
                    let names = new_names.chain([&mut program.name]);
                    all_or_none(names.map(|name| self.database(name.schema.as_mut())).collect())?
                }
            },
            S::DropProgram(drop) => {
                // The statement may mean the trigger of a table that is filtered out, or a loadable function.
                (drop.if_exists, self.has_changed) = (true, true);
                self.database(drop.name.schema.as_mut())
            }
            _ => return Err(not_row_based()),
        })
    }

    /// Returns the local name of a database, and puts it into the statement.
    fn resolve(&mut self, name: Option<&mut Ident>) -> String {
        let Some(name) = name else { return self.filter.rewrite(self.default_database).to_owned() };
        let local = self.filter.rewrite(name.as_str()).to_owned();
        self.has_changed |= local != name.0;
        name.0.clone_from(&local);
        local
    }

    fn retain(&mut self, tables: &mut Vec<ObjectName>) -> bool {
        let count = tables.len();
        tables.retain_mut(|table| self.table(table));
        self.has_changed |= tables.len() != count;
        !tables.is_empty()
    }

    fn is_replicable(&self, database: &str) -> bool {
        let is_system = self.filter.is_system_database(database);
        if is_system {
            tracing::warn!(database, "a change in a system database is not replicated");
        }
        !is_system
    }
}

fn all_or_none(included: Vec<bool>) -> Result<bool, SqlError> {
    match (included.contains(&true), included.contains(&false)) {
        (true, true) => Err(fatal("the statement names both replicated and filtered objects")),
        (is_included, _) => Ok(is_included),
    }
}

/// ALGORITHM and LOCK state what the change may cost in the source's engine. Returns whether there were any.
fn remove_online_options(statement: &mut Statement) -> bool {
    let remove = |online: &mut OnlineOptions| online.algorithm.take().or(online.lock.take()).is_some();
    match statement {
        Statement::CreateIndex(create) => remove(&mut create.online),
        Statement::DropIndex(drop) => remove(&mut drop.online),
        Statement::AlterTable(alter) => {
            let count = alter.actions.len();
            alter.actions.retain(|action| !matches!(action, AlterAction::Online(_)));
            alter.actions.len() != count
        }
        _ => false,
    }
}

/// ALTER EVENT makes its invoker the definer, and is the only such statement that the source logs without the name.
fn name_definer(query: &QueryEvent, local: &mut Local) -> Result<(), SqlError> {
    let Statement::AlterProgram(event) = &local.statement else { return Ok(()) };
    let (ProgramKind::Event, None, Some((user, host))) = (event.kind, &event.definer, query.invoker.clone())
    else {
        return Ok(());
    };
    let start = Tokens::new(query, event.text.as_bytes()).seek(&["EVENT"]).map_or(0, |token| token.start);
    let sql = format!("ALTER DEFINER = {}@{} {}", Ident(user), Ident(host), &event.text[start..]);
    *local = Local::parse(sql.as_bytes(), local.sql_mode)?.expect("the text is not empty");
    Ok(())
}

/// The source runs the event and logs its changes, so it must never run here. The syntax tree has no positions: each
/// place where the status could stand is tried, and the parser confirms the right one.
fn disable_event(local: &mut Local) -> Result<(), SqlError> {
    let would_run = match &local.statement {
        Statement::CreateProgram(event) => event.kind == ProgramKind::Event && !is_disabled(local),
        Statement::AlterProgram(event) => event.options.contains(&ProgramOption::Enabled(true)),
        _ => false,
    };
    if !would_run {
        return Ok(());
    }
    let (sql, upper) = (&local.sql, local.sql.to_ascii_uppercase());
    let attempt = |start: usize| {
        let end = match &upper[start..] {
            rest if rest.starts_with(b"ENABLE") => start + "ENABLE".len(),
            rest if rest.starts_with(b"COMMENT") || rest.starts_with(b"DO") => start,
            _ => return None,
        };
        Local::parse(&[&sql[..start], b" DISABLE ", &sql[end..]].concat(), local.sql_mode)
            .ok()?
            .filter(is_disabled)
    };
    *local = (0..sql.len()).find_map(attempt).ok_or_else(|| fatal("the event cannot be disabled"))?;
    Ok(())
}

fn is_disabled(local: &Local) -> bool {
    matches!(&local.statement, Statement::CreateProgram(event) | Statement::AlterProgram(event)
        if event.options.contains(&ProgramOption::Enabled(false)))
}
