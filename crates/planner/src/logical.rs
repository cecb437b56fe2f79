//! Logical plans: what the binder builds and the rules rewrite.
//!
//! Columns are told apart by [`ColumnRef::unique_id`]; positions mean nothing yet. An operator that hands columns on
//! unchanged (selection, join, sort, a grouped column of an aggregation) keeps their ids, so expressions need no
//! rewriting when operators move.

mod source;

use std::collections::BTreeSet;

use tidewater_expr::{AggregateCall, ColumnRef, EvalContext, Expr, TableFunction, WindowCall};
use tidewater_plan::{JoinKind, LockWait, SortItem, TableSource};
use tidewater_types::{TypeFlags, deeper};

pub(crate) use self::source::{ComputedColumn, DataSource, handle_scan_columns, place_scan_columns};
use crate::equality::{matches_one_value, matches_one_value_in_zone};
use crate::expr_tools::{begins_with, column_ids};
use crate::hints::SubqueryHint;

/// More keys than this are not followed through joins.
const KEYS_MAX: usize = 16;

/// One node.
#[derive(Debug)]
pub(crate) enum Logical {
    DataSource(Box<DataSource>),
    Selection {
        child: Box<Logical>,
        conditions: Vec<Expr>,
    },
    Projection {
        child: Box<Logical>,
        exprs: Vec<Expr>,
        schema: Vec<ColumnRef>,
    },
    Aggregation(Box<Aggregation>),
    Join(Box<Join>),
    /// UNION ALL: columns by position.
    Union {
        children: Vec<Logical>,
        schema: Vec<ColumnRef>,
    },
    Sort {
        child: Box<Logical>,
        by: Vec<SortItem>,
    },
    TopN {
        child: Box<Logical>,
        by: Vec<SortItem>,
        offset: u64,
        count: u64,
    },
    Limit {
        child: Box<Logical>,
        offset: u64,
        count: u64,
    },
    /// The levels of WITH ROLLUP.
    Expand(Box<Expand>),
    /// WITH RECURSIVE.
    Recursion(Box<Recursion>),
    /// The rows that a recursion found in the round before, or those of a table of a [`With`] around.
    WorkingTable {
        table: u64,
        schema: Vec<ColumnRef>,
        /// Where the columns stand in the table.
        positions: Vec<usize>,
        /// So many are expected.
        rows: f64,
        /// Sets of columns whose values no two rows share.
        keys: Vec<BTreeSet<u64>>,
        /// Distinct values by column id, as far as they are known.
        ndv: Vec<(u64, f64)>,
    },
    /// WITH, of whose tables several places read some.
    With(Box<With>),
    /// What a table function makes of each row.
    Generate(Box<Generate>),
    Window(Box<Window>),
    Dual {
        rows: u64,
        schema: Vec<ColumnRef>,
    },
    MaxOneRow {
        child: Box<Logical>,
    },
    Lock {
        child: Box<Logical>,
        targets: Vec<LockTarget>,
        wait: LockWait,
        shared: bool,
    },
}

/// Grouping. Gives the aggregates, then the keys.
#[derive(Clone, Debug)]
pub(crate) struct Aggregation {
    pub child: Logical,
    /// Keys and the columns that show them. A plain column keeps its id.
    pub group_by: Vec<(Expr, ColumnRef)>,
    pub aggregates: Vec<(AggregateCall, ColumnRef)>,
}

/// Repeats each row: with all keys, with all but the last one, .., with none. Gives the child's columns, then these.
#[derive(Clone, Debug)]
pub(crate) struct Expand {
    pub child: Logical,
    /// The keys and the columns that show them; NULL on levels that leave them out.
    pub keys: Vec<(Expr, ColumnRef)>,
    /// How many keys the row's level keeps.
    pub kept: ColumnRef,
}

