//! The select list: its items, and the names by which other clauses and subqueries refer to them.

use std::cell::OnceCell;
use std::sync::Arc;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_types::{ErrorCode, SqlError};

use super::aggregate::has_aggregate;
use super::grouping::Grouping;
use super::merged_digits::exact_form;
use super::query::position_of;
use super::select::has_subquery;
use super::tested::Test;
use super::window::refused;
use super::{Binder, Env, Scope, ScopeColumn};
use crate::PlanError;
use crate::logical::Logical;

/// Longest name of a result column in bytes.
const COLUMN_NAME_BYTES_MAX: usize = 256;

/// The tables of `information_schema` that are views in MySQL. A view names its result columns itself.
const DICTIONARY_VIEWS: &str = "administrable_role_authorizations applicable_roles character_sets check_constraints \
    collation_character_set_applicability collations column_statistics columns enabled_roles events files \
    key_column_usage keywords parameters partitions referential_constraints role_column_grants role_routine_grants \
    role_table_grants routines schemata st_geometry_columns st_spatial_reference_systems st_units_of_measure \
    statistics table_constraints tables triggers user_attributes view_routine_usage view_table_usage views";

/// What `*` stands for in `EXISTS (SELECT * FROM DUAL)`.
const ONE: &ast::Expr = &ast::Expr::Literal(ast::Literal::Int(1));

/// A member of the select list, `*` expanded.
pub(super) struct Item<'s> {
    pub(super) expr: ItemExpr<'s>,
    pub(super) name: Arc<str>,
    pub(super) has_alias: bool,
    /// Its value as a key of GROUP BY, if it has a subquery: bound again, it would not be recognized as that key.
    /// The same holds for a key that ROLLUP repeats.
    pub(super) key: OnceCell<Expr>,
}

pub(super) enum ItemExpr<'s> {
    /// From `*`.
    Column(ScopeColumn),
    Ast(&'s ast::Expr),
}

impl<'s> Item<'s> {
    pub(super) fn ast(&self) -> Option<&'s ast::Expr> {
        match self.expr {
            ItemExpr::Ast(expr) => Some(expr),
            ItemExpr::Column(_) => None,
        }
    }

    /// The id of the column that it shows, unless it is an expression.
    fn column_id(&self, scope: &Scope) -> Option<u64> {
        match &self.expr {
            ItemExpr::Column(own) => Some(own.column.unique_id),
            ItemExpr::Ast(ast::Expr::Column(own)) => Some(scope.resolve(own, "").ok()??.column.unique_id),
            ItemExpr::Ast(_) => None,
        }
    }
}

