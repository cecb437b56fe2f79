//! One SELECT, clause by clause.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use tidewater_expr::{AggregateCall, AggregateFunction, ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_plan::SortItem;
use tidewater_types::{ErrorCode, SqlMode, deeper};

use super::aggregate::{find_aggregates, forms_group, has_aggregate};
use super::any_value;
use super::distinct_order::Unselected;
use super::errors::{AGGREGATE_NOT_SELECTED, AGGREGATE_ORDERS_ROWS};
use super::from::From;
use super::grouping::Grouping;
use super::interleaved::sort_below_filter;
use super::merged_digits::from_displayed;
use super::query::at_position;
use super::rollup::{Rollup, show_repeated_key};
use super::select_list::{Item, ItemExpr, aliases_of, names_of, position_meant};
use super::variables::carries_variables;
use super::window::{find_windows, has_window, refused, sort_before_window};
use super::{Binder, BlockAggregates, Bound, BoundAggregate, Env, Scope, ScopeColumn};
use crate::PlanError;
use crate::expr_tools::same;
use crate::logical::{Aggregation, Logical};

/// The aggregates of a block, its keys with the columns that show them, and how many of these a row's level keeps, if
/// there are levels.
type Groups = (Vec<BoundAggregate>, Vec<(Expr, ColumnRef)>, Option<ColumnRef>);

