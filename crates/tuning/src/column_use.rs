//! The columns by which a plan filters, joins and orders each table: what an index could serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_catalog::HandleKind;
use tidewater_expr::{AggregateCall, ColumnRef, EvalContext, Expr};
use tidewater_planner::ranges::{derive, integer_below_cast, is_open_like, shape};
use tidewater_planner::{
    CopNode, CopOp, JoinKey, JoinKind, KeyRange, PhysicalPlan, PlanBase, RangeColumn, Ranges, ReadKeys,
    Reader, ScanColumn, SortItem, TableSource,
};
use tidewater_types::deeper;

/// How a plan uses one table reference. Columns are offsets in the table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ColumnUse {
    /// The table.
    pub table: TableSource,
    /// Columns that are restricted to one value, or to a list of values.
    pub equal: BTreeSet<usize>,
    /// Columns that are restricted to ranges.
    pub range: BTreeSet<usize>,
    /// Columns that are restricted by one operand of an OR.
    pub alternatives: BTreeSet<usize>,
    /// Columns that equal a column of another table.
    pub joined: BTreeSet<usize>,
    /// The leading columns of each sort, grouping, `MIN` and `MAX`.
    pub orders: BTreeSet<Vec<usize>>,
    /// All columns that are read.
    pub read: BTreeSet<usize>,
}

/// Returns one entry for each reference to a stored table.
pub fn column_uses(root: &PhysicalPlan) -> Vec<ColumnUse> {
    Uses::of(root).tables
}

#[derive(Default)]
pub(crate) struct Uses {
    tables: Vec<ColumnUse>,
    /// For each column id, positions in `tables` with offsets. A column of a UNION has several.
    origins: BTreeMap<u64, Vec<(usize, usize)>>,
    eval: EvalContext,
}

/// The part of its key by which a reader finds rows.
pub(crate) struct KeyUse {
    /// The offset and prefix length of every column of the key.
    pub(crate) parts: Vec<(usize, i32)>,
    /// The number of restricted columns.
    pub(crate) used: usize,
    /// How many of those are restricted to single values.
    pub(crate) equal: usize,
}

/// Each reference in a statement allocates its own alias, which all readers of that reference share.
pub(crate) fn is_same_reference(one: &TableSource, other: &TableSource) -> bool {
    Arc::ptr_eq(&one.alias, &other.alias)
}

impl KeyUse {
    pub(crate) fn of(reader: &Reader<'_>) -> Self {
        let info = &reader.table.info;
        let parts: Vec<_> = match (reader.index, info.handle()) {
            (Some(index), _) | (None, HandleKind::Common(index)) => {
                index.declared_columns().iter().map(|part| (part.offset, part.length)).collect()
            }
            (None, _) => info.handle_column().map(|column| (column.offset, -1)).into_iter().collect(),
        };
        let (used, equal) = match reader.keys {
            ReadKeys::Points(_) => (parts.len(), parts.len()),
            ReadKeys::Ranges(Ranges::Lookup { columns }) => (*columns, *columns),
            ReadKeys::Ranges(Ranges::Static(ranges)) => {
                let width = |range: &KeyRange| range.low.len().max(range.high.len());
                let fixed = |range: &KeyRange| {
                    range.low.iter().zip(&range.high).take_while(|(low, high)| low == high).count()
                };
                (ranges.iter().map(width).max().unwrap_or(0), ranges.iter().map(fixed).min().unwrap_or(0))
            }
            ReadKeys::Ranges(Ranges::Dynamic(ranges)) => {
                let shape = shape(&ranges.columns, &ranges.conditions);
                (shape.equal_columns + usize::from(shape.bounds > 0), shape.equal_columns)
            }
            _ => (0, 0),
        };
        Self { used: used.min(parts.len()), equal: equal.min(parts.len()), parts }
    }
}

impl Uses {
    pub(crate) fn of(root: &PhysicalPlan) -> Self {
        let mut uses = Self::default();
        uses.add(root);
        uses
    }

    pub(crate) fn of_table(&self, table: &TableSource) -> Option<&ColumnUse> {
        self.tables.iter().find(|known| is_same_reference(&known.table, table))
    }