impl Binder<'_> {
    /// Binds those items of the select list that are due and not bound yet.
    pub(super) fn bind_items(
        &mut self,
        env: &mut Env<'_>,
        items: &[Item<'_>],
        list: &mut [Option<(Expr, ScopeColumn)>],
        grouping: Option<&Grouping>,
        is_due: impl Fn(&Item<'_>) -> bool,
    ) -> Result<(), PlanError> {
        for (position, item) in items.iter().enumerate() {
            if list[position].is_some() || !is_due(item) {
                continue;
            }
            let (mut expr, column) = match &item.expr {
                ItemExpr::Column(column) => (column.value(), column.clone()),
                ItemExpr::Ast(ast) => {
                    let expr = match item.key.get() {
                        Some(key) => key.clone(),
                        None => self.bind_item(env, ast, items, &mut list[..position])?,
                    };
                    let column = self.output_column(&env.scope, ast, &expr);
                    (expr, column)
                }
            };
            if let Some(grouping) = grouping {
                grouping.check(&expr, position + 1, "SELECT list", &env.scope)?;
                if item.ast().is_some_and(has_subquery) {
                    grouping
                        .check_subqueries(&env.plan, position + 1, "SELECT list", &env.scope)
                        .or_else(|error| self.reject(error))?;
                }
                expr = grouping.show_keys(expr);
            }
            let name = self.result_name(item, &column);
            list[position] = Some((expr, ScopeColumn { name, exact: None, ..column }));
        }
        Ok(())
    }

    /// The aliases as columns, for subqueries. Those that are no columns yet are computed above `plan`.
    pub(super) fn alias_scope(&mut self, plan: &mut Logical, aliases: &[(Arc<str>, Expr)]) -> Scope {
        let mut schema = plan.schema();
        let mut exprs: Vec<Expr> = schema.iter().cloned().map(Expr::Column).collect();
        let (width, mut scope) = (schema.len(), Scope::default());
        for (position, (name, expr)) in aliases.iter().enumerate() {
            // MySQL stops searching at an expression of that name.
            let hides = |(own, expr): &(Arc<str>, Expr)| {
                own.eq_ignore_ascii_case(name) && !matches!(expr, Expr::Column(_))
            };
            if aliases[..position].iter().any(hides) {
                continue;
            }
            let column = match expr {
                Expr::Column(column) => column.clone(),
                // Read again it would differ from what is shown.
                other if !other.is_deterministic() => continue,
                other => {
                    let column = self.column_for(other);
                    exprs.push(other.clone());
                    schema.push(column.clone());
                    column
                }
            };
            let exact = exact_form(expr).map(|exact| {
                let column = self.computed_column(exact.field_type());
                exprs.push(exact);
                schema.push(column.clone());
                Box::new(column)
            });
            scope.columns.push(ScopeColumn { exact, ..ScopeColumn::computed(column, Arc::clone(name)) });
        }
        if schema.len() > width {
            plan.replace_with(|child| Logical::Projection { child: Box::new(child), exprs, schema });
        }
        scope
    }

    pub(super) fn expand_items<'s>(
        &mut self,
        select: &'s ast::Select,
        scope: &Scope,
    ) -> Result<Vec<Item<'s>>, PlanError> {
        let mut items = Vec::new();
        let from_star = |column: &ScopeColumn| Item {
            expr: ItemExpr::Column(column.clone()),
            name: Arc::clone(&column.name),
            has_alias: false,
            key: OnceCell::new(),
        };
        for item in &select.items {
            match item {
                ast::SelectItem::Wildcard if select.from.is_empty() => {
                    if self.test_of(select) != Some(Test::Existence) {
                        return Err(PlanError::NoTablesUsed);
                    }
                    let expr = ItemExpr::Ast(ONE);
                    items.push(Item { expr, name: Arc::from("1"), has_alias: false, key: OnceCell::new() });
                }
                ast::SelectItem::Wildcard => items.extend(scope.star().map(from_star)),
                ast::SelectItem::QualifiedWildcard(name) => {
                    let columns = scope.of_table(name);
                    if columns.is_empty() {
                        return Err(PlanError::UnknownTable(name.name.0.clone()));
                    }
                    items.extend(columns.into_iter().map(from_star));
                }
                ast::SelectItem::Expr { expr, alias, .. } => items.push(Item {
                    expr: ItemExpr::Ast(expr),
                    name: result_column_name(&item.name().unwrap_or_default()).into(),
                    has_alias: alias.is_some(),
                    key: OnceCell::new(),
                }),
            }
        }
        Ok(items)
    }

    /// How clients see an expression: a column keeps its origin.
    fn output_column(&self, scope: &Scope, ast: &ast::Expr, expr: &Expr) -> ScopeColumn {
        if let ast::Expr::Column(_) = ast
            && let Some(found) = scope.columns.iter().find(|other| other.is_value(expr))
        {
            return ScopeColumn { hidden: false, coalesced: false, ..found.clone() };
        }
        let placeholder =
            ColumnRef { unique_id: 0, index: 0, field_type: expr.field_type(), name: Arc::from("") };
        ScopeColumn::computed(placeholder, "")
    }

    /// Subqueries of an item see the aliases before it: `SELECT a + 1 AS b, (SELECT b)`. That takes a projection, which
    /// is made only for an item that needs it.
    fn bind_item(
        &mut self,
        env: &mut Env<'_>,
        item: &ast::Expr,
        items: &[Item<'_>],
        earlier: &mut [Option<(Expr, ScopeColumn)>],
    ) -> Result<Expr, PlanError> {
        let common_tables = self.common_tables.len();
        let bound = self.bind_expr(env, item);
        let Err(PlanError::UnknownColumn { column, .. }) = &bound else { return bound };
        let named = items.iter().position(|other| other.has_alias && other.name.eq_ignore_ascii_case(column));
        let Some(named) = named.filter(|_| has_subquery(item)) else { return bound };
        let illegal =
            |why: &str| PlanError::Sql(SqlError::with(ErrorCode::IllegalReference, &[column, &why]));
        match earlier.get(named) {
            None => return Err(illegal("forward reference in item list")),
            Some(None) => return Err(refused(ErrorCode::WindowInvalidWindowFuncAliasUse, column)),
            Some(Some(_)) if items[named].ast().is_some_and(has_aggregate) => {
                self.reject(illegal("reference to group function"))?
            }
            Some(Some(_)) => {}
        }
        // The subquery must see the value that the result shows.
        for (expr, _) in earlier.iter_mut().flatten().filter(|(expr, _)| !expr.is_deterministic()) {
            *expr = Expr::Column(self.compute_once(&mut env.plan, expr.clone()));
        }
        self.common_tables.truncate(common_tables);
        env.aliases_of_subqueries = Some(self.alias_scope(&mut env.plan, &aliases_of(items, earlier)).into());
        let bound = self.bind_expr(env, item);
        env.aliases_of_subqueries = None;
        bound
    }

    fn result_name(&mut self, item: &Item<'_>, column: &ScopeColumn) -> Arc<str> {
        let is_declared = !item.has_alias
            && column.db.eq_ignore_ascii_case("information_schema")
            && DICTIONARY_VIEWS.split(' ').any(|view| view.eq_ignore_ascii_case(&column.org_table))
            // MySQL does not have these columns, and TiDB's clients expect them as typed.
            && !column.name.starts_with("TIDB_")
            && self.is_enabled("tidewater_upper_case_metadata");
        Arc::clone(if is_declared { &column.name } else { &item.name })
    }

    /// HAVING does not see a column that is neither grouped by nor selected, even if the keys determine it.
    fn check_selected(
        &mut self,
        name: &ast::ColumnName,
        items: &[Item<'_>],
        scope: &Scope,
    ) -> Result<(), PlanError> {
        let clause = "having clause";
        let Ok(Some(found)) = scope.resolve(name, clause) else { return Ok(()) };
        let shows = |item: &Item<'_>| {
            name.name.eq_ignore_case(&item.name) || item.column_id(scope) == Some(found.column.unique_id)
        };
        if !self.outer.is_empty() || items.iter().any(shows) {
            return Ok(());
        }
        self.reject(PlanError::UnknownColumn { column: super::scope::column_text(name), clause })
    }

    /// Rejects a name in GROUP BY, HAVING or ORDER BY that the select list gives to two different columns.
    pub(super) fn check_item_names(
        &mut self,
        select: &ast::Select,
        order_by: &[ast::OrderItem],
        items: &[Item<'_>],
        scope: &Scope,
    ) -> Result<(), PlanError> {
        let mut having = Vec::new();
        let mut pending: Vec<_> = select.having.iter().collect();
        while let Some(expr) = pending.pop() {
            let is_key = |name: &ast::ColumnName| {
                select
                    .group_by
                    .iter()
                    .any(|key| matches!(key, ast::Expr::Column(key) if key.name.eq_ignore_case(&name.name)))
            };
            match expr {
                ast::Expr::Column(name) if !is_key(name) => {
                    self.check_selected(name, items, scope)?;
                    having.push((expr, "having clause"));
                }
                ast::Expr::Aggregate(_) => {}
                other => pending.extend(other.children()),
            }
        }
        let keys = select.group_by.iter().map(|key| (key, "group statement"));
        for (key, clause) in
            keys.chain(having).chain(order_by.iter().map(|item| (&item.expr, "order clause")))
        {
            let ast::Expr::Column(ast::ColumnName { table: None, name, .. }) = key else { continue };
            // MySQL stops searching at an expression of that name.
            let mut columns = items
                .iter()
                .filter(|item| name.eq_ignore_case(&item.name))
                .map_while(|item| item.column_id(scope));
            if columns.next().is_some_and(|first| columns.any(|other| other != first)) {
                self.reject(PlanError::AmbiguousColumn { column: name.0.clone(), clause })?;
            }
        }
        Ok(())
    }
}

/// The items of a select list other than wildcards.
pub(super) fn listed_exprs(select: &ast::Select) -> impl Iterator<Item = &ast::Expr> {
    select
        .items
        .iter()
        .filter_map(|item| if let ast::SelectItem::Expr { expr, .. } = item { Some(expr) } else { None })
}

/// The aliases of the items that are bound.
pub(super) fn aliases_of(items: &[Item<'_>], list: &[Option<(Expr, ScopeColumn)>]) -> Vec<(Arc<str>, Expr)> {
    names_of(items, list, |item| item.has_alias).collect()
}

pub(super) fn names_of(
    items: &[Item<'_>],
    list: &[Option<(Expr, ScopeColumn)>],
    is_wanted: impl Fn(&Item<'_>) -> bool,
) -> impl Iterator<Item = (Arc<str>, Expr)> {
    let named = items.iter().zip(list).filter(move |(item, _)| is_wanted(item));
    named.filter_map(|(item, bound)| Some((Arc::clone(&item.name), bound.as_ref()?.0.clone())))
}

/// The position in the select list that a key of ORDER BY or GROUP BY stands for: a number, or the name of an item
/// that is not that of one column of the tables, as in `SELECT a.id, COUNT(*) FROM a JOIN b .. ORDER BY id` and
/// ``ORDER BY `COUNT(*)` ``.
pub(super) fn position_meant(key: &ast::Expr, items: &[Item<'_>], scope: &Scope) -> Option<i64> {
    let ast::Expr::Column(name) = key else { return position_of(key) };
    if name.table.is_some() {
        return None;
    }
    let named = || (1..).zip(items).filter(|(_, item)| name.name.eq_ignore_case(&item.name));

    let (position, first) = named().find(|(_, item)| item.has_alias).or_else(|| named().next())?;
    // After USING, FROM knows only one side by this name, and the select list may show the other.
    let is_shown = |column: &ScopeColumn| Some(column.column.unique_id) == first.column_id(scope);
    let shows_other_side = !first.has_alias && scope.columns.iter().any(|own| own.coalesced && is_shown(own));
    if !shows_other_side && matches!(scope.resolve(name, ""), Ok(Some(_))) {
        return None;
    }
    (first.has_alias || named().all(|(_, item)| item.column_id(scope) == first.column_id(scope)))
        .then_some(position)
}

/// A name of a result column, cut as MySQL cuts it: an expression over a value of many megabytes is named by its text.
pub fn result_column_name(name: &str) -> &str {
    let mut ends = (0..=COLUMN_NAME_BYTES_MAX.min(name.len())).rev();
    &name[..ends.find(|end| name.is_char_boundary(*end)).unwrap_or(0)]
}
