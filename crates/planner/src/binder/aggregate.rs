//! Aggregates of a query block: found by their syntax before the block is grouped, bound once, read by column.

use tidewater_expr::internal::{displayed_as, keep_aggregate_digits};
use tidewater_expr::{AggregateCall, AggregateFunction, Expr, SortItem};
use tidewater_parser::ast;
use tidewater_types::deeper;

use super::query::{at_position, position_of};
use super::{Binder, BoundAggregate, Env};
use crate::PlanError;

impl Binder<'_> {
    /// An aggregate where its result is used.
    pub(super) fn bind_aggregate_use(
        &mut self,
        env: &mut Env<'_>,
        call: &ast::AggregateCall,
    ) -> Result<Expr, PlanError> {
        let found = env.aggregates.and_then(|all| all.iter().find(|bound| bound.ast == *call));
        if let Some(found) = found {
            return Ok(displayed_as(Expr::Column(found.column.clone()), &found.displayed));
        }
        if let Some(value) = super::any_value::argument(call) {
            return self.bind_any_value(env, call, value);
        }
        match self.home_of(call, &env.scope, false) {
            Some(level) => self.bind_outer_aggregate(level, call),
            None => Err(PlanError::InvalidGroupFunction),
        }
    }

    /// An aggregate over the rows of `env`, where aggregates are not allowed again.
    pub(super) fn bind_aggregate(
        &mut self,
        env: &mut Env<'_>,
        call: &ast::AggregateCall,
    ) -> Result<AggregateCall, PlanError> {
        self.check_aggregate_syntax(call)?;
        let mut args = Vec::new();
        for arg in &call.args {
            args.push(self.bind_expr(env, arg)?);
        }
        if call.args.is_empty() {
            args.push(Expr::int(1));
        }
        let function = aggregate_function(call.function)?;
        if let (AggregateFunction::ApproxPercentile, [_, percent]) = (function, &mut args[..]) {
            *percent = percent.clone().fold(self.cx.eval);
        }
        self.check_call(function.name(), &args)?;
        let mut order_by = Vec::new();
        for item in &call.order_by {
            // `ORDER BY 2` means the second argument.
            let expr = match position_of(&item.expr) {
                None => self.bind_expr(env, &item.expr)?,
                Some(position) => at_position(&args, position, "order clause")?.clone(),
            };
            order_by.push(SortItem { expr, descending: item.descending });
        }
        // MySQL removes duplicates with a search tree, and applications rely on the resulting order.
        if function == AggregateFunction::GroupConcat && call.distinct && order_by.is_empty() {
            let keys =
                args.iter().filter(|arg| self.is_repeatable(arg) && crate::expr_tools::has_columns(arg));
            order_by.extend(keys.map(|arg| SortItem { expr: arg.clone(), descending: false }));
        }
        if function == AggregateFunction::GroupConcat && args.len() > 1 {
            args = args.into_iter().map(|arg| self.computed.with_claim(arg)).collect();
        }
        let mut bound = AggregateCall::new(function, args, call.distinct, self.cx.eval)?;
        bound.args.iter_mut().for_each(|arg| self.computed.keep_number_in_json(arg));
        bound.order_by = order_by;
        if let Some(separator) = &call.separator {
            bound.separator.clone_from(separator);
        }
        Ok(bound)
    }

    /// Binds a query whose results are assigned or computed with, for [`super::keep_selected_digits`].
    pub(crate) fn bind_consumed<T>(&mut self, query: &ast::Query, bind: impl FnOnce(&mut Self) -> T) -> T {
        let around = self.consumed_blocks.len();
        self.consumed_blocks.extend(query.as_select().map(std::ptr::from_ref));
        let bound = bind(self);
        self.consumed_blocks.truncate(around);
        bound
    }

    /// Whether the hidden digits of the block's aggregates can matter. They cost a rounding step for each group.
    pub(super) fn computes_with_aggregates(&self, select: &ast::Select, order_by: &[ast::OrderItem]) -> bool {
        let computes = |expr: &ast::Expr| !matches!(expr, ast::Expr::Aggregate(_)) && has_aggregate(expr);
        select.having.is_some()
            || self.consumed_blocks.contains(&std::ptr::from_ref(select))
            || super::select_list::listed_exprs(select)
                .chain(order_by.iter().map(|item| &item.expr))
                .any(computes)
    }

    /// Binds the aggregates that `found` lists, each once.
    pub(super) fn bind_aggregates(
        &mut self,
        env: &mut Env<'_>,
        found: Vec<&ast::AggregateCall>,
        keeps_digits: bool,
    ) -> Result<(Vec<BoundAggregate>, Vec<AggregateCall>), PlanError> {
        let (mut uses, mut calls): (Vec<BoundAggregate>, Vec<AggregateCall>) = (Vec::new(), Vec::new());
        for call in found {
            if uses.iter().any(|bound| bound.ast == *call) {
                continue;
            }
            let mut bound = self.bind_aggregate(env, call)?;
            let displayed = bound.field_type.clone();
            if keeps_digits {
                keep_aggregate_digits(&mut bound, self.cx.eval);
            }
            let column = self.computed_column(bound.field_type.clone());
            self.computed.note_claims(&column, &bound.args);
            uses.push(BoundAggregate { ast: call.clone(), column, displayed });
            calls.push(bound);
        }
        Ok((uses, calls))
    }
}

