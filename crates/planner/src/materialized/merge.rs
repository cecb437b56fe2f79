//! Computes the groups of a query from those of a view and the rows that have changed since its refresh.
//!
//! ```text
//!  the view's groups ───────────────┐
//!  the query over the added rows ───┼─► union ─► group by the query's keys ─► drop empty groups ─► results, doubt
//!  the query over the removed rows ─┘
//! ```
//!
//! Removed rows subtract from counts and sums. Two things cannot be subtracted, and make a group *doubtful*, after
//! which the query reads the tables instead: a removed row that may have held the minimum or maximum, and one that may
//! have been the last to spell a key as the view does ('a' or 'A').

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_expr::internal::{forced_cast, sorts_by_instant};
use tidewater_expr::{
    AggregateCall, AggregateFunction as Function, AggregateMode, ColumnRef, Expr, build_cast,
};
use tidewater_plan::ScanColumn;
use tidewater_types::{Datum, EvalType, FieldType, TypeCode, TypeFlags, deeper};

use super::block::Block;
use super::{ADDED_ROWS, REMOVED_ROWS, View};
use crate::binder::Binder;
use crate::equality::{equal_is_identical, in_form_of, is_same_form};
use crate::expr_tools::{call, disjunction, same};
use crate::logical::{Aggregation, Logical};

/// The rows that are expected to be added, and to be removed, between two refreshes.
const CHANGED_ROWS: f64 = 50.0;

/// The plan of the groups.
pub(super) struct Merged {
    /// Gives the columns of the query's aggregation, and then whether the group is doubtful.
    pub(super) plan: Logical,
    /// The working table that holds its result.
    pub(super) table: u64,
    pub(super) changing: Arc<TableInfo>,
    pub(super) columns: Vec<(ScanColumn, ColumnRef)>,
}

/// Returns the plan of the groups, and the node that reads them in place of `query`. `rows` is the input of `query`.
pub(super) fn merge(
    binder: &mut Binder<'_>,
    view: &View,
    rows: &Block,
    query: &Aggregation,
) -> Option<(Merged, Logical)> {
    let mut merger = Merger {
        binder,
        view,
        rows,
        inputs: Vec::new(),
        keys: Vec::new(),
        totals: Vec::new(),
        averages: Vec::new(),
        doubts: Vec::new(),
    };
    let count = merger.count(&Expr::int(1))?;
    let mut results: Vec<Expr> =
        query.aggregates.iter().map(|(own, _)| merger.aggregate(own)).collect::<Option<_>>()?;
    for (key, _) in &query.group_by {
        results.push(merger.key(key)?);
    }
    let shown = query.schema();
    results
        .iter()
        .zip(&shown)
        .all(|(own, shown)| is_same_form(own.field_type_ref(), &shown.field_type))
        .then_some(())?;
    let doubt = disjunction(std::mem::take(&mut merger.doubts), merger.binder.cx.eval).ok()?;
    results.push(doubt);

    let changing = Arc::clone(rows.largest_table()?);
    let (mut added, mut removed) = (query.child.clone(), query.child.clone());
    let columns = read_changes(&mut added, &changing, ADDED_ROWS)?;
    read_changes(&mut removed, &changing, REMOVED_ROWS)?;
    let groups = merger.groups([view.scan.clone(), added, removed], count)?;

    let schema = results.iter().map(|result| binder.computed_column(result.field_type())).collect();
    let plan = Logical::Projection { child: Box::new(groups), exprs: results, schema };
    let table = binder.next_column_id();
    binder.set_next_column_id(table + 1);
    let key: BTreeSet<u64> = query.group_by.iter().map(|(_, column)| column.unique_id).collect();
    let positions = (0..shown.len()).collect();
    let reader = Logical::WorkingTable {
        table,
        schema: shown,
        positions,
        rows: 1.0,
        keys: vec![key],
        ndv: Vec::new(),
    };
    Some((Merged { plan, table, changing, columns }, reader))
}

