//! ONLY_FULL_GROUP_BY: what a grouped query may show.
//!
//! A column may be shown if it has one value per group: it is grouped by, or determined by grouped columns.
//! Determination (SQL:2016, 4.19 "Functional dependencies") starts from the group keys and follows: a key of a table
//! determines the table's columns; `a = b` determines either from the other; `a = constant` determines `a`; the keys of
//! a derived table (its own groups) determine its columns; the inputs of a generated column determine it. Aggregate
//! results are columns of the grouping itself and always allowed.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::{JoinKind, ScanColumn};
use tidewater_types::{SqlMode, TypeFlags, deeper};

use super::common_table::{CommonTable, shared_plan};
use super::merged_digits::{from_displayed, is_exact_form};
use super::variables::varies_by_itself;
use super::{Scope, ScopeColumn};
use crate::PlanError;
use crate::expr_tools::{as_call, column_ids, correlated_ids, covered_by, same};
use crate::logical::{DataSource, Logical};
use crate::rules::rejects_nulls;

/// What is known of a block's groups.
pub(super) struct Grouping {
    keys: Vec<Expr>,
    /// Keys that are no plain columns, and the columns that hold them.
    shown: Vec<(Expr, ColumnRef)>,
    /// The columns of the input: these need checking.
    input: BTreeSet<u64>,
    /// Columns with one value per group.
    determined: BTreeSet<u64>,
    /// The columns of keys that are NULL only in the totals of a ROLLUP.
    null_in_totals: BTreeSet<u64>,
    enabled: bool,
    is_rollup: bool,
}

impl Grouping {
    /// For groups of the aggregation `plan`: the keys, each with the column that shows it.
    pub(super) fn new(
        shown: &[(Expr, ColumnRef)],
        plan: &Logical,
        mode: SqlMode,
        common_tables: &[CommonTable],
    ) -> Self {
        let keys: Vec<Expr> = shown.iter().map(|(key, _)| key.clone()).collect();
        let enabled = mode.contains(SqlMode::ONLY_FULL_GROUP_BY);
        let Logical::Aggregation(agg) = plan else {
            return Grouping {
                keys,
                shown: Vec::new(),
                input: BTreeSet::new(),
                determined: BTreeSet::new(),
                null_in_totals: BTreeSet::new(),
                enabled: false,
                is_rollup: false,
            };
        };
        let input = agg.child.column_ids();
        let mut determined: BTreeSet<u64> = agg.group_by.iter().map(|(_, column)| column.unique_id).collect();
        if enabled {
            Tracer { common_tables, known: BTreeMap::new() }.close(&agg.child, &mut determined);
        }
        // With ROLLUP even a constant key is NULL in some rows.
        let is_rollup = matches!(agg.child, Logical::Expand(_));
        let is_computed =
            |key: &Expr| matches!(key, Expr::Function(_)) || (is_rollup && !matches!(key, Expr::Column(_)));
        let null_in_totals = shown
            .iter()
            .filter(|(key, _)| is_rollup && key.field_type_ref().is_not_null())
            .map(|(_, column)| column.unique_id)
            .collect();
        let shown = shown.iter().filter(|(key, _)| is_computed(key)).cloned().collect();
        Grouping { keys, shown, input, determined, null_in_totals, enabled, is_rollup }
    }

    /// Whether all rows are one group.
    pub(super) fn is_single(&self) -> bool {
        self.keys.is_empty()
    }

    /// Whether the column is grouped by.
    pub(super) fn has_key(&self, column: &ScopeColumn) -> bool {
        self.keys.iter().any(|key| column.is_value(key))
    }

    /// Whether no two groups have the same select list, because it shows all keys.
    pub(super) fn is_distinct_by(&self, selected: &[Expr]) -> bool {
        // A total of ROLLUP can equal the group whose key is NULL.
        !self.is_rollup
            && self.keys.iter().all(|key| {
                let shown = self.show_keys(key.clone());
                selected.iter().any(|own| same(own, &shown))
            })
    }

    /// Whether the column has one value per group.
    pub(super) fn determines(&self, column: &ColumnRef) -> bool {
        self.determined.contains(&column.unique_id)
    }