/// A common table expression that reads itself: `first`, and then `step` over what came last, until nothing
/// new comes.
#[derive(Clone, Debug)]
pub(crate) struct Recursion {
    pub first: Logical,
    /// Reads the [`Logical::WorkingTable`] of this number. Columns by position.
    pub step: Logical,
    pub table: u64,
    pub schema: Vec<ColumnRef>,
    pub distinct: bool,
    pub rounds_max: u64,
}

/// Gives the rows of the child, whose [`Logical::WorkingTable`]s of these numbers read `tables`. Each of these is
/// computed once, and may read those before it. Columns by position.
#[derive(Clone, Debug)]
pub(crate) struct With {
    pub tables: Vec<(u64, Logical)>,
    pub child: Logical,
}

/// Gives the child's columns, then the function's.
#[derive(Clone, Debug)]
pub(crate) struct Generate {
    pub child: Logical,
    pub function: TableFunction,
    pub args: Vec<Expr>,
    pub columns: Vec<ColumnRef>,
    /// A row of which the function makes none comes out once, padded with NULL.
    pub outer: bool,
    /// No two of all rows are equal.
    pub has_distinct_rows: bool,
    /// It is a call that is made only if its result is read.
    pub is_optional: bool,
    /// The child's columns that only the arguments read. They are not returned.
    pub consumed: BTreeSet<u64>,
}

/// Window functions with the same partitions and order. Gives the child's columns, then theirs.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    pub child: Logical,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortItem>,
    pub calls: Vec<(WindowCall, ColumnRef)>,
}

impl Window {
    /// The order in which it takes and gives its rows.
    pub(crate) fn sort_items(&self) -> Vec<SortItem> {
        let partition = self.partition_by.iter().map(|key| SortItem { expr: key.clone(), desc: false });
        partition.chain(self.order_by.iter().cloned()).collect()
    }

    /// Whether its rows come in this order.
    pub(crate) fn is_ordered_by(&self, wanted: &[SortItem]) -> bool {
        begins_with(&self.sort_items(), wanted)
    }

    /// Whether it has PARTITION BY or ORDER BY.
    pub(crate) fn has_keys(&self) -> bool {
        !self.partition_by.is_empty() || !self.order_by.is_empty()
    }

    /// Whether its sort will do for another window.
    pub(crate) fn sorts_for(&self, other: &Window) -> bool {
        self.is_ordered_by(&other.sort_items())
    }
}

/// A join, or (with `apply`) the repeated evaluation of the right side for each left row.
#[derive(Clone, Debug)]
pub(crate) struct Join {
    pub kind: JoinKind,
    pub left: Logical,
    pub right: Logical,
    /// What pairs must fulfil.
    pub conditions: Vec<Expr>,
    /// Pairs whose equality, when NULL, makes the answer unknown (NOT IN).
    pub null_aware: Vec<(Expr, Expr)>,
    /// The column that says whether there was a match.
    pub mark: Option<ColumnRef>,
    /// The right side refers to columns of the left one.
    pub apply: bool,
    /// STRAIGHT_JOIN: keep the order.
    pub straight: bool,
    pub subquery: Option<SubqueryHint>,
    /// Its rows for each pair of the sides' rows, where the search for a join order has estimated them.
    pub rows_per_pair: Option<f64>,
}

/// A table whose rows a locking read locks.
#[derive(Clone, Debug)]
pub(crate) struct LockTarget {
    pub table: TableSource,
    /// The columns of its handle.
    pub handle: Vec<ColumnRef>,
}

impl Clone for Logical {
    fn clone(&self) -> Self {
        deeper(|| self.copy())
    }
}

