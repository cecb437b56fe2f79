//! Decides whether a logged statement applies here, and in which form.

use tidewater_binlog_client::QueryEvent;
use tidewater_parser::ast::{AlterAction, Ident, ObjectName, ProgramKind, ProgramOption, Statement};
use tidewater_parser::{ParserOptions, StatementIter};
use tidewater_statement::error::tidb_error;
use tidewater_types::SqlError;

use super::not_row_based;
use crate::failure::fatal;
use crate::filter::{Filter, is_system_database};
use crate::run::Context;

const PARSE_ERROR: u16 = 1064;

/// A statement as it runs on the replica.
pub(super) struct Local {
    pub(super) statement: Statement,
    pub(super) sql: Vec<u8>,
}

/// Applies the filter to the names in a statement.
struct Names<'a> {
    filter: &'a Filter,
    default_database: &'a str,
    has_changed: bool,
}

/// Returns `None` if the statement is filtered out or changes nothing that is replicated.
pub(super) fn localize(
    cx: &Context,
    query: &QueryEvent,
    sql: &[u8],
    options: &ParserOptions,
) -> Result<Option<Local>, SqlError> {
    let starts_with =
        |word: &str| sql.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()));
    if ["FLUSH ", "ANALYZE ", "OPTIMIZE ", "ALTER INSTANCE "].into_iter().any(starts_with) {
        return Ok(None);
    }
    // MySQL marks the CREATE TABLE of CREATE TABLE .. SELECT in this way.
    let sql = sql.strip_suffix(b" START TRANSACTION").filter(|_| starts_with("CREATE TABLE")).unwrap_or(sql);
    let Some(mut local) = parse(sql, options)? else { return Ok(None) };
    let mut names =
        Names { filter: &cx.channel.config.filter, default_database: &query.database, has_changed: false };
    if !names.include(&mut local.statement)? {
        return Ok(None);
    }
    match &local.statement {
        Statement::CreateProgram(_) | Statement::AlterProgram(_) if names.has_changed => {
            return Err(fatal("REPLICATE_REWRITE_DB cannot change the qualified name of a stored program"));
        }
        Statement::CreateProgram(event) if event.kind == ProgramKind::Event && !is_disabled(&local) => {
            return disable_event(&local.sql, options).map(Some);
        }
        Statement::AlterProgram(event) if event.options.contains(&ProgramOption::Enabled(true)) => {
            return disable_event(&local.sql, options).map(Some);
        }
        statement if names.has_changed => local.sql = statement.to_string().into_bytes(),
        _ => {}
    }
    Ok(Some(local))
}

fn parse(sql: &[u8], options: &ParserOptions) -> Result<Option<Local>, SqlError> {
    // The parser's message quotes the text, which may contain a password.
    let parsed = StatementIter::from_bytes(sql).next_statement(options).transpose();
    let parsed = parsed.map_err(|_| tidb_error(PARSE_ERROR, "the syntax is not supported"))?;
    Ok(parsed.map(|parsed| Local { statement: parsed.statement, sql: sql.to_vec() }))
}

impl Names<'_> {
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
                create.like.iter_mut().for_each(|model| _ = self.table(model));
                self.table(&mut create.name)
            }
            S::AlterTable(alter) => {
                let others = alter.actions.iter_mut().filter_map(|action| match action {
                    AlterAction::RenameTable(table) | AlterAction::ExchangePartition { table, .. } => {
                        Some(table)
                    }
                    _ => None,
                });
                self.all_or_none(others.chain([&mut alter.table]).collect())?
            }
            S::RenameTable(rename) => {
                self.all_or_none(rename.renames.iter_mut().flat_map(|(from, to)| [from, to]).collect())?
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
                None => self.database(program.name.schema.as_mut()),
            },
            S::DropProgram(drop) => {
                // The statement does not name the trigger's table, which may be filtered out.
                if drop.kind == ProgramKind::Trigger && *self.filter != Filter::default() {
                    (drop.if_exists, self.has_changed) = (true, true);
                }
                self.database(drop.name.schema.as_mut())
            }
            statement if is_on_accounts(statement) => self.filter.includes_table("mysql", "user"),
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

    fn database(&mut self, name: Option<&mut Ident>) -> bool {
        let database = self.resolve(name);
        self.filter.includes_database(&database) && is_replicable(&database)
    }

    fn table(&mut self, table: &mut ObjectName) -> bool {
        let database = self.resolve(table.schema.as_mut());
        self.filter.includes_table(&database, &table.name) && is_replicable(&database)
    }

    fn retain(&mut self, tables: &mut Vec<ObjectName>) -> bool {
        let count = tables.len();
        tables.retain_mut(|table| self.table(table));
        self.has_changed |= tables.len() != count;
        !tables.is_empty()
    }

    fn all_or_none(&mut self, tables: Vec<&mut ObjectName>) -> Result<bool, SqlError> {
        let included: Vec<bool> = tables.into_iter().map(|table| self.table(table)).collect();
        match (included.contains(&true), included.contains(&false)) {
            (true, true) => Err(fatal("the statement names both replicated and filtered tables")),
            (is_included, _) => Ok(is_included),
        }
    }
}

fn is_replicable(database: &str) -> bool {
    if is_system_database(database) {
        tracing::warn!(database, "a schema change in a system database is not replicated");
    }
    !is_system_database(database)
}

pub(super) fn is_on_accounts(statement: &Statement) -> bool {
    use Statement as S;
    matches!(
        statement,
        S::CreateUser(_) | S::AlterUser(_) | S::DropUser(_) | S::RenameUser(_) | S::SetPassword(_)
    ) || matches!(statement, S::CreateRole(_) | S::SetDefaultRole(_))
        || matches!(statement, S::Grant(_) | S::GrantRole(_) | S::Revoke(_) | S::RevokeRole(_))
}

/// The source runs the event and logs its changes, so it must never run here. The syntax tree has no positions: each
/// place where the status could stand is tried, and the parser confirms the right one.
fn disable_event(sql: &[u8], options: &ParserOptions) -> Result<Local, SqlError> {
    let upper = sql.to_ascii_uppercase();
    let attempt = |start: usize| {
        let end = match &upper[start..] {
            rest if rest.starts_with(b"ENABLE") => start + "ENABLE".len(),
            rest if rest.starts_with(b"COMMENT") || rest.starts_with(b"DO") => start,
            _ => return None,
        };
        parse(&[&sql[..start], b" DISABLE ", &sql[end..]].concat(), options).ok()?.filter(is_disabled)
    };
    (0..sql.len()).find_map(attempt).ok_or_else(|| fatal("the event cannot be disabled"))
}

fn is_disabled(local: &Local) -> bool {
    matches!(&local.statement, Statement::CreateProgram(event) | Statement::AlterProgram(event)
        if event.options.contains(&ProgramOption::Enabled(false)))
}
