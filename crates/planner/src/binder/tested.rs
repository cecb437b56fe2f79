//! The subqueries of EXISTS, IN, ANY and ALL. Their number of rows does not matter, so MySQL ignores a GROUP BY that
//! only removes rows, and with it the rules of ONLY_FULL_GROUP_BY.

use tidewater_parser::ast;

use super::query::without_parentheses;
use super::select::{find_names, has_subquery};
use super::select_list::listed_exprs;
use super::{Binder, Bound, Env};
use crate::PlanError;

/// What a predicate asks of its subquery.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Test {
    /// Whether it has a row.
    Existence,
    /// Which values it has.
    Values,
}

impl Binder<'_> {
    /// Binds the subquery of a predicate.
    pub(super) fn bind_tested(
        &mut self,
        env: &mut Env<'_>,
        query: &ast::Query,
        test: Test,
    ) -> Result<Bound, PlanError> {
        let around = self.tested_blocks.len();
        if query.limit.as_ref().is_none_or(|limit| test == Test::Existence && limit.offset.is_none())
            && let ast::QueryBody::Select(select) = without_parentheses(&query.body)
            && select.having.is_none()
        {
            self.tested_blocks.push((std::ptr::from_ref::<ast::Select>(select), test));
        }
        let bound = self.bind_inner(env, query);
        self.tested_blocks.truncate(around);
        bound
    }

    pub(super) fn test_of(&self, select: &ast::Select) -> Option<Test> {
        self.tested_blocks.iter().find(|(block, _)| std::ptr::eq(*block, select)).map(|(_, test)| *test)
    }

    /// Whether a block without aggregates and windows is bound as if it had no GROUP BY. One that selects only its keys
    /// keeps them: the result is the same, and joins can use that they are unique.
    pub(super) fn ignores_group_by(&self, select: &ast::Select) -> bool {
        let is_ungrouped = |item: &ast::SelectItem| {
            let ast::SelectItem::Expr { expr, .. } = item else { return true };
            let mut names = Vec::new();
            find_names(expr, &mut names);
            !names.is_empty() && !select.group_by.contains(expr)
        };
        self.test_of(select).is_some()
            && !select.group_by.is_empty()
            && !select.rollup
            && select.items.iter().any(is_ungrouped)
            && !listed_exprs(select).any(has_subquery)
    }
}