impl Logical {
    fn copy(&self) -> Self {
        match self {
            Self::DataSource(source) => Self::DataSource(source.clone()),
            Self::Selection { child, conditions } => {
                Self::Selection { child: child.clone(), conditions: conditions.clone() }
            }
            Self::Projection { child, exprs, schema } => {
                Self::Projection { child: child.clone(), exprs: exprs.clone(), schema: schema.clone() }
            }
            Self::Aggregation(agg) => Self::Aggregation(agg.clone()),
            Self::Join(join) => Self::Join(join.clone()),
            Self::Union { children, schema } => {
                Self::Union { children: children.clone(), schema: schema.clone() }
            }
            Self::Sort { child, by } => Self::Sort { child: child.clone(), by: by.clone() },
            Self::TopN { child, by, offset, count } => {
                Self::TopN { child: child.clone(), by: by.clone(), offset: *offset, count: *count }
            }
            Self::Limit { child, offset, count } => {
                Self::Limit { child: child.clone(), offset: *offset, count: *count }
            }
            Self::Expand(expand) => Self::Expand(expand.clone()),
            Self::Recursion(recursion) => Self::Recursion(recursion.clone()),
            Self::WorkingTable { table, schema, positions, rows, keys, ndv } => Self::WorkingTable {
                table: *table,
                schema: schema.clone(),
                positions: positions.clone(),
                rows: *rows,
                keys: keys.clone(),
                ndv: ndv.clone(),
            },
            Self::With(with) => Self::With(with.clone()),
            Self::Generate(generate) => Self::Generate(generate.clone()),
            Self::Window(window) => Self::Window(window.clone()),
            Self::Dual { rows, schema } => Self::Dual { rows: *rows, schema: schema.clone() },
            Self::MaxOneRow { child } => Self::MaxOneRow { child: child.clone() },
            Self::Lock { child, targets, wait, shared } => {
                Self::Lock { child: child.clone(), targets: targets.clone(), wait: *wait, shared: *shared }
            }
        }
    }

    /// The columns it gives.
    pub(crate) fn schema(&self) -> Vec<ColumnRef> {
        match self {
            Logical::DataSource(source) => source.columns.iter().map(|(_, column)| column.clone()).collect(),
            Logical::Selection { child, .. }
            | Logical::Sort { child, .. }
            | Logical::TopN { child, .. }
            | Logical::Limit { child, .. }
            | Logical::MaxOneRow { child }
            | Logical::Lock { child, .. } => deeper(|| child.schema()),
            Logical::Projection { schema, .. }
            | Logical::Union { schema, .. }
            | Logical::WorkingTable { schema, .. }
            | Logical::Dual { schema, .. } => schema.clone(),
            Logical::Expand(expand) => {
                let mut schema = deeper(|| expand.child.schema());
                schema.extend(expand.keys.iter().map(|(_, column)| column.clone()));
                schema.push(expand.kept.clone());
                schema
            }
            Logical::Recursion(recursion) => recursion.schema.clone(),
            Logical::With(with) => deeper(|| with.child.schema()),
            Logical::Generate(generate) => {
                let mut schema = deeper(|| generate.child.schema());
                schema.retain(|column| !generate.consumed.contains(&column.unique_id));
                schema.extend(generate.columns.iter().cloned());
                schema
            }
            Logical::Window(window) => {
                let mut schema = deeper(|| window.child.schema());
                schema.extend(window.calls.iter().map(|(_, column)| column.clone()));
                schema
            }
            Logical::Aggregation(agg) => agg.schema(),
            Logical::Join(join) => {
                let mut schema = deeper(|| join.left.schema());
                if join.kind == JoinKind::RightOuter {
                    make_nullable(&mut schema);
                }
                if join.kind.has_mark() {
                    schema.extend(join.mark.clone());
                } else if !join.kind.is_semi() {
                    let mut right = deeper(|| join.right.schema());
                    if join.kind == JoinKind::LeftOuter {
                        make_nullable(&mut right);
                    }
                    schema.extend(right);
                }
                schema
            }
        }
    }

    /// The ids of the columns it gives.
    pub(crate) fn column_ids(&self) -> BTreeSet<u64> {
        self.schema().iter().map(|column| column.unique_id).collect()
    }

