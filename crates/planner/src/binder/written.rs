//! The tables that a statement may write or lock, and the rules for choosing its targets among them.

use std::rc::Rc;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_codec::TableId;
use tidewater_expr::ColumnRef;
use tidewater_parser::ast;
use tidewater_plan::{ScanColumn, TableSource};
use tidewater_types::{ErrorCode, SqlError};

use super::errors::{COLUMN_NOT_UPDATABLE, JOIN_VIEW_TWO_TABLES};
use super::from::From;
use super::scope::column_text;
use super::view_check::CheckOption;
use super::{Binder, Env, Scope};
use crate::{AccessedTable, PlanError};

/// A stored table of the FROM clause of a statement that writes or locks.
#[derive(Clone)]
pub(super) struct SourceNote {
    pub(super) table: TableSource,
    pub(super) reference: AccessedTable,
    /// The ids of its columns, by offset.
    pub(super) columns: Vec<Option<u64>>,
    pub(super) handle: Vec<u64>,
    /// The views through which the statement reaches it, outermost last.
    pub(super) views: Vec<Rc<ViewNote>>,
    /// Its position among the tables below the outermost view.
    pub(super) position_in_view: usize,
    pub(super) check: CheckOption,
}

/// A reference to a mergeable view.
pub(super) struct ViewNote {
    pub(super) id: TableId,
    pub(super) reference: AccessedTable,
    pub(super) alias: Arc<str>,
    /// The names of its columns, each with the id of the stored column that it shows.
    pub(super) columns: Vec<(Option<u64>, Arc<str>)>,
    pub(super) is_join: bool,
    /// It has an outer join, or a subquery that reads one of its own tables.
    pub(super) is_read_only: bool,
}

/// A table that a subquery reads.
pub(super) struct SubqueryRead {
    pub(super) table: TableId,
    alias: Arc<str>,
    /// The view by which the statement names it.
    view: Option<TableId>,
}

impl SourceNote {
    /// `computed` are the offsets and ids of the virtual columns.
    pub(super) fn new(
        table: &TableSource,
        reference: AccessedTable,
        scanned: &[(ScanColumn, ColumnRef)],
        computed: &[(usize, u64)],
    ) -> Self {
        let mut columns = vec![None; table.info.columns.len()];
        for (scan, column) in scanned {
            if let ScanColumn::Column(offset) = scan {
                columns[*offset] = Some(column.unique_id);
            }
        }
        for (offset, id) in computed {
            columns[*offset] = Some(*id);
        }
        let handle = crate::logical::place_scan_columns(table)
            .iter()
            .filter_map(|wanted| {
                scanned.iter().find(|(scan, _)| scan == wanted).map(|(_, column)| column.unique_id)
            })
            .collect();
        Self {
            table: table.clone(),
            reference,
            columns,
            handle,
            views: Vec::new(),
            position_in_view: 0,
            check: CheckOption::default(),
        }
    }

    /// The view that the statement names.
    pub(super) fn view(&self) -> Option<&Rc<ViewNote>> {
        self.views.last()
    }

    /// That view, if it joins this table with others.
    pub(super) fn join_view(&self) -> Option<&Rc<ViewNote>> {
        self.view().filter(|_| self.views.iter().any(|view| view.is_join))
    }

    /// The name by which the statement refers to it.
    pub(super) fn alias(&self) -> &str {
        self.view().map_or(&self.table.alias, |view| &view.alias)
    }

    pub(super) fn is_named(&self, name: &ast::ObjectName) -> bool {
        let database = &self.view().map_or(&self.reference, |view| &view.reference).database;
        name.name.eq_ignore_case(self.alias())
            && name.schema.as_ref().is_none_or(|own| own.eq_ignore_case(database))
    }

    pub(super) fn offset_of(&self, id: u64) -> Option<usize> {
        self.columns.iter().position(|own| *own == Some(id))
    }

    /// Rejects DELETE and REPLACE through a view of several tables.
    pub(super) fn check_deletable(&self) -> Result<(), PlanError> {
        let Some(view) = self.join_view() else { return Ok(()) };
        let AccessedTable { database, table, .. } = &view.reference;
        Err(PlanError::Sql(SqlError::with(ErrorCode::ViewDeleteMergeView, &[database, table])))
    }

    /// Rejects assignments to two tables below one view.
    pub(super) fn check_assignable_with(&self, other: &Self) -> Result<(), PlanError> {
        match self.view().zip(other.view()) {
            Some((view, same)) if Rc::ptr_eq(view, same) && self.handle != other.handle => Err(
                PlanError::Sql(JOIN_VIEW_TWO_TABLES.with(&[&view.reference.database, &view.reference.table])),
            ),
            _ => Ok(()),
        }
    }
}