    /// Returns the tables and offsets of the stored columns behind a column id.
    pub(crate) fn stored(&self, id: u64) -> impl Iterator<Item = (&TableSource, usize)> {
        self.origins
            .get(&id)
            .into_iter()
            .flatten()
            .map(|&(table, offset)| (&self.tables[table].table, offset))
    }

    /// Returns `database.alias.column` for a stored column.
    pub(crate) fn column_name(&self, id: u64) -> Option<String> {
        let [(table, offset)] = self.origins.get(&id)?[..] else { return None };
        let table = &self.tables[table].table;
        Some(format!("{}.{}.{}", table.database, table.alias, table.info.columns[offset].name))
    }

    fn add(&mut self, plan: &PhysicalPlan) {
        plan.children().into_iter().for_each(|child| deeper(|| self.add(child)));
        if let Some(reader) = Reader::of(plan) {
            self.add_reader(&reader);
        }
        match plan {
            PhysicalPlan::IndexLookUp(node) => {
                self.add_scan(&node.table, &node.table_scan.base, &node.table_scan.columns);
                self.add_steps(&node.table_cop);
            }
            PhysicalPlan::Selection(node) => self.add_conditions(&node.conditions),
            PhysicalPlan::Projection(node) => self.add_aliases(&node.exprs, &node.base.schema),
            PhysicalPlan::Sort(node) => self.add_sort(&node.by),
            PhysicalPlan::TopN(node) => self.add_sort(&node.by),
            PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => {
                self.add_grouping(&node.group_by, &node.aggregates)
            }
            PhysicalPlan::HashJoin(join) | PhysicalPlan::MergeJoin(join) => {
                self.add_join(join.kind, &join.keys)
            }
            PhysicalPlan::IndexJoin(join) => self.add_join(join.kind, &join.keys),
            PhysicalPlan::UnionAll(union) => {
                for child in &union.children {
                    let columns: Vec<_> = child.schema().iter().cloned().map(Expr::Column).collect();
                    self.add_aliases(&columns, &union.base.schema);
                }
            }
            _ => {}
        }
    }

    fn add_reader(&mut self, reader: &Reader<'_>) {
        let KeyUse { parts, used, equal } = KeyUse::of(reader);
        let offsets: Vec<_> = parts.iter().map(|(offset, _)| *offset).collect();
        let table = self.add_scan(reader.table, reader.scan, reader.columns);
        if !matches!(reader.keys, ReadKeys::Ranges(Ranges::Lookup { .. })) {
            table.equal.extend(&offsets[..equal]);
            table.range.extend(&offsets[equal..used]);
        }
        if reader.keep_order && equal < offsets.len() {
            table.orders.insert(offsets[equal..].to_vec());
        }
        self.add_steps(reader.steps);
    }

    fn add_scan(&mut self, table: &TableSource, scan: &PlanBase, columns: &[ScanColumn]) -> &mut ColumnUse {
        let known = self.tables.iter().position(|known| is_same_reference(&known.table, table));
        let position = known.unwrap_or(self.tables.len());
        if known.is_none() {
            let (equal, range, alternatives, joined, orders, read) = Default::default();
            self.tables.push(ColumnUse {
                table: table.clone(),
                equal,
                range,
                alternatives,
                joined,
                orders,
                read,
            });
        }
        for (column, stored) in scan.schema.iter().zip(columns) {
            if let ScanColumn::Column(offset) = *stored {
                self.origins.insert(column.unique_id, vec![(position, offset)]);
                self.tables[position].read.insert(offset);
            }
        }
        &mut self.tables[position]
    }

    fn add_steps(&mut self, steps: &[CopNode]) {
        for step in steps {
            match &step.op {
                CopOp::Selection(conditions) => self.add_conditions(conditions),
                CopOp::Projection(exprs) => self.add_aliases(exprs, &step.base.schema),
                CopOp::Aggregation { group_by, aggregates, .. } => self.add_grouping(group_by, aggregates),
                CopOp::TopN { by, .. } => self.add_sort(by),
                CopOp::Limit(_) | CopOp::Sample { .. } => {}
            }
        }
    }