    /// The nodes below.
    pub(crate) fn children_mut(&mut self) -> Vec<&mut Logical> {
        match self {
            Logical::DataSource(_) | Logical::Dual { .. } | Logical::WorkingTable { .. } => Vec::new(),
            Logical::Expand(expand) => vec![&mut expand.child],
            Logical::Recursion(recursion) => vec![&mut recursion.first, &mut recursion.step],
            Logical::With(with) => {
                with.tables.iter_mut().map(|(_, table)| table).chain([&mut with.child]).collect()
            }
            Logical::Generate(generate) => vec![&mut generate.child],
            Logical::Window(window) => vec![&mut window.child],
            Logical::Selection { child, .. }
            | Logical::Projection { child, .. }
            | Logical::Sort { child, .. }
            | Logical::TopN { child, .. }
            | Logical::Limit { child, .. }
            | Logical::MaxOneRow { child }
            | Logical::Lock { child, .. } => vec![child],
            Logical::Aggregation(agg) => vec![&mut agg.child],
            Logical::Join(join) => vec![&mut join.left, &mut join.right],
            Logical::Union { children, .. } => children.iter_mut().collect(),
        }
    }

    /// The nodes below.
    pub(crate) fn children(&self) -> Vec<&Logical> {
        match self {
            Logical::DataSource(_) | Logical::Dual { .. } | Logical::WorkingTable { .. } => Vec::new(),
            Logical::Expand(expand) => vec![&expand.child],
            Logical::Recursion(recursion) => vec![&recursion.first, &recursion.step],
            Logical::With(with) => with.tables.iter().map(|(_, table)| table).chain([&with.child]).collect(),
            Logical::Generate(generate) => vec![&generate.child],
            Logical::Window(window) => vec![&window.child],
            Logical::Selection { child, .. }
            | Logical::Projection { child, .. }
            | Logical::Sort { child, .. }
            | Logical::TopN { child, .. }
            | Logical::Limit { child, .. }
            | Logical::MaxOneRow { child }
            | Logical::Lock { child, .. } => vec![child],
            Logical::Aggregation(agg) => vec![&agg.child],
            Logical::Join(join) => vec![&join.left, &join.right],
            Logical::Union { children, .. } => children.iter().collect(),
        }
    }

