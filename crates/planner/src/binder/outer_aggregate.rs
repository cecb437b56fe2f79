//! Aggregates of a block that stand in its subqueries: `SELECT k FROM t GROUP BY k HAVING EXISTS (SELECT 1 FROM u WHERE
//! u.a = max(t.a))`.
//!
//! As in MySQL, an aggregate belongs to the outermost block around it that may have aggregates at the place of the
//! subquery, but to none that does not see all columns it reads. An aggregate that reads a column of its own block, or
//! none at all, belongs there. The alias of an outer select list does not count as a column.
//!
//! The outer block is grouped before its subqueries are bound. What these add goes into its aggregation afterwards; a
//! block that had no groups up to there is bound again, as one group.

use std::cell::RefCell;
use std::rc::Rc;

use tidewater_expr::internal::{displayed_as, keep_aggregate_digits};
use tidewater_expr::{AggregateCall, ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_types::deeper;

use super::select::{find_names, has_subquery};
use super::{Binder, Bound, Env, Scope};
use crate::PlanError;
use crate::logical::Logical;

/// A query block around the one that is bound.
#[derive(Clone)]
pub(crate) struct OuterBlock {
    pub(super) scope: Rc<Scope>,
    /// Its aggregates, where the subquery stands in a place that may have some.
    aggregates: Option<Rc<BlockAggregates>>,
    /// `scope` holds the aliases of the next block's select list.
    is_select_list: bool,
    /// The row to be inserted, if the block is an ON DUPLICATE KEY UPDATE.
    pub(super) new_row: Option<Rc<Scope>>,
}

/// The aggregates that subqueries add to a block.
pub(crate) struct BlockAggregates {
    select: *const ast::Select,
    is_grouped: bool,
    /// The rows that are grouped.
    input: Rc<Scope>,
    known: RefCell<Vec<(ast::AggregateCall, Expr)>>,
    /// Those that the block's plan lacks yet.
    added: RefCell<Vec<(AggregateCall, ColumnRef)>>,
}

impl BlockAggregates {
    /// Of the select list and the clauses behind it. `input` are the rows before they are grouped.
    pub(super) fn new(select: &ast::Select, is_grouped: bool, input: &Rc<Scope>) -> Rc<Self> {
        let input = Rc::clone(input);
        Rc::new(BlockAggregates {
            select,
            is_grouped,
            input,
            known: RefCell::default(),
            added: RefCell::default(),
        })
    }
}

impl OuterBlock {
    /// A block that may have no aggregates here.
    pub(super) fn plain(scope: Rc<Scope>) -> Self {
        OuterBlock { scope, aggregates: None, is_select_list: false, new_row: None }
    }

    /// The aliases of the block that follows.
    pub(super) fn select_list(scope: Rc<Scope>) -> Self {
        OuterBlock { scope, aggregates: None, is_select_list: true, new_row: None }
    }

    pub(super) fn is_grouped(&self) -> bool {
        self.aggregates.as_ref().is_some_and(|block| block.is_grouped)
    }

    /// The block of this environment, as its subqueries see it.
    pub(super) fn of(env: &Env<'_>) -> Self {
        let scope = env.scope_of_subqueries.as_ref().unwrap_or(&env.scope);
        OuterBlock {
            scope: Rc::clone(scope),
            aggregates: env.added_aggregates.clone(),
            is_select_list: false,
            new_row: env.new_row.cloned().map(Rc::new),
        }
    }
}

impl Binder<'_> {
    /// Binds a SELECT, and binds it again if a subquery makes one group of its rows.
    pub(super) fn bind_select(
        &mut self,
        select: &ast::Select,
        order_by: &[ast::OrderItem],
        locks: &[ast::Locking],
    ) -> Result<Bound, PlanError> {
        let bound = self.bind_block(select, order_by, locks);
        let asked = self.to_be_grouped.take_if(|asked| std::ptr::eq(*asked, select));
        if bound.is_ok() || asked.is_none() {
            return bound;
        }
        // The place in memory stays this block's as long as the statement is bound.
        self.grouped_by_subqueries.push(select);
        self.bind_block(select, order_by, locks)
    }

    /// Whether a subquery aggregates the rows of the block.
    pub(super) fn is_grouped_by_subquery(&self, select: &ast::Select) -> bool {
        self.grouped_by_subqueries.iter().any(|grouped| std::ptr::eq(*grouped, select))
    }

    /// The outer block that an aggregate belongs to; `None` where that is the one with these columns.
    pub(super) fn home_of(
        &self,
        call: &ast::AggregateCall,
        scope: &Scope,
        may_be_here: bool,
    ) -> Option<usize> {
        if self.outer.is_empty() {
            return None;
        }
        let mut names = Vec::new();
        for input in inputs(call) {
            // In `SUM(COUNT(outer.a))` the inner call belongs to the outer block, and this one stays here.
            if has_subquery(input) || super::aggregate::has_aggregate(input) {
                return None;
            }
            find_names(input, &mut names);
        }
        let (mut innermost, mut reads_column) = (0, false);
        for name in names {
            let is_known = |scope: &Scope| !matches!(scope.resolve(name, "field list"), Ok(None));
            if is_known(scope) {
                return None;
            }
            let level = self.outer.iter().rposition(|block| is_known(&block.scope))?;
            innermost = innermost.max(level);
            reads_column |= !self.outer[level].is_select_list;
        }
        if may_be_here && !reads_column {
            return None;
        }
        (innermost..self.outer.len()).find(|level| self.outer[*level].aggregates.is_some())
    }

    /// The result of an aggregate of an outer block.
    pub(super) fn bind_outer_aggregate(
        &mut self,
        level: usize,
        call: &ast::AggregateCall,
    ) -> Result<Expr, PlanError> {
        let block = self.outer[level].aggregates.clone().ok_or(PlanError::InvalidGroupFunction)?;
        if !block.is_grouped {
            self.to_be_grouped = Some(block.select);
            return Err(PlanError::InvalidGroupFunction);
        }
        if let Some((_, result)) = block.known.borrow().iter().find(|(own, _)| own == call) {
            return Ok(result.clone());
        }
        let scope = self.with_aliases(&block.input, level, call)?;
        let inner = self.outer.split_off(level);
        let mut env = Env { scope, ..Env::empty("field list") };
        let bound = self.bind_aggregate(&mut env, call);
        self.outer.extend(inner);
        let mut bound = bound?;
        if !matches!(env.plan, Logical::Dual { .. }) {
            return Err(PlanError::Unsupported(
                "a stored function in an aggregate of an outer query".to_owned(),
            ));
        }
        let displayed = bound.field_type.clone();
        keep_aggregate_digits(&mut bound, self.cx.eval);
        let column = self.computed_column(bound.field_type.clone());
        self.computed.note_claims(&column, &bound.args);
        let result = displayed_as(self.correlated(&column), &displayed);
        block.known.borrow_mut().push((call.clone(), result.clone()));
        block.added.borrow_mut().push((bound, column));
        Ok(result)
    }

    /// The input of the block at `level`, with those aliases of its columns that `call` uses. Other aliases are
    /// computed only after the block is grouped.
    fn with_aliases(
        &self,
        input: &Rc<Scope>,
        level: usize,
        call: &ast::AggregateCall,
    ) -> Result<Rc<Scope>, PlanError> {
        let mut scope = Rc::clone(input);
        let Some(aliases) = self.outer[..level].last().filter(|block| block.is_select_list) else {
            return Ok(scope);
        };
        let mut names = Vec::new();
        inputs(call).for_each(|expr| find_names(expr, &mut names));
        for name in names {
            if scope.resolve(name, "field list")?.is_some() {
                continue;
            }
            let Some(alias) = aliases.scope.resolve(name, "field list")? else { continue };
            if !input.columns.iter().any(|own| own.read_id() == alias.read_id()) {
                let what = "the alias of an expression in an aggregate of an outer query";
                return Err(PlanError::Unsupported(what.to_owned()));
            }
            Rc::make_mut(&mut scope).columns.push(alias.clone());
        }
        Ok(scope)
    }

    /// Gives the block's aggregation what a subquery has added.
    pub(super) fn take_in_aggregates(env: &mut Env<'_>) {
        if let Some(block) = &env.added_aggregates {
            for (call, column) in block.added.take() {
                add_aggregate(&mut env.plan, call, column);
            }
        }
    }
}

fn inputs(call: &ast::AggregateCall) -> impl Iterator<Item = &ast::Expr> {
    call.args.iter().chain(call.order_by.iter().map(|item| &item.expr))
}

/// Adds an aggregate to the aggregation below subqueries, conditions and computed columns.
fn add_aggregate(plan: &mut Logical, call: AggregateCall, column: ColumnRef) {
    match plan {
        Logical::Aggregation(agg) => agg.aggregates.push((call, column)),
        Logical::Projection { child, exprs, schema } => {
            exprs.push(Expr::Column(column.clone()));
            schema.push(column.clone());
            deeper(|| add_aggregate(child, call, column));
        }
        other => {
            if let Some(input) = other.children_mut().into_iter().next() {
                deeper(|| add_aggregate(input, call, column));
            }
        }
    }
}