impl Binder<'_> {
    pub(super) fn bind_written_from(
        &mut self,
        tables: &[ast::TableRef],
        hints: &[ast::Hint],
    ) -> Result<(Env<'static>, Vec<SourceNote>), PlanError> {
        self.writing = true;
        self.subquery_reads.get_or_insert_default();
        let before = self.sources.len();
        let from = self.bind_hinted_from(tables, hints);
        self.writing = false;
        let From { mut plan, scope } = from?;
        self.follow_join_hints(hints, &scope, &mut plan);
        let notes = self.sources.split_off(before);
        Ok((Env { scope: Rc::new(scope), plan, ..Env::empty("where clause") }, notes))
    }

    pub(super) fn bind_written_table(
        &mut self,
        name: &ast::ObjectName,
    ) -> Result<(Env<'static>, Vec<SourceNote>), PlanError> {
        self.bind_written_from(&[ast::TableRef::Table(Box::new(ast::TableFactor::new(name.clone())))], &[])
    }

    /// Returns the tables from which a DELETE removes rows.
    pub(super) fn deleted_tables<'n>(
        &mut self,
        delete: &ast::Delete,
        scope: &Scope,
        notes: &'n [SourceNote],
    ) -> Result<Vec<&'n SourceNote>, PlanError> {
        let mut wanted: Vec<&SourceNote> = Vec::new();
        if delete.targets.is_empty() {
            let table = scope.columns.first().map_or("", |column| &column.table);
            wanted.push(notes.first().ok_or_else(|| not_updatable(table, "DELETE"))?);
        }
        for name in &delete.targets {
            match notes.iter().find(|note| note.is_named(name)) {
                Some(note) if wanted.iter().any(|other| other.handle == note.handle) => {
                    self.reject(PlanError::NotUniqueTable(name.name.0.clone()))?
                }
                Some(note) => {
                    // An alias belongs to no database.
                    if name.schema.is_some()
                        && note.views.is_empty()
                        && !note.table.info.name.matches(&name.name)
                    {
                        self.reject(PlanError::UnknownTableIn {
                            table: name.name.0.clone(),
                            place: "MULTI DELETE",
                        })?;
                    }
                    wanted.push(note);
                }
                None if scope.of_table(name).is_empty() => {
                    return Err(PlanError::UnknownTableIn {
                        table: name.name.0.clone(),
                        place: "MULTI DELETE",
                    });
                }
                None => return Err(not_updatable(&name.name, "DELETE")),
            }
        }
        Ok(wanted)
    }

    /// Rejects a target below a read-only view, or one that a subquery of the statement reads.
    pub(super) fn check_target(
        &mut self,
        table: &TableSource,
        views: &[Rc<ViewNote>],
        statement: &'static str,
    ) -> Result<(), PlanError> {
        let (view, alias) = views.last().map_or((None, &table.alias), |view| (Some(view.id), &view.alias));
        if views.iter().any(|view| view.is_read_only) {
            self.reject(not_updatable(alias, statement))?;
        }
        // MySQL lets an INSERT read its table under another name.
        let conflicts = |read: &&SubqueryRead| {
            read.table == table.info.id && (statement != "INSERT" || read.alias == table.alias)
        };
        let Some(read) = self.subquery_reads.iter().flatten().find(conflicts) else { return Ok(()) };
        let culprit = read.view.or(view).filter(|_| read.view != view);
        self.reject(match culprit.and_then(|view| self.cx.info_schema.table_by_id(view)) {
            Some(view) => {
                PlanError::Sql(SqlError::with(ErrorCode::ViewPreventUpdate, &[&view.name, &statement, alias]))
            }
            None => PlanError::UpdateTableUsed(alias.to_string()),
        })
    }

    pub(super) fn note_subquery_read(&mut self, table: &TableInfo, alias: &Arc<str>) {
        if let (Some(reads), false) = (&mut self.subquery_reads, self.writing) {
            reads.push(SubqueryRead {
                table: table.id,
                alias: Arc::clone(alias),
                view: self.views.first().copied(),
            });
        }
    }

    pub(super) fn subquery_read_count(&self) -> usize {
        self.subquery_reads.as_ref().map_or(0, Vec::len)
    }
}

/// Resolves an assigned name to a table and the offset of its column.
pub(super) fn assigned_column<'n>(
    name: &ast::ColumnName,
    scope: &Scope,
    notes: &'n [SourceNote],
    statement: &'static str,
) -> Result<(&'n SourceNote, usize), PlanError> {
    let clause = "field list";
    let found = scope
        .resolve(name, clause)?
        .ok_or_else(|| PlanError::UnknownColumn { column: column_text(name), clause })?;
    if found.origin.is_none()
        && notes.iter().any(|note| note.view().is_some_and(|view| view.alias == found.table))
    {
        return Err(PlanError::Sql(COLUMN_NOT_UPDATABLE.with(&[&found.name])));
    }
    let stored = notes.iter().find_map(|note| Some((note, note.offset_of(found.origin?.id)?)));
    stored.ok_or_else(|| not_updatable(&found.table, statement))
}

pub(super) fn not_updatable(table: &str, statement: &'static str) -> PlanError {
    match statement {
        "INSERT" => PlanError::NotInsertable { table: table.to_owned() },
        _ => PlanError::NotUpdatable { table: table.to_owned(), statement, statement_able: "updatable" },
    }
}