    /// The node's own expressions, children's not included.
    pub(crate) fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            Logical::DataSource(source) => source.conditions.iter_mut().collect(),
            Logical::Selection { conditions, .. } => conditions.iter_mut().collect(),
            Logical::Projection { exprs, .. } => exprs.iter_mut().collect(),
            Logical::Expand(expand) => expand.keys.iter_mut().map(|(key, _)| key).collect(),
            Logical::Generate(generate) => generate.args.iter_mut().collect(),
            Logical::Window(window) => {
                let keys = window
                    .partition_by
                    .iter_mut()
                    .chain(window.order_by.iter_mut().map(|item| &mut item.expr));
                keys.chain(window.calls.iter_mut().flat_map(|(call, _)| call.exprs_mut())).collect()
            }
            Logical::Aggregation(agg) => {
                let keys = agg.group_by.iter_mut().map(|(expr, _)| expr);
                keys.chain(agg.aggregates.iter_mut().flat_map(|(call, _)| {
                    call.args.iter_mut().chain(call.order_by.iter_mut().map(|item| &mut item.expr))
                }))
                .collect()
            }
            Logical::Join(join) => join
                .conditions
                .iter_mut()
                .chain(join.null_aware.iter_mut().flat_map(|(left, right)| [left, right]))
                .collect(),
            Logical::Sort { by, .. } | Logical::TopN { by, .. } => {
                by.iter_mut().map(|item| &mut item.expr).collect()
            }
            Logical::Union { .. }
            | Logical::Limit { .. }
            | Logical::Recursion(_)
            | Logical::WorkingTable { .. }
            | Logical::With(_)
            | Logical::Dual { .. }
            | Logical::MaxOneRow { .. }
            | Logical::Lock { .. } => Vec::new(),
        }
    }

    /// The node's own expressions, children's not included.
    pub(crate) fn exprs(&self) -> Vec<&Expr> {
        match self {
            Logical::DataSource(source) => source.conditions.iter().collect(),
            Logical::Selection { conditions, .. } => conditions.iter().collect(),
            Logical::Projection { exprs, .. } => exprs.iter().collect(),
            Logical::Expand(expand) => expand.keys.iter().map(|(key, _)| key).collect(),
            Logical::Generate(generate) => generate.args.iter().collect(),
            Logical::Window(window) => {
                let keys = window.partition_by.iter().chain(window.order_by.iter().map(|item| &item.expr));
                keys.chain(window.calls.iter().flat_map(|(call, _)| call.exprs())).collect()
            }
            Logical::Aggregation(agg) => {
                let keys = agg.group_by.iter().map(|(expr, _)| expr);
                keys.chain(agg.aggregates.iter().flat_map(|(call, _)| {
                    call.args.iter().chain(call.order_by.iter().map(|item| &item.expr))
                }))
                .collect()
            }
            Logical::Join(join) => join
                .conditions
                .iter()
                .chain(join.null_aware.iter().flat_map(|(left, right)| [left, right]))
                .collect(),
            Logical::Sort { by, .. } | Logical::TopN { by, .. } => by.iter().map(|item| &item.expr).collect(),
            Logical::Union { .. }
            | Logical::Limit { .. }
            | Logical::Recursion(_)
            | Logical::WorkingTable { .. }
            | Logical::With(_)
            | Logical::Dual { .. }
            | Logical::MaxOneRow { .. }
            | Logical::Lock { .. } => Vec::new(),
        }
    }

    /// Calls `visit` for each node from the root down.
    pub(crate) fn for_each(&self, visit: &mut dyn FnMut(&Logical)) {
        visit(self);
        for child in self.children() {
            deeper(|| child.for_each(visit));
        }
    }

    /// Whether it gives exactly one row, whatever its input.
    pub(crate) fn gives_one_row(&self) -> bool {
        match self {
            Logical::Aggregation(agg) => agg.group_by.is_empty(),
            Logical::Projection { child, .. } | Logical::Sort { child, .. } => child.gives_one_row(),
            Logical::Dual { rows, .. } => *rows == 1,
            _ => false,
        }
    }

    /// Whether it has one row at most, also if that follows from constants for a whole unique key.
    pub(crate) fn has_at_most_one_row(&self) -> bool {
        deeper(|| match self {
            Logical::DataSource(source) => source.has_at_most_one_row(),
            Logical::Selection { child, .. }
            | Logical::Projection { child, .. }
            | Logical::Lock { child, .. } => child.has_at_most_one_row(),
            // A key of the join that consists of left columns leaves one row for each left row.
            Logical::Join(join) if join.kind != JoinKind::RightOuter && join.left.has_at_most_one_row() => {
                let left = join.left.column_ids();
                join.unique_keys().iter().any(|key| key.is_subset(&left))
            }
            _ => self.unique_keys().iter().any(BTreeSet::is_empty),
        })
    }

    /// The table that it is, or whose rows it projects.
    pub(crate) fn projected_table(&self) -> Option<&DataSource> {
        let mut plan = self;
        loop {
            match plan {
                Logical::DataSource(source) => return Some(source),
                Logical::Projection { child, .. } => plan = &**child,
                _ => return None,
            }
        }
    }

    /// Whether it reads a table whose scanned ranges are locked.
    pub(crate) fn locks_ranges(&self) -> bool {
        let mut locks = false;
        self.for_each(&mut |node| locks |= matches!(node, Logical::DataSource(own) if own.locks_ranges));
        locks
    }

    /// Takes the node out, leaving an empty one.
    pub(crate) fn take(&mut self) -> Logical {
        std::mem::replace(self, Logical::Dual { rows: 0, schema: Vec::new() })
    }

    /// Replaces the node by what `change` makes of it.
    pub(crate) fn replace_with(&mut self, change: impl FnOnce(Logical) -> Logical) {
        *self = change(self.take());
    }

    /// The node below a selection of these conditions, if there are any.
    pub(crate) fn filtered(self, conditions: Vec<Expr>) -> Logical {
        if conditions.is_empty() {
            return self;
        }
        match self {
            Logical::Selection { child, conditions: mut own } => {
                own.extend(conditions);
                Logical::Selection { child, conditions: own }
            }
            other => Logical::Selection { child: Box::new(other), conditions },
        }
    }

    /// The ids of columns that sets of rows below never repeat: each set is a key.
    pub(crate) fn unique_keys(&self) -> Vec<BTreeSet<u64>> {
        deeper(|| self.unique_keys_here())
    }

    fn unique_keys_here(&self) -> Vec<BTreeSet<u64>> {
        match self {
            Logical::DataSource(source) => source.unique_keys(),
            Logical::Selection { child, .. }
            | Logical::Sort { child, .. }
            | Logical::TopN { child, .. }
            | Logical::Limit { child, .. }
            | Logical::Lock { child, .. } => child.unique_keys(),
            Logical::MaxOneRow { .. } => vec![BTreeSet::new()],
            Logical::Projection { child, exprs, schema } => {
                let mut renamed = std::collections::BTreeMap::new();
                for (expr, column) in exprs.iter().zip(schema) {
                    if let Expr::Column(source) = expr {
                        renamed.insert(source.unique_id, column.unique_id);
                    }
                }
                child
                    .unique_keys()
                    .into_iter()
                    .filter_map(|key| key.iter().map(|id| renamed.get(id).copied()).collect())
                    .collect()
            }
            Logical::Aggregation(agg) => {
                vec![agg.group_by.iter().map(|(_, column)| column.unique_id).collect()]
            }
            Logical::Join(join) => join.unique_keys(),
            Logical::Dual { rows, .. } if *rows <= 1 => vec![BTreeSet::new()],
            Logical::WorkingTable { keys, .. } => keys.clone(),
            Logical::With(with) => with.child.unique_keys(),
            Logical::Window(window) => window.child.unique_keys(),
            Logical::Generate(call) if call.is_call() => call.child.unique_keys(),
            Logical::Generate(generate) if generate.has_distinct_rows => {
                vec![generate.columns.iter().map(|column| column.unique_id).collect()]
            }
            Logical::Union { .. }
            | Logical::Expand(_)
            | Logical::Recursion(_)
            | Logical::Generate(_)
            | Logical::Dual { .. } => Vec::new(),
        }
    }
}

