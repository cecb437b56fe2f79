//! INSERT into a view: into one table below, by the view's names.
//!
//! A view takes rows if it is mergeable and its columns are distinct columns of stored tables.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::{DefaultValue, SchemaState, TableInfo};
use tidewater_parser::ast;
use tidewater_plan::TableSource;
use tidewater_types::{ErrorCode, SqlError};

use super::Binder;
use super::errors::JOIN_VIEW_WITHOUT_COLUMNS;
use super::written::{SourceNote, assigned_column, not_updatable};
use crate::{PlanError, TableAccess};

/// What an INSERT names, resolved.
pub(super) struct Insertable {
    /// The table that gets the rows.
    pub(super) source: TableSource,
    /// The same table as the statement sees it: with the view's names, and without the columns that the view does not
    /// show.
    pub(super) named: TableSource,
    /// The columns in the view's order; `None` for a table.
    pub(super) columns: Option<Vec<ast::ColumnName>>,
    /// The path through the views to the table; `None` for a table.
    pub(super) note: Option<SourceNote>,
}

impl Binder<'_> {
    /// The table an INSERT names, or the one below the view that it names.
    pub(super) fn insertable(&mut self, insert: &ast::Insert) -> Result<Insertable, PlanError> {
        let (database, info) = self.find_table(&insert.table)?;
        self.subquery_reads = Some(Vec::new());
        if info.is_view() && insert.partitions.is_empty() {
            return self.insertable_view(insert, database, &info);
        }
        if info.is_virtual() || info.sequence.is_some() {
            return Err(PlanError::NotInsertable { table: info.name.to_string() });
        }
        accesses(insert).for_each(|access| self.note_table(&database, info.name.as_str(), access));
        let source = TableSource { database, alias: info.name.as_str().into(), info, partitions: None };
        let source = self.with_partitions(source, &insert.partitions)?;
        Ok(Insertable { named: source.clone(), source, columns: None, note: None })
    }

    fn insertable_view(
        &mut self,
        insert: &ast::Insert,
        database: Arc<str>,
        view: &TableInfo,
    ) -> Result<Insertable, PlanError> {
        let refuse = || not_updatable(view.name.as_str(), "INSERT");
        let (env, notes) = self.bind_written_table(&insert.table)?;
        let shown: Vec<_> =
            env.scope.columns.iter().map(|column| ast::ColumnName::bare(&*column.name)).collect();
        let listed = insert.columns.as_ref().filter(|names| !names.is_empty());
        if notes.first().ok_or_else(refuse)?.join_view().is_some() && listed.is_none() {
            return Err(PlanError::Sql(JOIN_VIEW_WITHOUT_COLUMNS.with(&[&database, &view.name])));
        }
        let listed = listed.unwrap_or(&shown);
        let resolve = |name| assigned_column(name, &env.scope, &notes, "INSERT");
        let (note, _) = resolve(listed.first().ok_or_else(refuse)?)?;
        for name in listed.iter().chain(insert.on_duplicate.iter().map(|assignment| &assignment.column)) {
            note.check_assignable_with(resolve(name)?.0)?;
        }
        if insert.replace {
            note.check_deletable()?;
        }
        let mut named = TableInfo::clone(&note.table.info);
        named.name = view.name.clone();
        let mut visible = BTreeSet::new();
        for name in &shown {
            let (owner, offset) = resolve(name).map_err(|_| refuse())?;
            if owner.handle == note.handle {
                named.columns[offset].name = tidewater_catalog::CiName::new(name.name.as_str());
                if !visible.insert(offset) {
                    return Err(refuse());
                }
            }
        }
        // A trigger may supply a missing value, and a query may return no rows.
        let needs_defaults = self.cx.eval.sql_mode().is_strict()
            && !insert.ignore
            && named.triggers.is_empty()
            && matches!(insert.source, ast::InsertSource::Values(_));
        for column in named.columns.iter_mut().filter(|column| !visible.contains(&column.offset)) {
            let is_required = matches!(column.default(), DefaultValue::Missing)
                && column.state.is_public()
                && !column.is_generated()
                && column.field_type.code != tidewater_types::TypeCode::Enum
                && note.table.info.auto_random().is_none();
            if needs_defaults && is_required {
                return Err(PlanError::Sql(SqlError::with(
                    ErrorCode::NoDefaultForViewField,
                    &[&database, &view.name],
                )));
            }
            // The view may give its name to another column.
            column.name = tidewater_catalog::CiName::new("");
            column.hidden = true;
            column.state = SchemaState::WriteOnly;
        }
        accesses(insert).for_each(|access| self.note_target(note, access));
        self.waive_read(note);
        Ok(Insertable {
            source: note.table.clone(),
            named: TableSource {
                database,
                alias: view.name.as_str().into(),
                info: Arc::new(named),
                partitions: None,
            },
            columns: Some(shown),
            note: Some(note.clone()),
        })
    }
}

fn accesses(insert: &ast::Insert) -> impl Iterator<Item = TableAccess> {
    let updates = !insert.on_duplicate.is_empty();
    [TableAccess::Insert]
        .into_iter()
        .chain(insert.replace.then_some(TableAccess::Delete))
        .chain(updates.then_some(TableAccess::Update))
}
