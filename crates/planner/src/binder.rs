//! From the syntax tree to a logical plan: names become columns, and every query block becomes a chain of operators.
//!
//! The binder walks the statement in the order SQL gives meaning to it: FROM, WHERE, GROUP BY, the select list, HAVING,
//! DISTINCT, ORDER BY, LIMIT. A subquery inside an expression becomes a join (or an apply, when it refers to outer
//! columns) above the plan built so far; the expression then reads the join's columns.
//!
//! After grouping, *all* columns of the input stay visible, as "first row" aggregates under their own ids; pruning
//! removes those nobody asked for. So expressions mean the same before and after grouping, and ONLY_FULL_GROUP_BY is a
//! separate check.

mod access;
mod aggregate;
mod any_value;
mod assignments;
mod branch;
mod common_table;
mod comparison;
mod constant_rows;
mod definition;
mod derived_order;
mod distinct_order;
mod dml;
mod errors;
mod expr;
pub(crate) mod file;
mod from;
mod fulltext;
mod function;
mod grouping;
mod hints;
mod insertable_view;
mod interleaved;
mod json_table;
mod literal;
mod locking;
mod merged_digits;
mod mode_effect;
mod on_duplicate;
mod optional_calls;
pub(crate) mod origins;
mod outer_aggregate;
mod partition;
mod query;
mod recursion;
#[cfg(test)]
mod registry_tests;
mod result_type;
mod rollup;
mod row_query;
mod scope;
mod select;
pub(crate) mod select_list;
mod sequence;
mod set_operation;
mod stored_function;
mod strict;
mod subquery;
mod temporal_numbers;
mod tested;
pub(crate) mod untyped;
mod updatable_view;
mod variables;
mod view;
mod view_check;
mod window;
mod written;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_types::{FieldType, deeper};

use crate::logical::Logical;
use crate::{AccessedTable, PlanContext, PlanError};

use common_table::CommonTable;

pub(crate) use comparison::is_whole;
pub(crate) use definition::gives_same_values;
pub(crate) use dml::keep_selected_digits;
pub(crate) use dml::{BoundDml, BoundSource, DmlKind, WriteTarget};
pub(crate) use literal::{decimal_literal, integer_type, string_literal, type_of_datum};
pub(crate) use outer_aggregate::{BlockAggregates, OuterBlock};
pub(crate) use query::{Bound, limit_value};
pub(crate) use scope::{Scope, ScopeColumn};
pub use updatable_view::{has_outer_join, is_updatable};
pub use view::defining_client_charset;
pub(crate) use view_check::{BoundViewCheck, ViewTest};

/// Subqueries and views may nest this deep; MySQL allows 63 levels.
const DEPTH_MAX: usize = 128;

/// After so many expressions the binder looks whether the statement was killed.
const STEPS_PER_CHECK: usize = 1024;

