//! Joins, filters and projections in a form that does not depend on how they were written.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_expr::{ColumnRef, EvalContext, Expr};
use tidewater_plan::{JoinKind, ScanColumn};
use tidewater_types::deeper;

use super::conditions::{implies, is_same_condition};
use crate::equality::is_same_form;
use crate::expr_tools::{has_columns, same, substitute, visit};
use crate::logical::{DataSource, Logical};

/// Nested projections can double the size of an expression at each level.
const EXPR_NODES_MAX: usize = 1_000;

/// The product of some tables, left-joined with others, and then filtered. No table occurs twice.
#[derive(Clone, Default)]
pub(super) struct Block {
    members: Vec<Member>,
    conditions: Vec<Expr>,
    /// The columns of projections, in terms of those of the tables.
    computed: BTreeMap<u64, Expr>,
}

#[derive(Clone)]
struct Member {
    table: Arc<TableInfo>,
    columns: Arc<[(ScanColumn, ColumnRef)]>,
    rows: f64,
    /// The `ON` conditions, if an outer join pads the table.
    on: Option<Vec<Expr>>,
}

impl Block {
    /// Returns `None` if the plan has other operators, or an expression that may vary between evaluations.
    pub(super) fn of(plan: &Logical) -> Option<Self> {
        let mut block = Self::default();
        block.add(plan)?;
        Some(block)
    }

    fn add(&mut self, plan: &Logical) -> Option<()> {
        let is_fixed = |expr: &Expr| expr.is_deterministic() && !expr.is_correlated();
        plan.exprs().into_iter().all(is_fixed).then_some(())?;
        match plan {
            Logical::DataSource(source) if is_replaceable(source) => {
                let (table, columns) = (Arc::clone(&source.table.info), Arc::clone(&source.all_columns));
                self.add_member(Member { table, columns, rows: source.table_stats.row_count, on: None })?;
                self.add_conditions(&source.conditions);
            }
            Logical::Selection { child, conditions } => {
                deeper(|| self.add(child))?;
                self.add_conditions(conditions);
            }
            Logical::Projection { child, exprs, schema } => {
                deeper(|| self.add(child))?;
                for (expr, column) in exprs.iter().zip(schema) {
                    let (value, mut nodes) = (self.resolved(expr), 0);
                    visit(&value, &mut |_| nodes += 1);
                    (nodes <= EXPR_NODES_MAX && is_same_form(value.field_type_ref(), &column.field_type))
                        .then_some(())?;
                    if !matches!(&value, Expr::Column(own) if own.unique_id == column.unique_id) {
                        self.computed.insert(column.unique_id, value);
                    }
                }
            }
            Logical::Join(join) if !join.apply && join.kind == JoinKind::Inner => {
                deeper(|| self.add(&join.left).and_then(|()| self.add(&join.right)))?;
                self.add_conditions(&join.conditions);
            }
            Logical::Join(join) if !join.apply => {
                let (kept, padded) = match join.kind {
                    JoinKind::LeftOuter => (&join.left, &join.right),
                    JoinKind::RightOuter => (&join.right, &join.left),
                    _ => return None,
                };
                deeper(|| self.add(kept))?;
                let mut padded = deeper(|| Self::of(padded))?;
                let member = padded.members.pop().filter(|_| padded.members.is_empty())?;
                let on = join.conditions.iter().map(|condition| self.resolved(&padded.resolved(condition)));
                let on = Some(on.chain(padded.conditions.iter().cloned()).collect());
                // The join pads a computed column with NULL, which its expression need not give. It stays unknown.
                self.computed
                    .extend(padded.computed.into_iter().filter(|(_, own)| matches!(own, Expr::Column(_))));
                self.add_member(Member { on, ..member })?;
            }
            _ => return None,
        }
        Some(())
    }

    fn add_member(&mut self, member: Member) -> Option<()> {
        self.member_like(&member).is_none().then(|| self.members.push(member))
    }

    fn member_like(&self, other: &Member) -> Option<&Member> {
        self.members.iter().find(|own| own.table.id == other.table.id)
    }

    fn add_conditions(&mut self, conditions: &[Expr]) {
        for condition in conditions {
            self.conditions.push(self.resolved(condition));
        }
    }

    /// Returns an expression in terms of the columns of the tables.
    pub(super) fn resolved(&self, expr: &Expr) -> Expr {
        let mut expr = expr.clone();
        substitute(&mut expr, &self.computed);
        expr
    }