impl Aggregation {
    /// The columns it gives.
    pub(crate) fn schema(&self) -> Vec<ColumnRef> {
        let aggregates = self.aggregates.iter().map(|(_, column)| column.clone());
        aggregates.chain(self.group_by.iter().map(|(_, column)| column.clone())).collect()
    }
}

/// An outer join pads these columns.
pub(crate) fn make_nullable(columns: &mut [ColumnRef]) {
    for column in columns {
        column.field_type.flags.remove(TypeFlags::NOT_NULL);
    }
}

impl Join {
    /// An inner join that may be reordered.
    pub(crate) fn inner(left: Logical, right: Logical, conditions: Vec<Expr>) -> Logical {
        let kind = JoinKind::Inner;
        Logical::Join(Box::new(Join {
            kind,
            left,
            right,
            conditions,
            null_aware: Vec::new(),
            mark: None,
            apply: false,
            straight: false,
            subquery: None,
            rows_per_pair: None,
        }))
    }

    /// The IDs of the right side's columns of which a left row matches one value, in the session's time zone.
    pub(crate) fn right_keys(&self, ctx: &EvalContext) -> BTreeSet<u64> {
        let key = |(left, right, null_safe, position): (Expr, Expr, bool, usize)| {
            let (Expr::Column(column), Expr::Function(call)) = (&right, &self.conditions[position]) else {
                return None;
            };
            (!null_safe && matches_one_value_in_zone(call, &right, &left, ctx)).then_some(column.unique_id)
        };
        self.equalities().into_iter().filter_map(key).collect()
    }