/// Binds one statement.
pub(crate) struct Binder<'a> {
    pub(crate) cx: &'a PlanContext<'a>,
    next_id: u64,
    /// Slots of outer columns that inner plans read, by column id.
    slots: BTreeMap<u64, usize>,
    computed: result_type::ComputedColumns,
    /// The query blocks around the current one, innermost last.
    outer: Vec<OuterBlock>,
    /// The tables before the one that is bound in this FROM clause, which LATERAL shows.
    beside: Vec<Rc<Scope>>,
    /// Common table expressions in sight, innermost last.
    common_tables: Vec<CommonTable>,
    /// A block without groups whose subquery aggregates its rows.
    to_be_grouped: Option<*const ast::Select>,
    /// Such blocks, once they are known.
    grouped_by_subqueries: Vec<*const ast::Select>,
    /// The blocks being bound whose results are assigned or computed with, and so need their hidden digits.
    consumed_blocks: Vec<*const ast::Select>,
    /// The ORDER BY clauses of the subqueries and set operands being bound that have no LIMIT, and so no effect.
    unused_orders: Vec<*const ast::OrderItem>,
    /// The blocks being bound that are subqueries of predicates, unless HAVING or LIMIT depends on their groups.
    tested_blocks: Vec<(*const ast::Select, tested::Test)>,
    /// The subqueries of `IN` in the conditions being bound whose rows are rejected alike for NULL and for false.
    two_valued_queries: Vec<*const ast::Query>,
    /// What the statement touches.
    pub(crate) tables: Vec<AccessedTable>,
    pub(crate) columns: std::collections::BTreeSet<(AccessedTable, Arc<str>)>,
    /// One of them has an index that can be searched by known values only, not by parameters.
    has_search_index: bool,
    /// Whether the plan may be used again.
    pub(crate) cacheable: bool,
    /// The plan is reused only for the same values of the parameters, so it may contain them.
    pub(crate) has_fixed_values: bool,
    /// Parameters that were taken for integers.
    pub(crate) whole_parameters: Vec<usize>,
    /// Set if the parameters stand for literals of a text statement.
    pub(crate) template: Option<crate::ValueDependence>,
    /// Whether an enclosing expression will be reported to the template, with all its operands.
    is_computing: bool,
    pub(crate) variables: variables::Variables,
    /// For TRACE PLAN.
    pub(crate) trace: Option<Vec<crate::TraceStep>>,
    /// For advice on the statement.
    pub(crate) origins: Option<origins::ColumnOrigins>,
    depth: usize,
    /// Expressions bound so far.
    steps: usize,
    /// The views whose queries are being bound, innermost last.
    views: Vec<tidewater_codec::TableId>,
    /// The FROM clause is one whose tables may be written or locked: they get all their columns.
    writing: bool,
    /// Stored tables of such a statement.
    sources: Vec<written::SourceNote>,
    /// Tables and views of such a clause that need the SELECT privilege unless they turn out to be written.
    pending_reads: Vec<AccessedTable>,
    /// The tables that the subqueries of an INSERT, UPDATE or DELETE read without materializing them.
    subquery_reads: Option<Vec<written::SubqueryRead>>,
    /// The FROM clause of the query block that was completed last, unless that block is grouped.
    last_ungrouped_scope: Option<Rc<Scope>>,
    /// Set while the query that tests a row against a view is bound.
    view_test: Option<ViewTest>,
    /// An expression from a table definition is being bound.
    in_stored_expr: bool,
    /// The column of the last call of a stored function; 0 before the first.
    newest_call: u64,
    grouped_calls: Vec<stored_function::GroupedCall>,
    /// The columns that tell whether a row takes the branch of a subquery.
    guards: BTreeSet<u64>,
    /// Of the subquery that is bound and not joined yet.
    subquery_hint: Option<crate::hints::SubqueryHint>,
    /// The query being bound calls RAND(), UUID() or their like, outside of its derived tables.
    calls_volatile: std::cell::Cell<bool>,
    /// Hints for the views of this FROM clause that are not bound yet, by their aliases.
    view_hints: Vec<(ast::Ident, Vec<ast::Hint>)>,
    /// `NTH_PLAN(n)`.
    pub(crate) nth_plan: Option<u64>,
}

/// Where an expression stands while it is bound.
pub(crate) struct Env<'s> {
    pub(crate) scope: Rc<Scope>,
    /// What subqueries see of the block, where that is more than `scope`.
    pub(crate) scope_of_subqueries: Option<Rc<Scope>>,
    /// The select list's aliases as subqueries see them: behind the block's columns.
    pub(crate) aliases_of_subqueries: Option<Rc<Scope>>,
    /// The plan so far; subqueries join themselves to it.
    pub(crate) plan: Logical,
    /// The clause, as error 1054 calls it.
    pub(crate) clause: &'static str,
    /// The block's aggregates, where they are allowed.
    pub(crate) aggregates: Option<&'s [BoundAggregate]>,
    /// What subqueries add to them.
    pub(crate) added_aggregates: Option<Rc<BlockAggregates>>,
    /// The select list's aliases, where they are in sight.
    pub(crate) aliases: &'s [(Arc<str>, Expr)],
    /// Aliases hide columns (ORDER BY), or the other way round.
    pub(crate) alias_first: bool,
    /// The block's window functions, where they are allowed.
    pub(crate) windows: Vec<window::BoundWindow>,
    /// The levels of the block's groups, for GROUPING().
    pub(crate) rollup: Option<Rc<rollup::Rollup>>,
    /// The rows to be inserted, for VALUES(column).
    pub(crate) new_row: Option<&'s Scope>,
}