impl Binder<'_> {
    /// A SELECT with the ORDER BY and the locks that stand behind it; LIMIT is the caller's.
    pub(super) fn bind_block(
        &mut self,
        select: &ast::Select,
        order_by: &[ast::OrderItem],
        locks: &[ast::Locking],
    ) -> Result<Bound, PlanError> {
        self.check_block(select)?;
        let locks = self.effective_locks(locks);
        let (From { mut plan, scope }, sources) = self.bind_lockable_from(select, locks)?;
        if select.modifiers.straight_join {
            keep_join_order(&mut plan);
        }
        let mut env = Env { scope: Rc::new(scope), plan, ..Env::empty("where clause") };
        if carries_variables(select) {
            return self.bind_row_by_row(env, select, order_by, locks, &sources);
        }
        if let Some(condition) = &select.selection {
            self.bind_filter(&mut env, condition)?;
        }
        self.follow_join_hints(&select.hints, &env.scope, &mut env.plan);
        self.bind_locks(&mut env, locks, &sources)?;

        self.bind_output(env, select, order_by)
    }

    /// Binds the clauses that follow WHERE.
    pub(super) fn bind_output(
        &mut self,
        mut env: Env<'_>,
        select: &ast::Select,
        order_by: &[ast::OrderItem],
    ) -> Result<Bound, PlanError> {
        if select.rollup {
            // Its levels leave keys out, which makes them NULL.
            let mut scope = Scope::clone(&env.scope);
            scope.make_nullable();
            env.scope = scope.into();
        }
        let mut items = self.expand_items(select, &env.scope)?;
        for item in &items {
            if let ItemExpr::Column(column) = &item.expr {
                self.note_read(column);
            }
        }

        self.check_item_names(select, order_by, &items, &env.scope)?;

        // Grouping.
        let (mut found, mut windows) = (Vec::new(), Vec::new());
        let (listed, ordered) = (items.iter().filter_map(Item::ast), order_by.iter().map(|item| &item.expr));
        listed.clone().chain(ordered.clone()).for_each(|expr| find_windows(expr, &mut windows));
        let window_keys = select.windows.iter().flat_map(|window| window.spec.keys());
        listed
            .chain(&select.having)
            .chain(ordered)
            .chain(window_keys)
            .for_each(|expr| find_aggregates(expr, &mut found));
        found.retain(|call| {
            self.home_of(call, &env.scope, true).is_none() && !any_value::follows_grouping(call, select)
        });
        let has_aggregates = found.iter().copied().any(forms_group) || self.is_grouped_by_subquery(select);
        let ignores_keys = !has_aggregates && windows.is_empty() && self.ignores_group_by(select);
        if ignores_keys {
            self.resolve_group_keys(&env.scope, select, &items)?;
        }
        let grouped = has_aggregates || !(ignores_keys || select.group_by.is_empty());
        if grouped
            && !super::aggregate::is_aggregated(select)
            && !self.is_grouped_by_subquery(select)
            && let Some(position) = order_by.iter().position(|item| has_aggregate(&item.expr))
        {
            self.reject(PlanError::Sql(AGGREGATE_ORDERS_ROWS.with(&[&(position + 1)])))?;
        }
        let mut aggregates: Vec<BoundAggregate> = Vec::new();
        let (mut grouping, mut rollup) = (None, None);
        if grouped {
            let keeps_digits = self.computes_with_aggregates(select, order_by);
            let (uses, keys, kept) = self.bind_grouping(&mut env, select, &items, found, keeps_digits)?;
            aggregates = uses;
            if keys.is_empty() {
                // The one group may have no rows.
                Rc::make_mut(&mut env.scope).make_nullable();
                items = self.expand_items(select, &env.scope)?;
            }
            grouping = Some(Grouping::new(&keys, &env.plan, self.cx.eval.sql_mode(), &self.common_tables));
            rollup = kept.map(|kept| Rc::new(Rollup { keys, kept }));
        }
        let env_aggregates = grouped.then_some(aggregates.as_slice());
        let input = Rc::clone(&env.scope);
        let distinct_input = (select.distinct && !order_by.is_empty()).then(|| env.plan.column_ids());

        // The select list.
        let mut env = Env {
            scope: env.scope,
            plan: env.plan,
            aggregates: env_aggregates,
            added_aggregates: Some(BlockAggregates::new(select, grouped, &input)),
            rollup: rollup.clone(),
            ..Env::empty("field list")
        };
        // Items with window functions wait for HAVING, which takes rows away before these see them.
        let waits = |item: &Item<'_>| !windows.is_empty() && item.ast().is_some_and(has_window);
        let mut list = vec![None; items.len()];
        self.bind_items(&mut env, &items, &mut list, grouping.as_ref(), |item| !waits(item))?;
        let aliases = aliases_of(&items, &list);
        let exprs: Vec<&Expr> = list.iter().flatten().map(|(expr, _)| expr).collect();

        // HAVING: like WHERE, but the select list is in sight, and hides columns unless they are grouped by.
        let is_grouped = |name: &Arc<str>| {
            let name = ast::ColumnName::bare(&**name);
            let found = env.scope.resolve(&name, "having clause").ok().flatten();
            found.is_some_and(|column| grouping.as_ref().is_some_and(|grouping| grouping.has_key(column)))
        };
        let mut having_aliases: Vec<_> =
            aliases.iter().filter(|(name, _)| !is_grouped(name)).cloned().collect();
        if select.having.is_some() {
            // The text of an expression is a name, too: HAVING `COUNT(*)` > 1.
            let has_text = |item: &Item<'_>| {
                !item.has_alias
                    && item
                        .ast()
                        .is_some_and(|ast| !matches!(ast, ast::Expr::Column(_) | ast::Expr::Literal(_)))
            };
            having_aliases.extend(names_of(&items, &list, has_text).filter(|(name, _)| !is_grouped(name)));
        }
        let scope = Rc::clone(&env.scope);
        let mut env = Env {
            scope: match select.having {
                Some(_) => having_scope(&scope, &exprs, grouping.as_ref()).into(),
                None => Rc::clone(&scope),
            },
            scope_of_subqueries: Some(Rc::clone(&scope)),
            aliases: &having_aliases,
            alias_first: true,
            clause: "having clause",
            ..env
        };
        if let Some(having) = &select.having {
            if !aliases.is_empty() && has_subquery(having) {
                env.aliases_of_subqueries = Some(self.alias_scope(&mut env.plan, &aliases).into());
            }
            self.bind_filter(&mut env, having).map_err(|error| match error {
                PlanError::UnknownColumn { column, .. }
                    if items.iter().any(|item| waits(item) && item.name.eq_ignore_ascii_case(&column)) =>
                {
                    refused(ErrorCode::WindowInvalidWindowFuncAliasUse, &column)
                }
                error => error,
            })?;
        }

        let mut env = Env {
            scope,
            scope_of_subqueries: None,
            aliases: &aliases,
            aliases_of_subqueries: None,
            alias_first: false,
            ..env
        };
        self.bind_windows(&mut env, &select.windows, windows, grouping.as_ref())?;
        let mut env = Env { aliases: &[], clause: "field list", ..env };
        self.bind_items(&mut env, &items, &mut list, grouping.as_ref(), |_| true)?;
        let aliases = aliases_of(&items, &list);
        let (exprs, columns): (Vec<Expr>, Vec<ScopeColumn>) = list.into_iter().flatten().unzip();

        // ORDER BY, before the select list narrows the columns.
        let mut env = Env { aliases: &aliases, clause: "order clause", ..env };
        if !aliases.is_empty() && order_by.iter().any(|item| has_subquery(&item.expr)) {
            env.aliases_of_subqueries = Some(self.alias_scope(&mut env.plan, &aliases).into());
        }
        let is_order_unused = self.unused_orders.contains(&order_by.as_ptr())
            || select.from.is_empty()
            || grouping.as_ref().is_some_and(Grouping::is_single);
        let mut by = Vec::new();
        for (position, item) in order_by.iter().enumerate() {
            if is_order_unused && has_subquery(&item.expr) {
                // Its names must exist, but it must not run: it could fail.
                let plan = env.plan.take();
                env.alias_first = false;
                self.bind_expr(&mut env, &item.expr)?;
                env.plan = plan;
                continue;
            }
            let meant = position_meant(&item.expr, &items, &env.scope)
                .or_else(|| select.distinct.then(|| position_repeated(&item.expr, &items, &exprs)).flatten());
            let expr = match meant {
                Some(at) => at_position(&exprs, at, "order clause")?.clone(),
                None => {
                    // A bare name is the alias first; within an expression a column hides the alias.
                    env.alias_first = matches!(item.expr, ast::Expr::Column(_));
                    self.bind_expr(&mut env, &item.expr)?
                }
            };
            let expr = match &grouping {
                Some(grouping) => {
                    if !is_order_unused {
                        grouping.check(&expr, position + 1, "ORDER BY", &env.scope)?;
                        if has_subquery(&item.expr) {
                            grouping
                                .check_subqueries(&env.plan, position + 1, "ORDER BY", &env.scope)
                                .or_else(|error| self.reject(error))?;
                        }
                    }
                    grouping.show_keys(expr)
                }
                None => expr,
            };
            by.push((expr, item.descending));
        }
        if !grouped {
            sort_before_window(&mut env.plan, &by);
        }
        if let (Some(rollup), true) = (&rollup, by.is_empty() && !select.distinct) {
            by = self.rollup_order(rollup)?;
        }
        if by.is_empty()
            && !grouped
            && let Some(search) = super::fulltext::implicit_order(select)
        {
            by.push((self.bind_rank(&mut env, search)?, true));
        }
        let (plan, by) = if carries_variables(select) {
            (env.plan, by)
        } else if !grouped && !select.distinct && sort_below_filter(&mut env.plan, &exprs, &by) {
            (env.plan, Vec::new())
        } else {
            sorted_first(env.plan, &exprs, by, select.distinct)
        };
        // A subquery that is repeated in ORDER BY has a result column of its own there.
        let repeats_subquery = order_by.iter().any(|item| has_subquery(&item.expr))
            && items.iter().filter_map(Item::ast).any(has_subquery);
        let checks_order = self.cx.eval.sql_mode().contains(SqlMode::ONLY_FULL_GROUP_BY)
            && !repeats_subquery
            && !is_order_unused;
        let mut reads_unselected: Vec<bool> = Vec::new();
        if checks_order
            && let Some(columns) = &distinct_input
            && !grouping.as_ref().is_some_and(|grouping| grouping.is_distinct_by(&exprs))
        {
            let unselected = Unselected::new(&plan, columns, &exprs);
            reads_unselected.extend(by.iter().map(|(expr, _)| unselected.is_read_by(expr)));
        }
        let is_checked = |position: usize| match order_by.get(position).map(|item| &item.expr) {
            Some(ast::Expr::Aggregate(call)) if !forms_group(call) => false,
            _ => reads_unselected.get(position) == Some(&true),
        };
        let refusal = |index: usize, column: &ColumnRef| {
            let position = index + 1;
            is_checked(index).then(|| match order_by.get(index) {
                Some(item) if has_aggregate(&item.expr) => {
                    PlanError::Sql(AGGREGATE_NOT_SELECTED.with(&[&position]))
                }
                _ => PlanError::OrderNotSelected { position, column: input.path_of(column) },
            })
        };
        self.last_ungrouped_scope = (!grouped).then(|| Rc::clone(&input));
        self.project(plan, exprs, columns, by, select.distinct, refusal)
    }

    /// The select list as a projection, then DISTINCT, then ORDER BY; order expressions that are not in the list become
    /// further columns. `refusal` gives the error, if any, for a sort key of DISTINCT that reads an unselected column.
    fn project(
        &mut self,
        plan: Logical,
        mut exprs: Vec<Expr>,
        mut columns: Vec<ScopeColumn>,
        order: Vec<(Expr, bool)>,
        distinct: bool,
        refusal: impl Fn(usize, &ColumnRef) -> Option<PlanError>,
    ) -> Result<Bound, PlanError> {
        let visible = exprs.len();
        let mut schema: Vec<ColumnRef> = Vec::new();
        let mut shown: BTreeSet<u64> = BTreeSet::new();
        for (expr, column) in exprs.iter().zip(&mut columns) {
            // A column keeps its id, so that keys and orders stay known above; twice the same column needs a second id.
            let own = match expr {
                Expr::Column(source) if shown.insert(source.unique_id) => source.clone(),
                Expr::Column(source) => self.new_column(Arc::clone(&source.name), source.field_type.clone()),
                other => self.column_for(other),
            };
            if let Expr::Column(_) = expr {
                self.computed.note_claims(&own, [expr]);
            }
            column.column = own.clone();
            schema.push(own);
        }
        let mut by = Vec::new();
        for (position, (expr, desc)) in order.into_iter().enumerate() {
            if matches!(expr, Expr::Literal { .. }) {
                continue;
            }
            let at = match exprs.iter().position(|other| same(other, &expr)) {
                Some(at) => at,
                None if distinct => {
                    let column = match over_output(&expr, &exprs[..visible], &schema[..visible]) {
                        // Each of the different rows has one value of it.
                        Ok(expr) => {
                            by.push(SortItem { expr, desc });
                            continue;
                        }
                        Err(column) => column,
                    };
                    if let Some(error) = refusal(position, &column)
                        && !ranks_selected_columns(&expr, &exprs[..visible], &schema[..visible])
                    {
                        return Err(error);
                    }
                    schema.push(self.computed_column(expr.field_type()));
                    exprs.push(expr);
                    exprs.len() - 1
                }
                None => {
                    schema.push(match &expr {
                        Expr::Column(source) if shown.insert(source.unique_id) => source.clone(),
                        other => self.computed_column(other.field_type()),
                    });
                    exprs.push(expr);
                    exprs.len() - 1
                }
            };
            by.push(SortItem { expr: Expr::Column(schema[at].clone()), desc });
        }
        let mut plan = Logical::Projection { child: Box::new(plan), exprs, schema: schema.clone() };
        if distinct {
            let mut aggregates = Vec::new();
            for column in &schema[visible..] {
                let args = vec![Expr::Column(column.clone())];
                let call = AggregateCall::new(AggregateFunction::FirstRow, args, false, self.cx.eval)?;
                aggregates.push((call, column.clone()));
            }
            let group_by = schema[..visible]
                .iter()
                .map(|column| (Expr::Column(column.clone()), column.clone()))
                .collect();
            plan = Logical::Aggregation(Box::new(Aggregation { child: plan, group_by, aggregates }));
        }
        if !by.is_empty() {
            plan = Logical::Sort { child: Box::new(plan), by };
        }
        Ok(Bound { plan, columns })
    }

    /// Binds GROUP BY and the aggregates, and groups `env.plan`. All columns stay, as first-row aggregates.
    fn bind_grouping(
        &mut self,
        env: &mut Env<'_>,
        select: &ast::Select,
        items: &[Item<'_>],
        found: Vec<&ast::AggregateCall>,
        keeps_digits: bool,
    ) -> Result<Groups, PlanError> {
        env.clause = "group statement";
        let mut keys: Vec<Expr> = Vec::new();
        for key in &select.group_by {
            let key = self.bind_group_key(env, key, items)?;
            // A repeated key adds a level to a ROLLUP.
            if select.rollup || !keys.iter().any(|other| same(other, &key)) {
                keys.push(key);
            }
        }
        env.clause = "field list";
        let aliases = self.aggregated_aliases(env, &found, items)?;
        let mut rows = Env {
            scope: Rc::clone(&env.scope),
            plan: env.plan.take(),
            aliases: &aliases,
            ..Env::empty(env.clause)
        };
        let (uses, calls) = self.bind_aggregates(&mut rows, found, keeps_digits)?;
        env.plan = rows.plan;
        let mut aggregates: Vec<(AggregateCall, ColumnRef)> =
            calls.into_iter().zip(&uses).map(|(call, bound)| (call, bound.column.clone())).collect();
        let mut shown: Vec<(Expr, ColumnRef)> = Vec::new();
        for (position, key) in keys.into_iter().enumerate() {
            let is_repeated = select.rollup && shown.iter().any(|(other, _)| same(other, &key));
            let mut column = match &key {
                Expr::Column(column) if !is_repeated => column.clone(),
                other => self.column_for(other),
            };
            if select.rollup {
                crate::logical::make_nullable(std::slice::from_mut(&mut column));
            }
            if is_repeated {
                show_repeated_key(&select.group_by[..=position], items, &env.scope, &column);
            }
            shown.push((key, column));
        }
        let (mut group_by, mut kept) = (shown.clone(), None);
        let mut grouped: BTreeSet<u64> = shown.iter().map(|(_, column)| column.unique_id).collect();
        if select.rollup {
            let keys: Vec<Expr> = shown.iter().map(|(key, _)| key.clone()).collect();
            let (expanded, level) = self.expand(&mut env.plan, &keys);
            grouped.extend(expanded.iter().map(|column| column.unique_id));
            grouped.insert(level.unique_id);
            for ((key, _), column) in group_by.iter_mut().zip(expanded) {
                *key = Expr::Column(column);
            }
            group_by.push((Expr::Column(level.clone()), level.clone()));
            kept = Some(level);
        }
        let mut passed = env.plan.schema();
        if group_by.is_empty() {
            crate::logical::make_nullable(&mut passed);
        }
        for column in passed {
            if grouped.contains(&column.unique_id) {
                continue;
            }
            let args = vec![Expr::Column(column.clone())];
            let call = AggregateCall::new(AggregateFunction::FirstRow, args, false, self.cx.eval)?;
            aggregates.push((call, column));
        }
        env.plan.replace_with(|child| {
            Logical::Aggregation(Box::new(Aggregation { child, group_by, aggregates }))
        });
        Ok((uses, shown, kept))
    }

    /// The names in an ignored GROUP BY must exist.
    fn resolve_group_keys(
        &mut self,
        scope: &Rc<Scope>,
        select: &ast::Select,
        items: &[Item<'_>],
    ) -> Result<(), PlanError> {
        let mut env = Env { scope: Rc::clone(scope), ..Env::empty("group statement") };
        select.group_by.iter().try_for_each(|key| self.bind_group_key(&mut env, key, items).map(drop))
    }

    /// A key of GROUP BY: a position in the select list, a column, an alias, or any other expression.
    fn bind_group_key(
        &mut self,
        env: &mut Env<'_>,
        key: &ast::Expr,
        items: &[Item<'_>],
    ) -> Result<Expr, PlanError> {
        let item = match position_meant(key, items, &env.scope) {
            Some(position) => Some(at_position(items, position, "group statement")?),
            None if has_aggregate(key) || has_subquery(key) => {
                items.iter().find(|item| item.ast() == Some(key))
            }
            None => None,
        };
        if let Some(item) = item {
            let key = self.bind_group_item(env, item)?;
            return Ok(if item.ast().is_some_and(has_subquery) {
                item.key.get_or_init(|| key).clone()
            } else {
                key
            });
        }
        let key = selected_name(key).unwrap_or(key);
        let aliases = self.group_aliases(env, key, items)?;
        let mut inner = Env {
            scope: Rc::clone(&env.scope),
            plan: env.plan.take(),
            aliases: &aliases,
            ..Env::empty(env.clause)
        };
        let bound = self.bind_expr(&mut inner, key);
        env.plan = inner.plan;
        bound
    }

    fn bind_group_item(&mut self, env: &mut Env<'_>, item: &Item<'_>) -> Result<Expr, PlanError> {
        match &item.expr {
            ItemExpr::Column(column) => Ok(column.value()),
            ItemExpr::Ast(expr) if has_window(expr) => Err(PlanError::WrongGroupField(item.name.to_string())),
            ItemExpr::Ast(expr) => self.bind_expr(env, expr).map_err(|error| match error {
                PlanError::InvalidGroupFunction => PlanError::WrongGroupField(item.name.to_string()),
                other => other,
            }),
        }
    }

    /// The aliases that the aggregates of HAVING and ORDER BY use. Those of the select list see none.
    fn aggregated_aliases(
        &mut self,
        env: &mut Env<'_>,
        calls: &[&ast::AggregateCall],
        items: &[Item<'_>],
    ) -> Result<Vec<(Arc<str>, Expr)>, PlanError> {
        let (mut listed, mut aliases) = (Vec::new(), Vec::new());
        items.iter().filter_map(Item::ast).for_each(|expr| find_aggregates(expr, &mut listed));
        for call in calls.iter().filter(|call| !listed.contains(call)) {
            for input in call.args.iter().chain(call.order_by.iter().map(|item| &item.expr)) {
                aliases.extend(self.group_aliases(env, input, items).map_err(|error| match error {
                    PlanError::WrongGroupField(_) => PlanError::InvalidGroupFunction,
                    other => other,
                })?);
            }
        }
        Ok(aliases)
    }

    /// The aliases a group key inside an expression may use.
    fn group_aliases(
        &mut self,
        env: &mut Env<'_>,
        key: &ast::Expr,
        items: &[Item<'_>],
    ) -> Result<Vec<(Arc<str>, Expr)>, PlanError> {
        let mut names = Vec::new();
        find_names(key, &mut names);
        let mut aliases = Vec::new();
        for item in items.iter().filter(|item| item.has_alias) {
            let used = names.iter().any(|name| {
                name.table.is_none()
                    && name.name.eq_ignore_case(&item.name)
                    && matches!(env.scope.resolve(name, env.clause), Ok(None))
            });
            if used {
                aliases.push((Arc::clone(&item.name), self.bind_group_item(env, item)?));
            }
        }
        Ok(aliases)
    }
}

/// The name in `(SELECT name)`. MySQL replaces such a subquery with the name.
fn selected_name(expr: &ast::Expr) -> Option<&ast::Expr> {
    let ast::Expr::Subquery(query) = expr else { return None };
    let select = query.as_select()?;
    let [ast::SelectItem::Expr { expr: name, .. }] = select.items.as_slice() else { return None };
    let has_clauses = !select.from.is_empty()
        || select.selection.is_some()
        || !select.group_by.is_empty()
        || select.having.is_some()
        || !query.order_by.is_empty()
        || query.limit.is_some();
    (matches!(name, ast::Expr::Column(_)) && !has_clauses).then_some(name)
}

/// The columns HAVING may name outside of aggregates: those that are selected or have one value per group. Any other
/// name is unknown there, or means a column of a block around.
fn having_scope(scope: &Scope, selected: &[&Expr], grouping: Option<&Grouping>) -> Scope {
    let is_visible = |column: &&ScopeColumn| {
        selected.iter().any(|expr| column.is_value(expr))
            || grouping
                .is_some_and(|grouping| grouping.determines(&column.column) || grouping.has_key(column))
    };
    let mut visible = Scope { columns: scope.columns.iter().filter(is_visible).cloned().collect() };
    // The name of a USING column means the side that is selected.
    let is_selected = |column: &ScopeColumn| selected.iter().any(|expr| column.is_value(expr));
    for at in 0..visible.columns.len() {
        let column = &visible.columns[at];
        let is_rival =
            |other: &ScopeColumn| !other.coalesced && other.name.eq_ignore_ascii_case(&column.name);
        if column.coalesced && is_selected(column) && !visible.columns.iter().any(is_rival) {
            visible.columns[at].coalesced = false;
        }
    }
    visible
}

pub(super) fn find_names<'e>(expr: &'e ast::Expr, names: &mut Vec<&'e ast::ColumnName>) {
    if let ast::Expr::Column(name) = expr {
        names.push(name);
    }
    for child in expr.children() {
        deeper(|| find_names(child, names));
    }
}

pub(super) fn has_subquery(expr: &ast::Expr) -> bool {
    use ast::Expr as E;
    matches!(expr, E::Subquery(_) | E::Exists(_) | E::InSubquery { .. } | E::Quantified { .. })
        || expr.children().into_iter().any(|child| deeper(|| has_subquery(child)))
}

/// The position of the item that a sort key repeats. Bound again, a call of a stored function would be another column.
fn position_repeated(key: &ast::Expr, items: &[Item<'_>], exprs: &[Expr]) -> Option<i64> {
    // A bare name can be the alias of another item.
    if matches!(key, ast::Expr::Column(_)) {
        return None;
    }
    (1_i64..)
        .zip(items.iter().zip(exprs))
        .find(|(_, (item, expr))| item.ast() == Some(key) && expr.is_deterministic())
        .map(|(position, _)| position)
}

/// The expression over the columns of a select list; `Err` names a column that the list does not tell.
fn over_output(expr: &Expr, selected: &[Expr], schema: &[ColumnRef]) -> Result<Expr, Box<ColumnRef>> {
    let expr = expr.clone().transform(&mut |expr| match selected.iter().position(|own| same(own, &expr)) {
        Some(position) => Expr::Column(schema[position].clone()),
        None => from_displayed(expr, selected.iter().zip(schema)),
    });
    let mut missing = None;
    expr.columns(&mut |column| {
        if missing.is_none() && !schema.iter().any(|own| own.unique_id == column.unique_id) {
            missing = Some(Box::new(column.clone()));
        }
    });
    missing.map_or(Ok(expr), Err)
}

/// Whether an expression needs nothing beyond the select list but the counts by which MATCH ranks rows.
fn ranks_selected_columns(expr: &Expr, selected: &[Expr], schema: &[ColumnRef]) -> bool {
    let mut expr = expr.clone();
    expr.rewrite(&mut |part| {
        if let Expr::Function(call) = part
            && call.function.name == "fulltext_rank"
        {
            call.args.retain(|arg| arg.field_type_ref().is_string());
        }
    });
    over_output(&expr, selected, schema).is_ok()
}

/// SELECT STRAIGHT_JOIN.
pub(super) fn keep_join_order(plan: &mut Logical) {
    if let Logical::Join(join) = plan {
        join.straight = true;
    }
    for child in plan.children_mut() {
        deeper(|| keep_join_order(child));
    }
}

/// A select list that sets user variables is evaluated in the order of the result: `@n := @n + 1` numbers its rows. So
/// the rows are sorted before. So they are for any other effect, which then spares the rows beyond a limit. Gives what
/// is left to sort by.
fn sorted_first(
    plan: Logical,
    exprs: &[Expr],
    order: Vec<(Expr, bool)>,
    distinct: bool,
) -> (Logical, Vec<(Expr, bool)>) {
    let sets = exprs.iter().any(Expr::sets_variable);
    let acts = exprs.iter().any(Expr::has_effect) && order.iter().all(|(expr, _)| expr.is_deterministic());
    if !(sets || acts) || distinct || order.is_empty() || order.iter().any(|(expr, _)| expr.sets_variable()) {
        return (plan, order);
    }
    let by = order.into_iter().map(|(expr, desc)| SortItem { expr, desc }).collect();
    (Logical::Sort { child: Box::new(plan), by }, Vec::new())
}