/// Makes a plan read a working table in place of `table`. Returns the columns that the working table must have.
fn read_changes(plan: &mut Logical, table: &TableInfo, number: u64) -> Option<Vec<(ScanColumn, ColumnRef)>> {
    let Logical::DataSource(source) = plan else {
        return plan
            .children_mut()
            .into_iter()
            .find_map(|child| deeper(|| read_changes(child, table, number)));
    };
    if source.table.info.id != table.id {
        return None;
    }
    let (columns, conditions) = (source.columns.clone(), source.conditions.clone());
    let changes = Logical::WorkingTable {
        table: number,
        schema: columns.iter().map(|(_, column)| column.clone()).collect(),
        positions: (0..columns.len()).collect(),
        rows: CHANGED_ROWS,
        keys: Vec::new(),
        ndv: Vec::new(),
    };
    *plan = changes.filtered(conditions);
    Some(columns)
}

/// The value of a column of the union in a group of the view, an added row and a removed row. `None` is NULL.
type Parts = [Option<Expr>; 3];

struct Merger<'m, 'b> {
    binder: &'m mut Binder<'b>,
    view: &'m View,
    rows: &'m Block,
    /// The columns of the union.
    inputs: Vec<([Expr; 3], ColumnRef)>,
    keys: Vec<ColumnRef>,
    totals: Vec<(AggregateCall, ColumnRef)>,
    /// They are computed from totals by a second aggregation, because a partial average drops the sum if its count is
    /// not positive.
    averages: Vec<(AggregateCall, ColumnRef)>,
    doubts: Vec<Expr>,
}

impl Merger<'_, '_> {
    fn aggregate(&mut self, whole: &AggregateCall) -> Option<Expr> {
        let [arg] = &whole.args[..] else { return None };
        if whole.distinct || !arg.is_deterministic() || arg.is_correlated() {
            return None;
        }
        match whole.function {
            Function::Count => self.count(arg),
            Function::Sum => {
                let (count, sum) = self.count_and_sum(whole, arg)?;
                let (has_values, own) = (self.call("gt", [count, Expr::int(0)])?, sum.field_type());
                Some(in_form(self.call("if", [has_values, sum, null(&own)])?, &own))
            }
            Function::Avg => {
                let (count, sum) = self.count_and_sum(whole, arg)?;
                let column = self.binder.computed_column(whole.field_type.clone());
                let average =
                    AggregateCall { args: vec![count, sum], mode: AggregateMode::Final, ..whole.clone() };
                self.averages.push((average, column.clone()));
                Some(Expr::Column(column))
            }
            Function::Min | Function::Max => self.extreme(whole.function, arg),
            _ => None,
        }
    }

    fn count(&mut self, arg: &Expr) -> Option<Expr> {
        let (view, rows) = (self.view, self.rows);
        let counts_rows = |(own, _): &&(AggregateCall, ColumnRef)| {
            own.function == Function::Count
                && !own.distinct
                && own.args.iter().all(|arg| rows.is_never_null(arg))
        };
        let parts = if rows.is_never_null(&rows.resolved(arg)) {
            let (_, stored) = view.aggregates.iter().find(counts_rows)?;
            [Expr::Column(stored.clone()), Expr::int(1), Expr::int(-1)]
        } else {
            let is_null = self.call("isnull", [arg.clone()])?;
            let signed = |sign| self.call("if", [is_null.clone(), Expr::int(0), Expr::int(sign)]);
            [self.stored(Function::Count, arg)?, signed(1)?, signed(-1)?]
        };
        let total = self.total(Function::Sum, parts.map(Some))?;
        Some(build_cast(self.call("ifnull", [total, Expr::int(0)])?, FieldType::int().not_null()))
    }

    fn count_and_sum(&mut self, whole: &AggregateCall, arg: &Expr) -> Option<(Expr, Expr)> {
        let (stored, exact) = (self.stored(Function::Sum, arg)?, whole.partial_types().pop()?);
        // Floating-point sums depend on the order of their terms, and a stored sum of quotients is rounded.
        if exact.code != TypeCode::NewDecimal || !is_same_form(stored.field_type_ref(), &exact) {
            return None;
        }
        let added = build_cast(arg.clone(), exact);
        let removed = self.call("unaryminus", [added.clone()])?;
        Some((self.count(arg)?, self.total(Function::Sum, [Some(stored), Some(added), Some(removed)])?))
    }