    /// Shows grouped expressions by the columns that hold them.
    pub(super) fn show_keys(&self, expr: Expr) -> Expr {
        if let Some((_, column)) = self.shown.iter().find(|(key, _)| same(key, &expr)) {
            return Expr::Column(column.clone());
        }
        let mut expr =
            expr.transform(&mut |expr| match self.shown.iter().find(|(key, _)| same(key, &expr)) {
                // RAND() within another expression is another call.
                Some((key, _)) if varies_by_itself(key) => expr,
                Some((Expr::Function(_), column)) => Expr::Column(column.clone()),
                // Only the key itself is NULL in the totals. Other groups take the hidden digits from their first row.
                _ if self.is_rollup => {
                    from_displayed(expr, self.shown.iter().map(|(key, column)| (key, column)))
                }
                _ => expr,
            });
        if !self.null_in_totals.is_empty() {
            admit_null(&mut expr, &self.null_in_totals);
        }
        expr
    }

    /// Checks the columns that are read by the subqueries above the aggregation in `plan`.
    pub(super) fn check_subqueries(
        &self,
        mut plan: &Logical,
        position: usize,
        clause: &'static str,
        scope: &Scope,
    ) -> Result<(), PlanError> {
        // A subquery may repeat a key that is an expression or a subquery itself.
        if !self.enabled || scope.columns.iter().filter(|own| self.has_key(own)).count() < self.keys.len() {
            return Ok(());
        }
        let mut read = BTreeSet::new();
        while !matches!(plan, Logical::Aggregation(_))
            && let Some(input) = plan.children().first().copied()
        {
            if let Logical::Join(join) = plan {
                plan.exprs().into_iter().for_each(|expr| collect_checked(expr, &mut read));
                join.right
                    .for_each(&mut |node| read.extend(node.exprs().into_iter().flat_map(correlated_ids)));
            }
            plan = input;
        }
        let mut columns = scope.columns.iter().filter(|own| read.contains(&own.read_id()));
        columns.try_for_each(|own| self.check(&own.value(), position, clause, scope))
    }

    /// Refuses an expression that has several values per group.
    pub(super) fn check(
        &self,
        expr: &Expr,
        position: usize,
        clause: &'static str,
        scope: &Scope,
    ) -> Result<(), PlanError> {
        if !self.enabled || self.keys.iter().any(|key| same(key, expr)) {
            return Ok(());
        }
        match expr {
            Expr::Column(_) if self.keys.iter().any(|key| is_exact_form(expr, key)) => Ok(()),
            Expr::Column(column)
                if self.input.contains(&column.unique_id) && !self.determined.contains(&column.unique_id) =>
            {
                let column = scope.path_of(column);
                Err(if self.keys.is_empty() {
                    PlanError::MixedAggregation { position, clause, column }
                } else {
                    PlanError::NotGrouped { position, clause, column }
                })
            }
            Expr::Function(call) if call.function.name != "any_value" => {
                deeper(|| call.args.iter().try_for_each(|arg| self.check(arg, position, clause, scope)))
            }
            _ => Ok(()),
        }
    }
}

/// Makes the parts of an expression nullable that read one of `columns`. Returns whether there are any.
fn admit_null(expr: &mut Expr, columns: &BTreeSet<u64>) -> bool {
    let (reads, field_type) = match expr {
        Expr::Column(column) => (columns.contains(&column.unique_id), &mut column.field_type),
        Expr::Function(call) => {
            let mut reads = false;
            for arg in &mut call.args {
                reads |= deeper(|| admit_null(arg, columns));
            }
            (reads, &mut call.field_type)
        }
        _ => return false,
    };
    if reads {
        field_type.flags.remove(TypeFlags::NOT_NULL);
    }
    reads
}

/// Adds the columns that an expression reads outside of ANY_VALUE.
fn collect_checked(expr: &Expr, ids: &mut BTreeSet<u64>) {
    match expr {
        Expr::Column(column) => {
            ids.insert(column.unique_id);
        }
        Expr::Function(call) if call.function.name != "any_value" => {
            deeper(|| call.args.iter().for_each(|arg| collect_checked(arg, ids)));
        }
        _ => {}
    }
}