pub(super) fn aggregate_function(function: ast::AggregateFunction) -> Result<AggregateFunction, PlanError> {
    use ast::AggregateFunction as A;
    Ok(match function {
        A::Count => AggregateFunction::Count,
        A::Sum => AggregateFunction::Sum,
        A::Avg => AggregateFunction::Avg,
        A::Min => AggregateFunction::Min,
        A::Max => AggregateFunction::Max,
        A::GroupConcat => AggregateFunction::GroupConcat,
        A::BitAnd => AggregateFunction::BitAnd,
        A::BitOr => AggregateFunction::BitOr,
        A::BitXor => AggregateFunction::BitXor,
        A::StddevPop => AggregateFunction::StddevPop,
        A::StddevSamp => AggregateFunction::StddevSamp,
        A::VarPop => AggregateFunction::VarPop,
        A::VarSamp => AggregateFunction::VarSamp,
        A::AnyValue => AggregateFunction::AnyValue,
        A::JsonArrayAgg => AggregateFunction::JsonArrayAgg,
        A::JsonObjectAgg => AggregateFunction::JsonObjectAgg,
        A::ApproxCountDistinct => AggregateFunction::ApproxCountDistinct,
        A::ApproxPercentile => AggregateFunction::ApproxPercentile,
    })
}

/// Adds the aggregates of an expression, those in subqueries not included: they are the subqueries' own.
pub(super) fn find_aggregates<'e>(expr: &'e ast::Expr, found: &mut Vec<&'e ast::AggregateCall>) {
    if let ast::Expr::Aggregate(call) = expr {
        // ANY_VALUE of an aggregate is an ordinary function.
        let before = found.len();
        if !forms_group(call) {
            call.args.iter().for_each(|arg| deeper(|| find_aggregates(arg, found)));
        }
        if !found[before..].iter().copied().any(forms_group) {
            found.truncate(before);
            found.push(call);
        }
        return;
    }
    for child in expr.children() {
        deeper(|| find_aggregates(child, found));
    }
}

/// Whether a call makes a block grouped. ANY_VALUE is an aggregate only in a block that is grouped anyway.
pub(super) fn forms_group(call: &ast::AggregateCall) -> bool {
    call.function != ast::AggregateFunction::AnyValue
}

pub(super) fn has_aggregate(expr: &ast::Expr) -> bool {
    let mut found = Vec::new();
    find_aggregates(expr, &mut found);
    found.into_iter().any(forms_group)
}

pub(super) fn is_aggregated(select: &ast::Select) -> bool {
    !select.group_by.is_empty()
        || super::select_list::listed_exprs(select).chain(&select.having).any(has_aggregate)
}
