//! GROUP BY .. WITH ROLLUP: groups by all keys, by all but the last one, and so on to one group of everything.
//!
//! Below the aggregation each row is repeated for every level, with the keys that the level leaves out set to
//! NULL and a column that counts those it keeps. That column tells a NULL of the data from one of a level,
//! which is what GROUPING() asks.

use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_types::{ErrorCode, FieldType, SqlError, TypeFlags};

use super::select_list::{Item, position_meant};
use super::{Binder, Env, Scope};
use crate::PlanError;
use crate::expr_tools::same;
use crate::logical::{Expand, Logical};

/// The keys of a ROLLUP as the clauses after it see them.
pub(crate) struct Rollup {
    /// What is grouped by, and the column that shows it.
    pub(super) keys: Vec<(Expr, ColumnRef)>,
    /// How many keys the row's level keeps.
    pub(super) kept: ColumnRef,
}

/// The last of `keys` has the value of an earlier one, and is held by `column`. An item of the select list that only
/// this key names shows that column: in `SELECT a, a AS b .. GROUP BY a, b`, `b` is NULL one level before `a` is.
pub(super) fn show_repeated_key(keys: &[ast::Expr], items: &[Item<'_>], scope: &Scope, column: &ColumnRef) {
    let named = |key: &ast::Expr| match (position_meant(key, items, scope), key) {
        (Some(position), _) => usize::try_from(position).ok()?.checked_sub(1),
        (None, ast::Expr::Column(name)) => {
            items.iter().position(|item| item.ast() == Some(key) && name.name.eq_ignore_case(&item.name))
        }
        (None, _) => None,
    };
    if let [earlier @ .., key] = keys
        && let Some(position) = named(key)
        && earlier.iter().all(|other| named(other) != Some(position))
    {
        items[position].key.get_or_init(|| Expr::Column(column.clone()));
    }
}

impl Binder<'_> {
    /// Repeats the rows of `plan` for each level; gives the columns that take the place of the keys.
    pub(super) fn expand(&mut self, plan: &mut Logical, keys: &[Expr]) -> (Vec<ColumnRef>, ColumnRef) {
        let columns: Vec<ColumnRef> = keys
            .iter()
            .map(|key| {
                let mut field_type = key.field_type();
                field_type.flags.remove(TypeFlags::NOT_NULL);
                self.computed_column(field_type)
            })
            .collect();
        let kept = self.computed_column(FieldType::int().not_null());
        let expanded = keys.iter().cloned().zip(columns.iter().cloned()).collect();
        plan.replace_with(|child| {
            Logical::Expand(Box::new(Expand { child, keys: expanded, kept: kept.clone() }))
        });
        (columns, kept)
    }

    /// GROUPING(key, ..): a bit for each key, set where the row's level leaves it out.
    pub(super) fn bind_grouping_function(
        &mut self,
        env: &mut Env<'_>,
        args: &[ast::Expr],
    ) -> Result<Expr, PlanError> {
        let Some(rollup) = env.rollup.clone() else {
            return Err(PlanError::InvalidGroupFunction);
        };
        if args.is_empty() {
            return Err(super::strict::syntax_error(&")"));
        }
        let mut bits = Expr::int(0);
        for (number, arg) in args.iter().enumerate() {
            if super::query::position_of(arg).is_some() {
                return Err(PlanError::WrongArguments("GROUPING function"));
            }
            let key = self.bind_expr(env, arg)?;
            let is_key = |(own, shown): &(Expr, ColumnRef)| {
                same(own, &key) || matches!(&key, Expr::Column(column) if column.unique_id == shown.unique_id)
            };
            let position = rollup.keys.iter().position(is_key).ok_or_else(|| {
                PlanError::Sql(SqlError::with(ErrorCode::FieldInGroupingNotGroupBy, &[&number]))
            })?;
            let is_left_out = vec![Expr::Column(rollup.kept.clone()), Expr::int(position as i64)];
            let is_left_out = self.call("le", is_left_out)?;
            let shifted = self.call("mul", vec![bits, Expr::int(2)])?;
            bits = self.call("plus", vec![shifted, is_left_out])?;
        }
        Ok(bits)
    }

    /// MySQL gives each level's row behind the groups that it sums up.
    pub(super) fn rollup_order(&self, rollup: &Rollup) -> Result<Vec<(Expr, bool)>, PlanError> {
        let mut order = Vec::new();
        for (position, (_, shown)) in rollup.keys.iter().enumerate() {
            let kept = vec![Expr::Column(rollup.kept.clone()), Expr::int(position as i64)];
            order.push((self.call("le", kept)?, false));
            order.push((Expr::Column(shown.clone()), false));
        }
        Ok(order)
    }
}