    fn extreme(&mut self, function: Function, arg: &Expr) -> Option<Expr> {
        let own = arg.field_type_ref();
        // The least and greatest spelling of a key are only bounds.
        let is_bound =
            spelled(&self.rows.resolved(arg)).is_some_and(|text| self.view.values.column_of(text).is_some());
        if is_bound || own.eval_type() == EvalType::Json || own.code == TypeCode::Geometry || own.is_vector()
        {
            return None;
        }
        // A view without keys has a row even for no input, and that row must not contribute a constant.
        let has_keys = self.view.keys.as_ref().is_some_and(|keys| !keys.is_empty());
        let of_keys = || self.view.value(&self.rows.resolved(arg)).filter(|_| has_keys);
        let stored = self.stored(function, arg).or_else(of_keys)?;
        let extreme = self.total(function, [Some(stored), Some(arg.clone()), None])?;
        let reaches = if function == Function::Min { "le" } else { "ge" };
        let removed = self.total(function, [None, None, Some(arg.clone())])?;
        let mut doubt = self.call(reaches, [removed, extreme.clone()])?;
        // An update of other columns removes the extreme and adds it again. Comparisons see local times, which can
        // be equal or reversed for two instants.
        if equal_is_identical(own) && !sorts_by_instant(own, self.binder.cx.eval.time_zone()) {
            let added = self.total(function, [None, Some(arg.clone()), None])?;
            let is_restored = self.call("istrue", [self.call(reaches, [added, extreme.clone()])?])?;
            doubt = self.call("and", [doubt, self.call("not", [is_restored])?])?;
        }
        self.doubts.push(doubt);
        Some(extreme)
    }

    fn key(&mut self, key: &Expr) -> Option<Expr> {
        let resolved = self.rows.resolved(key);
        let stored = self.view.value(&resolved)?;
        let own = key.field_type_ref();
        if !equal_is_identical(own) && !matches!(own.code, TypeCode::Enum | TypeCode::Set) {
            (own.eval_type() == EvalType::String).then_some(())?;
            let bytes = |text: &Expr| Some(forced_cast(text.clone(), FieldType::binary_string()));
            let spelling = |function| match self.view.values.column_of(&resolved) {
                Some(_) => self.spelling(function, &resolved),
                // All rows of one of the view's groups give identical values.
                None => bytes(&stored),
            };
            let (least, greatest) = (spelling(Function::Min)?, spelling(Function::Max)?);
            let least = self.total(Function::Min, [Some(least), bytes(key), None])?;
            let greatest = self.total(Function::Max, [Some(greatest), bytes(key), None])?;
            let has_lost_row = self.total(Function::Max, [None, None, Some(Expr::int(1))])?;
            self.doubts.push(self.call("and", [has_lost_row, self.call("ne", [least, greatest])?])?);
        }
        let column = self.input([Some(stored), Some(key.clone()), Some(key.clone())])?;
        if !self.keys.contains(&column) {
            self.keys.push(column.clone());
        }
        Some(Expr::Column(column))
    }

    /// The view's column with the least or greatest spelling of a key.
    fn spelling(&self, function: Function, key: &Expr) -> Option<Expr> {
        let mut all = self.view.aggregates.iter();
        let (_, column) = all.find(|(own, _)| {
            own.function == function && spelled(&own.args[0]).is_some_and(|text| same(text, key))
        })?;
        Some(Expr::Column(column.clone()))
    }

    /// The view's column with an aggregate of `arg`.
    fn stored(&self, function: Function, arg: &Expr) -> Option<Expr> {
        let arg = self.rows.resolved(arg);
        let is_wanted = |own: &AggregateCall| {
            own.function == function && !own.distinct && matches!(&own.args[..], [own] if same(own, &arg))
        };
        self.view
            .aggregates
            .iter()
            .find(|(own, _)| is_wanted(own))
            .map(|(_, column)| Expr::Column(column.clone()))
    }