/// Follows functional dependencies through a plan.
struct Tracer<'a> {
    common_tables: &'a [CommonTable],
    /// For a shared table, and whether each of its columns is given: whether each is determined. Without this, a chain
    /// of tables that each read the one before twice would cost 2^n.
    known: BTreeMap<(u64, Vec<bool>), Vec<bool>>,
}

impl Tracer<'_> {
    /// Adds all that is determined by what is.
    fn close(&mut self, plan: &Logical, determined: &mut BTreeSet<u64>) {
        loop {
            let before = determined.len();
            self.follow(plan, determined, &[]);
            if determined.len() == before {
                return;
            }
        }
    }

    /// `above` are conditions that the plan's rows must fulfil: a column they test is not NULL in those that count.
    fn follow(&mut self, plan: &Logical, determined: &mut BTreeSet<u64>, above: &[&Expr]) {
        deeper(|| self.follow_here(plan, determined, above));
    }

    fn follow_here(&mut self, plan: &Logical, determined: &mut BTreeSet<u64>, above: &[&Expr]) {
        let is_determined = |key: &BTreeSet<u64>, known: &BTreeSet<u64>| key.is_subset(known);
        match plan {
            Logical::DataSource(source) => {
                let is_not_null = |id: u64| {
                    let column = BTreeSet::from([id]);
                    above.iter().any(|condition| rejects_nulls(condition, &column))
                };
                let keys = source.unique_keys_where(&is_not_null);
                if keys.iter().any(|key| is_determined(key, determined)) {
                    determined.extend(source.all_columns.iter().map(|(_, column)| column.unique_id));
                }
                follow_generated(source, determined);
            }
            Logical::Aggregation(_) | Logical::Dual { .. } | Logical::WorkingTable { .. } => {
                // What holds among the keys before grouping holds among the groups, but not in the totals of a ROLLUP.
                if let Logical::Aggregation(agg) = plan
                    && !matches!(agg.child, Logical::Expand(_))
                {
                    let keys: Vec<_> = agg.group_by.iter().map(|(key, column)| (key, column)).collect();
                    self.follow_outputs(&agg.child, &keys, determined, &[]);
                }
                if let Logical::WorkingTable { table, schema, .. } = plan {
                    self.follow_shared(*table, schema, determined);
                }
                if plan.unique_keys().iter().any(|key| is_determined(key, determined)) {
                    determined.extend(plan.column_ids());
                }
            }
            Logical::Generate(call) if call.is_call() => {
                self.follow(&call.child, determined, above);
                if call.args.iter().all(|arg| covered_by(arg, determined)) {
                    determined.insert(call.columns[0].unique_id);
                }
            }
            Logical::Window(window) => {
                self.follow(&window.child, determined, above);
                if plan.unique_keys().iter().any(|key| is_determined(key, determined)) {
                    determined.extend(plan.column_ids());
                }
            }
            Logical::Selection { child, conditions } => {
                let above: Vec<&Expr> = above.iter().copied().chain(conditions).collect();
                self.follow(child, determined, &above);
                equate(conditions, determined);
            }
            Logical::Projection { child, exprs, schema } => {
                let outputs: Vec<_> = exprs.iter().zip(schema).collect();
                self.follow_outputs(child, &outputs, determined, above);
            }
            Logical::Join(join) => {
                let on = if join.kind == JoinKind::Inner { join.conditions.as_slice() } else { &[] };
                let above: Vec<&Expr> = above.iter().copied().chain(on).collect();
                self.follow(&join.left, determined, &above);
                self.follow(&join.right, determined, &above);
                match join.kind {
                    JoinKind::Inner => equate(&join.conditions, determined),
                    // The inner side's row (or its absence) follows from the outer side's columns, one way only.
                    JoinKind::LeftOuter | JoinKind::RightOuter if !join.conditions.is_empty() => {
                        let (outer, padded) = if join.kind == JoinKind::LeftOuter {
                            (&join.left, &join.right)
                        } else {
                            (&join.right, &join.left)
                        };
                        let mut inner = determined.clone();
                        equate(&join.conditions, &mut inner);
                        self.close(padded, &mut inner);
                        determined.extend(inner.difference(&outer.column_ids()));
                    }
                    JoinKind::LeftOuter if join.apply || matches!(join.right, Logical::MaxOneRow { .. }) => {
                        determined.extend(join.right.column_ids());
                    }
                    _ => {}
                }
                if let Some(mark) = &join.mark
                    && join.conditions.iter().all(|condition| {
                        let ids = column_ids(condition);
                        let left = join.left.column_ids();
                        ids.intersection(&left).all(|id| determined.contains(id))
                    })
                {
                    determined.insert(mark.unique_id);
                }
                let single = join.right.unique_keys().iter().any(BTreeSet::is_empty);
                if single && join.kind == JoinKind::LeftOuter && join.conditions.is_empty() {
                    determined.extend(join.right.column_ids());
                }
            }
            _ => {
                for child in plan.children() {
                    self.follow(child, determined, &[]);
                }
            }
        }
    }

    /// Follows both ways: an output determines the column that it shows, and is determined with its inputs.
    fn follow_outputs(
        &mut self,
        child: &Logical,
        outputs: &[(&Expr, &ColumnRef)],
        determined: &mut BTreeSet<u64>,
        above: &[&Expr],
    ) {
        for &(expr, column) in outputs {
            if let Expr::Column(source) = expr
                && determined.contains(&column.unique_id)
            {
                determined.insert(source.unique_id);
            }
        }
        self.follow(child, determined, above);
        for &(expr, column) in outputs {
            if covered_by(expr, determined) {
                determined.insert(column.unique_id);
            }
        }
    }

    /// Follows the query of a common table expression that several places read. `schema` is that of one place.
    fn follow_shared(&mut self, table: u64, schema: &[ColumnRef], determined: &mut BTreeSet<u64>) {
        let Some(plan) = shared_plan(self.common_tables, table) else { return };
        let given: Vec<bool> = schema.iter().map(|column| determined.contains(&column.unique_id)).collect();
        let key = (table, given);
        if !self.known.contains_key(&key) {
            let ids: Vec<u64> = plan.schema().iter().map(|column| column.unique_id).collect();
            let mut inner: BTreeSet<u64> =
                ids.iter().zip(&key.1).filter(|(_, is_given)| **is_given).map(|(id, _)| *id).collect();
            self.close(&plan, &mut inner);
            self.known.insert(key.clone(), ids.iter().map(|id| inner.contains(id)).collect());
        }
        let found = schema.iter().zip(&self.known[&key]).filter(|(_, is_determined)| **is_determined);
        determined.extend(found.map(|(column, _)| column.unique_id));
    }
}

/// A generated column is determined by the columns that it is computed from.
fn follow_generated(source: &DataSource, determined: &mut BTreeSet<u64>) {
    let columns = || {
        source.all_columns.iter().filter_map(|(scanned, column)| match scanned {
            ScanColumn::Column(offset) => Some((&source.table.info.columns[*offset], column.unique_id)),
            ScanColumn::RowId | ScanColumn::Partition => None,
        })
    };
    for (info, id) in columns().filter(|(info, _)| info.is_generated()) {
        let is_determined =
            |name: &String| columns().any(|(own, id)| own.name.matches(name) && determined.contains(&id));
        if info
            .dependencies
            .as_ref()
            .is_some_and(|names| !names.is_empty() && names.keys().all(is_determined))
        {
            determined.insert(id);
        }
    }
}

/// `a = b` and `a = constant`.
fn equate(conditions: &[Expr], determined: &mut BTreeSet<u64>) {
    for condition in conditions {
        let Some(("eq", [left, right])) = as_call(condition) else {
            continue;
        };
        for (one, other) in [(left, right), (right, left)] {
            if let Expr::Column(column) = one
                && covered_by(other, determined)
            {
                determined.insert(column.unique_id);
            }
        }
    }
}