    /// The largest table that no outer join pads. Each of its rows contributes to the result independently.
    pub(super) fn largest_table(&self) -> Option<&Arc<TableInfo>> {
        let kept = self.members.iter().rev().filter(|member| member.on.is_none());
        kept.max_by(|one, other| one.rows.total_cmp(&other.rows)).map(|member| &member.table)
    }

    /// Whether a resolved expression is known to have a value in every row.
    pub(super) fn is_never_null(&self, expr: &Expr) -> bool {
        let kept = self.members.iter().filter(|member| member.on.is_none());
        match expr {
            Expr::Literal { value, .. } => !value.is_null(),
            Expr::Column(column) => kept
                .flat_map(|member| member.columns.iter())
                .any(|(_, own)| own.unique_id == column.unique_id && own.field_type.is_not_null()),
            _ => false,
        }
    }

    pub(super) fn conditions_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.members.iter_mut().flat_map(|member| member.on.iter_mut().flatten()).chain(&mut self.conditions)
    }

    /// Maps the IDs of this block's columns to those of the same columns in a block with the same tables.
    pub(super) fn column_ids_in(&self, other: &Self) -> Option<BTreeMap<u64, u64>> {
        let mut ids = BTreeMap::new();
        for member in &self.members {
            let twin = other.member_like(member)?;
            for (stored, column) in member.columns.iter() {
                let found = twin.columns.iter().find(|(own, _)| own == stored);
                ids.extend(found.map(|(_, own)| (column.unique_id, own.unique_id)));
            }
        }
        (self.members.len() == other.members.len()).then_some(ids)
    }

    /// Returns the conditions that select the rows of `query` from those of this block, if it has them all.
    pub(super) fn remaining_conditions<'q>(
        &self,
        query: &'q Self,
        eval: &EvalContext,
    ) -> Option<Vec<&'q Expr>> {
        let is_among =
            |condition: &Expr, all: &[Expr]| all.iter().any(|own| is_same_condition(own, condition));
        let includes = |all: &[Expr], some: &[Expr]| some.iter().all(|own| is_among(own, all));
        let is_joined_alike =
            |member: &Member| match (&member.on, query.member_like(member).map(|own| &own.on)) {
                (None, Some(None)) => true,
                (Some(own), Some(Some(other))) => includes(own, other) && includes(other, own),
                _ => false,
            };
        let holds = |condition: &Expr| query.conditions.iter().any(|given| implies(given, condition, eval));
        (self.members.iter().all(is_joined_alike) && self.conditions.iter().all(holds))
            .then(|| query.conditions.iter().filter(|own| !is_among(own, &self.conditions)).collect())
    }
}

/// A hint that names an index asks for the table.
fn is_replaceable(source: &DataSource) -> bool {
    let names_partitions = source.table.partitions.as_ref().is_some_and(|own| own.named.is_some());
    let has_hint = source.hints.only.is_some() || source.hints.merge == Some(true);
    !(source.dirty || source.is_sample || source.lock.is_some() || names_partitions || has_hint)
}

/// Columns of a view, each with the expression whose values it holds.
#[derive(Clone, Default)]
pub(super) struct Stored(Vec<(Expr, ColumnRef)>);

impl Stored {
    pub(super) fn add(&mut self, expr: Expr, column: ColumnRef) {
        if has_columns(&expr) {
            self.0.push((expr, column));
        }
    }

    pub(super) fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.0.iter_mut().map(|(expr, _)| expr)
    }

    pub(super) fn column_of(&self, expr: &Expr) -> Option<&ColumnRef> {
        self.0.iter().find(|(own, _)| same(own, expr)).map(|(_, column)| column)
    }

    /// Returns the same computation over the stored columns.
    pub(super) fn express(&self, expr: &Expr) -> Option<Expr> {
        let mut expr = Some(expr.clone()).filter(|own| own.is_deterministic() && !own.is_correlated())?;
        self.replace(&mut expr)?;
        // This discards what the calls have prepared for their former arguments.
        expr.rewrite(&mut |_| {});
        Some(expr)
    }

    fn replace(&self, expr: &mut Expr) -> Option<()> {
        if let Some(column) = self.column_of(expr) {
            *expr = Expr::Column(column.clone());
            return Some(());
        }
        match expr {
            Expr::Function(call) => call.args.iter_mut().try_for_each(|arg| deeper(|| self.replace(arg))),
            Expr::Literal { .. } | Expr::Parameter { .. } => Some(()),
            Expr::Column(_) | Expr::Correlated { .. } => None,
        }
    }
}