/// An aggregate call of the current block and the column that holds its result.
pub(crate) struct BoundAggregate {
    pub(crate) ast: ast::AggregateCall,
    pub(crate) column: ColumnRef,
    /// The type of the result, which has fewer decimal places than `column` if that keeps hidden digits.
    pub(crate) displayed: tidewater_types::FieldType,
}

impl<'a> Binder<'a> {
    pub(crate) fn new(cx: &'a PlanContext<'a>) -> Self {
        Binder {
            cx,
            next_id: 1,
            slots: BTreeMap::new(),
            computed: Default::default(),
            outer: Vec::new(),
            beside: Vec::new(),
            common_tables: Vec::new(),
            to_be_grouped: None,
            grouped_by_subqueries: Vec::new(),
            consumed_blocks: Vec::new(),
            unused_orders: Vec::new(),
            tested_blocks: Vec::new(),
            two_valued_queries: Vec::new(),
            tables: Vec::new(),
            columns: Default::default(),
            has_search_index: false,
            cacheable: true,
            has_fixed_values: false,
            whole_parameters: Vec::new(),
            template: None,
            is_computing: false,
            variables: Default::default(),
            trace: None,
            origins: None,
            depth: 0,
            steps: 0,
            views: Vec::new(),
            writing: false,
            sources: Vec::new(),
            pending_reads: Vec::new(),
            subquery_reads: None,
            last_ungrouped_scope: None,
            view_test: None,
            in_stored_expr: false,
            newest_call: 0,
            grouped_calls: Vec::new(),
            guards: BTreeSet::new(),
            subquery_hint: None,
            calls_volatile: false.into(),
            view_hints: Vec::new(),
            nth_plan: None,
        }
    }

    /// The next free column id.
    pub(crate) fn next_column_id(&self) -> u64 {
        self.next_id
    }

    pub(crate) fn slot_count(&self) -> usize {
        self.slots.len()
    }

    /// Column ids below are taken.
    pub(crate) fn set_next_column_id(&mut self, next: u64) {
        self.next_id = next;
    }

    /// A column nobody has yet.
    fn new_column(&mut self, name: impl Into<Arc<str>>, field_type: FieldType) -> ColumnRef {
        let unique_id = self.next_id;
        self.next_id += 1;
        ColumnRef { unique_id, index: 0, field_type, name: name.into() }
    }

    /// A column for a computed value.
    pub(crate) fn computed_column(&mut self, field_type: FieldType) -> ColumnRef {
        let name = format!("Column#{}", self.next_id);
        self.new_column(name, field_type)
    }

    fn call(&self, name: &str, args: Vec<Expr>) -> Result<Expr, PlanError> {
        let args = self.computed.rank_variables(name, args);
        let mut expr = self.computed.build_call(args, |args| {
            self.check_call(name, &args)?;
            crate::expr_tools::call(name, args, self.cx.eval)
        })?;
        if let Expr::Function(call) = &mut expr {
            call.args.iter_mut().for_each(|arg| self.computed.keep_number_in_json(arg));
        }
        // These three mostly read a value, and are no reason to run a subquery again.
        if let Expr::Function(call) = &expr
            && !call.function.is_deterministic()
            && !matches!(call.function.name, "getvar" | "sysdate" | "last_insert_id")
        {
            self.calls_volatile.set(true);
        }
        Ok(expr)
    }

    /// Runs `bind` one level deeper.
    fn deeper<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T, PlanError>) -> Result<T, PlanError> {
        if self.depth >= DEPTH_MAX {
            return Err(PlanError::TooDeep);
        }
        self.depth += 1;
        let result = deeper(|| bind(self));
        self.depth -= 1;
        result
    }

    /// Counts a step, and stops a statement that was killed.
    fn step(&mut self) -> Result<(), PlanError> {
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_PER_CHECK) {
            self.cx.eval.check_killed()?;
        }
        Ok(())
    }
}