    fn origins_of(&self, expr: &Expr) -> Vec<(usize, usize)> {
        let Expr::Column(column) = expr else { return Vec::new() };
        self.origins.get(&column.unique_id).cloned().unwrap_or_default()
    }

    fn add_aliases(&mut self, exprs: &[Expr], schema: &[ColumnRef]) {
        for (expr, alias) in exprs.iter().zip(schema) {
            if matches!(expr, Expr::Column(column) if column.unique_id != alias.unique_id) {
                let origins = self.origins_of(expr);
                self.origins.entry(alias.unique_id).or_default().extend(origins);
            }
        }
    }

    fn add_join(&mut self, kind: JoinKind, keys: &[JoinKey]) {
        // All rows of a preserved side are read, whatever the other side holds.
        let sides = match kind {
            JoinKind::Inner | JoinKind::Semi => 0..2,
            JoinKind::RightOuter => 0..1,
            _ => 1..2,
        };
        // An index intersection joins a table's handle with itself.
        let is_join = |key: &&JoinKey| !matches!((&key.left, &key.right), (Expr::Column(left), Expr::Column(right)) if left.unique_id == right.unique_id);
        for side in keys
            .iter()
            .filter(is_join)
            .flat_map(|key| sides.clone().map(move |at| [&key.left, &key.right][at]))
        {
            for (table, offset) in self.origins_of(integer_below_cast(side).unwrap_or(side)) {
                self.tables[table].joined.insert(offset);
            }
        }
    }

    fn add_sort(&mut self, by: &[SortItem]) {
        self.add_order(by.iter().map(|item| &item.expr));
    }

    fn add_grouping(&mut self, keys: &[Expr], aggregates: &[AggregateCall]) {
        self.add_order(keys.iter());
        for call in aggregates.iter().filter(|call| matches!(call.function.name(), "min" | "max")) {
            self.add_order(keys.iter().chain(&call.args));
        }
    }

    fn add_order<'e>(&mut self, exprs: impl Iterator<Item = &'e Expr>) {
        let origins: Vec<_> = exprs.map(|expr| self.origins_of(expr)).collect();
        for (table, _) in origins.first().into_iter().flatten() {
            let offsets = origins.iter().map_while(|all| Some(all.iter().find(|(own, _)| own == table)?.1));
            self.tables[*table].orders.insert(offsets.collect());
        }
    }

    fn add_conditions(&mut self, conditions: &[Expr]) {
        for condition in conditions {
            let restricted = self.restricted_by(condition);
            for &(table, offset, is_equality) in &restricted {
                let table = &mut self.tables[table];
                let columns = if is_equality { &mut table.equal } else { &mut table.range };
                columns.insert(offset);
            }
            if restricted.is_empty() {
                for part in condition.operands("or").into_iter().flat_map(|operand| operand.operands("and")) {
                    for (table, offset, _) in self.restricted_by(part) {
                        self.tables[table].alternatives.insert(offset);
                    }
                }
            }
        }
    }

    /// The columns for which the planner would derive key ranges from a condition, and whether those are points.
    fn restricted_by(&self, condition: &Expr) -> Vec<(usize, usize, bool)> {
        let (mut columns, mut is_deferred, mut pending) = (BTreeMap::new(), false, vec![condition]);
        while let Some(expr) = pending.pop() {
            match expr {
                Expr::Column(column) => _ = columns.insert(column.unique_id, expr),
                Expr::Parameter { .. } | Expr::Correlated { .. } => is_deferred = true,
                Expr::Function(call) => pending.extend(&call.args),
                Expr::Literal { .. } => {}
            }
        }
        let (conditions, mut restricted) = (std::slice::from_ref(condition), Vec::new());
        for (unique_id, column) in columns {
            let key = [RangeColumn { unique_id, field_type: column.field_type(), length: -1 }];
            let (is_used, points) = if is_deferred {
                let shape = shape(&key, conditions);
                (shape.used[0], shape.equal_columns)
            } else {
                let derived = derive(&key, conditions, &self.eval);
                (!derived.is_full() && !is_open_like(condition), derived.point_columns)
            };
            if is_used {
                restricted.extend(
                    self.origins_of(column).into_iter().map(|(table, offset)| (table, offset, points > 0)),
                );
            }
        }
        restricted
    }
}
