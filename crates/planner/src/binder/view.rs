//! References to views.

use std::rc::Rc;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_expr::EvalContext;
use tidewater_parser::{ParserOptions, ast, parse_one};
use tidewater_types::{Charset, Collation, ErrorCode, SqlError};

use super::from::{From, name_derived};
use super::updatable_view::{has_outer_join, is_mergeable, parse_view};
use super::written::ViewNote;
use super::{Binder, Bound, ScopeColumn};
use crate::{OutputColumn, PlanContext, PlanError, TableAccess};

impl Binder<'_> {
    /// A view is the query it stands for. It is bound without the surroundings of the reference, and under the
    /// `collation_connection` of its creator.
    pub(super) fn bind_view(
        &mut self,
        database: &Arc<str>,
        info: &Arc<TableInfo>,
        factor: &ast::TableFactor,
    ) -> Result<From, PlanError> {
        let view = info.view.as_ref().expect("the caller checked");
        let invalid =
            || PlanError::InvalidView { database: database.to_string(), view: info.name.to_string() };
        let mut statement = parse_view(view).ok_or_else(invalid)?;
        let alias = factor.alias.clone().unwrap_or_else(|| info.name.as_str().into());
        let ast::Statement::Query(query) = &*self.with_view_hints(&alias, &mut statement) else {
            return Err(invalid());
        };
        if self.views.contains(&info.id) {
            return Err(PlanError::Sql(SqlError::with(ErrorCode::ViewRecursive, &[database, &info.name])));
        }
        if let Some(index) = factor.index_hints.iter().find_map(|hint| hint.indexes.first()) {
            self.reject(PlanError::NoSuchKey { key: index.0.clone(), table: alias.0.clone() })?;
        }
        let outer = std::mem::take(&mut self.outer);
        let common_tables = std::mem::take(&mut self.common_tables);
        let (noted, reads, calls_volatile) =
            (self.sources.len(), self.subquery_read_count(), self.calls_volatile.get());
        self.views.push(info.id);
        let bind = |binder: &mut Binder<'_>| match (is_mergeable(view, query), binder.writing) {
            (true, true) => binder.bind_merged_view(view, query),
            (true, false) => binder.bind_nested_query(query),
            (false, _) => binder.bind_query(query),
        };
        // A system view has no creator.
        let collation = Some(info.default_collation()).filter(|own| {
            let current = (self.cx.eval.collation(), self.cx.eval.client_charset());
            !info.is_virtual() && (*own, defining_client_charset(*own)) != current
        });
        let bound = self.deeper(|binder| match collation {
            Some(collation) => binder.bind_under(collation, &bind),
            None => bind(binder),
        });
        self.views.pop();
        self.calls_volatile.set(calls_volatile);
        self.outer = outer;
        self.common_tables = common_tables;
        let mut bound = bound.map_err(|error| if is_unresolved(&error) { invalid() } else { error })?;
        let names: Vec<ast::Ident> = view.columns.iter().map(|name| name.as_str().into()).collect();
        if names.len() != bound.columns.len() {
            return Err(invalid());
        }
        if collation.is_some() {
            for own in &bound.columns {
                self.computed.note_view_column(&own.column, self.cx.eval.collation());
            }
        }
        if is_mergeable(view, query) {
            self.add_exact_columns(query, &mut bound);
            self.classify_calls(query, &mut bound)?;
        } else {
            self.require_read_calls(&mut bound)?;
        }
        let mut from = name_derived(bound.plan, bound.columns, &alias, &names)?;
        for column in &mut from.scope.columns {
            column.db = Arc::clone(database);
            column.org_table = info.name.as_str().into();
        }
        if self.sources.len() > noted {
            let is_merged = |table| self.sources[noted..].iter().any(|note| note.table.info.id == table);
            let reads_itself =
                self.subquery_reads.iter().flatten().skip(reads).any(|read| is_merged(read.table));
            let tables = query.as_select().map_or(&[][..], |select| &select.from);
            let columns = from
                .scope
                .columns
                .iter()
                .map(|own| (own.origin.map(|origin| origin.id), Arc::clone(&own.name)));
            let note = Rc::new(ViewNote {
                id: info.id,
                reference: self.accessed(
                    Arc::clone(database),
                    info.name.as_str().into(),
                    TableAccess::Select,
                ),
                alias: alias.as_str().into(),
                columns: columns.collect(),
                is_join: matches!(tables, [ast::TableRef::Join(_)] | [_, _, ..]),
                is_read_only: reads_itself || tables.iter().any(has_outer_join),
            });
            for (position, source) in self.sources[noted..].iter_mut().enumerate() {
                source.views.push(Rc::clone(&note));
                source.position_in_view = position;
            }
        }
        Ok(from)
    }

    /// Binds a view's query alone; see [`crate::internal::view_output`].
    pub(crate) fn describe_view(
        &mut self,
        database: &str,
        info: &TableInfo,
    ) -> Result<(Box<ast::Query>, Vec<OutputColumn>), PlanError> {
        let invalid =
            || PlanError::InvalidView { database: database.to_owned(), view: info.name.to_string() };
        let view = info.view.as_ref().ok_or_else(invalid)?;
        let parsed = parse_one(&view.select, &ParserOptions::default()).map(|parsed| parsed.statement);
        let Ok(ast::Statement::Query(query)) = parsed else { return Err(invalid()) };
        self.views.push(info.id);
        match self.deeper(|binder| binder.bind_query(&query)) {
            Ok(Bound { columns, .. }) if columns.len() == view.columns.len() => {
                Ok((query, columns.iter().map(ScopeColumn::output).collect()))
            }
            Err(error) if !is_unresolved(&error) && !matches!(error, PlanError::InvalidView { .. }) => {
                Err(error)
            }
            _ => Err(invalid()),
        }
    }

    /// Runs `bind` with another `collation_connection`.
    #[inline(never)]
    fn bind_under(
        &mut self,
        collation: Collation,
        bind: &dyn Fn(&mut Binder<'_>) -> Result<Bound, PlanError>,
    ) -> Result<Bound, PlanError> {
        let outer = self.cx;
        let client_charset = defining_client_charset(collation);
        let eval = EvalContext { collation, client_charset, ..outer.eval.clone() };
        let cx = PlanContext { eval: &eval, vars: outer.vars.clone(), ..*outer };
        // The new context does not live as long as `self`, so the state moves to another binder and back.
        let mut inner = Binder { cx: &cx, ..std::mem::replace(self, Binder::new(outer)) };
        let bound = bind(&mut inner);
        *self = Binder { cx: outer, ..inner };
        bound
    }
}

/// The character set of the client that defined a view or stored program under this `collation_connection`. Only the
/// collation is stored; `SET NAMES` sets both.
pub fn defining_client_charset(connection: Collation) -> Charset {
    Some(connection.charset()).filter(|own| !own.is_wide()).unwrap_or(Charset::Utf8mb4)
}

/// Whether a change of the schema has left a name of the view's query without its meaning.
fn is_unresolved(error: &PlanError) -> bool {
    matches!(
        error,
        PlanError::UnknownColumn { .. }
            | PlanError::AmbiguousColumn { .. }
            | PlanError::NoSuchTable { .. }
            | PlanError::NoSuchFunction(_)
            | PlanError::UnknownDatabase(_)
    )
}