    /// Aggregates a column of the union.
    fn total(&mut self, function: Function, parts: Parts) -> Option<Expr> {
        let input = Expr::Column(self.input(parts)?);
        if let Some((_, known)) =
            self.totals.iter().find(|(own, _)| own.function == function && same(&own.args[0], &input))
        {
            return Some(Expr::Column(known.clone()));
        }
        let total = AggregateCall::new(function, vec![input], false, self.binder.cx.eval).ok()?;
        let column = self.binder.computed_column(total.field_type.clone());
        self.totals.push((total, column.clone()));
        Some(Expr::Column(column))
    }

    /// Returns the column of the union that has these values, and adds it if necessary.
    fn input(&mut self, parts: Parts) -> Option<ColumnRef> {
        let mut field_type = parts.iter().flatten().next()?.field_type();
        field_type.flags.remove(TypeFlags::NOT_NULL);
        let parts = parts.map(|part| part.map_or_else(|| null(&field_type), |own| in_form(own, &field_type)));
        if let Some((_, known)) =
            self.inputs.iter().find(|(own, _)| own.iter().zip(&parts).all(|(a, b)| same(a, b)))
        {
            return Some(known.clone());
        }
        let column = self.binder.computed_column(field_type);
        self.inputs.push((parts, column.clone()));
        Some(column)
    }

    /// Returns the groups that still have rows, with their keys, totals and averages.
    fn groups(self, sources: [Logical; 3], count: Expr) -> Option<Logical> {
        let has_rows = self.call("gt", [count, Expr::int(0)])?;
        let Self { binder, inputs, keys, totals, mut averages, .. } = self;
        let operand = |(at, source): (usize, Logical)| {
            let exprs: Vec<Expr> = inputs.iter().map(|(parts, _)| parts[at].clone()).collect();
            let schema = exprs.iter().map(|expr| binder.computed_column(expr.field_type())).collect();
            Logical::Projection { child: Box::new(source), exprs, schema }
        };
        let children = sources.into_iter().enumerate().map(operand).collect();
        let child =
            Logical::Union { children, schema: inputs.into_iter().map(|(_, column)| column).collect() };
        let group_by: Vec<_> = keys.into_iter().map(|key| (Expr::Column(key.clone()), key)).collect();
        let passed: Vec<ColumnRef> = totals.iter().map(|(_, column)| column.clone()).collect();
        let grouping = Aggregation { child, group_by: group_by.clone(), aggregates: totals };
        let mut groups = Logical::Aggregation(Box::new(grouping));
        if !group_by.is_empty() {
            groups = groups.filtered(vec![has_rows]);
        }
        if averages.is_empty() {
            return Some(groups);
        }
        for column in passed {
            let value = vec![Expr::Column(column.clone())];
            averages
                .push((AggregateCall::new(Function::FirstRow, value, false, binder.cx.eval).ok()?, column));
        }
        Some(Logical::Aggregation(Box::new(Aggregation { child: groups, group_by, aggregates: averages })))
    }

    fn call<const N: usize>(&self, name: &str, args: [Expr; N]) -> Option<Expr> {
        call(name, args.into(), self.binder.cx.eval).ok()
    }
}

/// The text of which an expression gives all bytes. BINARY(n) would truncate and pad it.
fn spelled(expr: &Expr) -> Option<&Expr> {
    let cast = expr.as_call("cast")?;
    cast.args
        .first()
        .filter(|_| cast.field_type.is_binary_string() && cast.field_type.code != TypeCode::String)
}

fn null(like: &FieldType) -> Expr {
    Expr::Literal { value: Datum::Null, field_type: like.clone() }
}

/// Unlike [`in_form_of`], this leaves a value alone that is longer than the type says.
fn in_form(expr: Expr, to: &FieldType) -> Expr {
    if is_same_form(expr.field_type_ref(), to) { expr } else { in_form_of(expr, to) }
}