    /// The column that is the `key` side of the equality at `position`, if each `value` matches one of its values.
    fn matched_column<'e>(&self, position: usize, key: &'e Expr, value: &Expr) -> Option<&'e ColumnRef> {
        let (Expr::Column(column), Expr::Function(call)) = (key, &self.conditions[position]) else {
            return None;
        };
        matches_one_value(call, key, value).then_some(column)
    }

    /// Whether a left row meets at most one right row.
    pub(crate) fn has_one_match(&self, ctx: &EvalContext) -> bool {
        let joined = self.right_keys(ctx);
        !joined.is_empty() && self.right.unique_keys().iter().any(|key| key.is_subset(&joined))
    }

    /// The sides' equalities among the conditions: (over left, over right, null-safe, position in `conditions`).
    pub(crate) fn equalities(&self) -> Vec<(Expr, Expr, bool, usize)> {
        let (left, right) = (self.left.column_ids(), self.right.column_ids());
        let mut found = Vec::new();
        for (position, condition) in self.conditions.iter().enumerate() {
            let Expr::Function(call) = condition else { continue };
            let null_safe = match call.function.name {
                "eq" => false,
                "nulleq" => true,
                _ => continue,
            };
            let [a, b] = call.args.as_slice() else { continue };
            let (a_ids, b_ids) = (column_ids(a), column_ids(b));
            if a_ids.is_empty() || b_ids.is_empty() {
                continue;
            }
            if a_ids.is_subset(&left) && b_ids.is_subset(&right) {
                found.push((a.clone(), b.clone(), null_safe, position));
            } else if a_ids.is_subset(&right) && b_ids.is_subset(&left) {
                found.push((b.clone(), a.clone(), null_safe, position));
            }
        }
        found
    }

    fn unique_keys(&self) -> Vec<BTreeSet<u64>> {
        let left_keys = self.left.unique_keys();
        if self.kind.is_semi() {
            return left_keys;
        }
        let right_keys = self.right.unique_keys();
        let equalities = self.equalities();
        let side = |left: bool| -> BTreeSet<u64> {
            let columns = equalities.iter().filter_map(|(l, r, _, position)| {
                if left { self.matched_column(*position, l, r) } else { self.matched_column(*position, r, l) }
            });
            columns.map(|column| column.unique_id).collect()
        };
        let (left_joined, right_joined) = (side(true), side(false));
        let mut keys = Vec::new();
        // Each left row meets at most one right row: keys of the left stay keys.
        if right_keys.iter().any(|key| key.is_subset(&right_joined)) && self.kind != JoinKind::RightOuter {
            keys.extend(left_keys.iter().cloned());
        }
        // The keys of the right side of an apply hold only within each of its runs.
        if left_keys.iter().any(|key| key.is_subset(&left_joined))
            && self.kind != JoinKind::LeftOuter
            && !self.apply
        {
            keys.extend(right_keys.iter().cloned());
        }
        for left in left_keys.iter().take(2) {
            for right in right_keys.iter().take(2) {
                keys.push(left.union(right).copied().collect());
            }
        }
        // Short keys say most.
        keys.sort_by_key(BTreeSet::len);
        keys.dedup();
        keys.truncate(KEYS_MAX);
        keys
    }
}

impl Generate {
    /// Whether it calls a stored function, and so gives one row for each.
    pub(crate) fn is_call(&self) -> bool {
        matches!(self.function, TableFunction::Stored(_))
    }
}
