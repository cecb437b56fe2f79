//! The subqueries of EXISTS, IN, ANY and ALL. Their number of rows does not matter, so MySQL ignores a GROUP BY that
//! only removes rows, and with it the rules of ONLY_FULL_GROUP_BY. It also ignores DISTINCT.

use tidewater_expr::Expr;
use tidewater_parser::ast;
use tidewater_types::deeper;

use super::query::without_parentheses;
use super::select::{find_names, has_subquery};
use super::select_list::listed_exprs;
use super::{Binder, Bound, Env};
use crate::PlanError;
use crate::equality::{compares_as_grouped, equal_is_identical};
use crate::expr_tools::call;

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

    /// Binds the subquery of `left IN (query)`. Duplicates are removed as written, which saves work, unless the
    /// comparison could tell them apart: `DISTINCT` keeps only one of 'a' and 'A'.
    pub(super) fn bind_searched(
        &mut self,
        env: &mut Env<'_>,
        left: &[Expr],
        query: &ast::Query,
    ) -> Result<Bound, PlanError> {
        let eval = self.cx.eval;
        let warnings = eval.warnings.count();
        let bound = self.bind_tested(env, query, Test::Values)?;
        let tells_apart = left.iter().zip(&bound.columns).any(|(left, own)| {
            let (field_type, own) = (&own.column.field_type, Expr::Column(own.column.clone()));
            left.field_type_ref().is_string()
                && !equal_is_identical(field_type)
                && matches!(
                    call("eq", vec![left.clone(), own.clone()], eval),
                    Ok(Expr::Function(comparison)) if !compares_as_grouped(&comparison, &own)
                )
        });
        let mut complete = tells_apart.then(|| query.clone());
        let Some(complete) = complete.take_if(keep_duplicates) else { return Ok(bound) };
        eval.warnings.rewind(warnings);
        self.bind_tested(env, &complete, Test::Values)
    }

    pub(super) fn test_of(&self, select: &ast::Select) -> Option<Test> {
        self.tested_blocks.iter().find(|(block, _)| std::ptr::eq(*block, select)).map(|(_, test)| *test)
    }

    /// Whether a block without aggregates and windows is bound as if it had no GROUP BY. One that selects only its keys
    /// keeps them, because joins can use that they are unique.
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

/// Removes the clauses of a query that only remove duplicates. Returns whether there were any.
fn keep_duplicates(query: &mut ast::Query) -> bool {
    if query.limit.is_some() {
        return false;
    }
    // It has no effect, but could depend on the groups.
    query.order_by.clear();
    keep_duplicates_of_body(&mut query.body)
}

fn keep_duplicates_of_body(body: &mut ast::QueryBody) -> bool {
    deeper(|| match body {
        ast::QueryBody::Query(query) => keep_duplicates(query),
        ast::QueryBody::Select(select) => {
            let is_plain = |item: &ast::SelectItem| match item {
                ast::SelectItem::Expr { expr: ast::Expr::Column(_), .. } => true,
                ast::SelectItem::Expr { expr, .. } => select.group_by.contains(expr),
                _ => true,
            };
            let only_groups = select.having.is_none() && !select.rollup && select.items.iter().all(is_plain);
            let had_groups = only_groups && !std::mem::take(&mut select.group_by).is_empty();
            std::mem::take(&mut select.distinct) || had_groups
        }
        ast::QueryBody::SetOperation(set)
            if set.rest.iter().all(|own| own.operator == ast::SetOperator::Union) =>
        {
            let mut had_any = keep_duplicates_of_body(&mut set.first);
            for operand in &mut set.rest {
                had_any |= !std::mem::replace(&mut operand.all, true);
                had_any |= keep_duplicates_of_body(&mut operand.body);
            }
            had_any
        }
        _ => false,
    })
}
