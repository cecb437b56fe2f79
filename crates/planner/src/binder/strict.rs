//! Rules by which MySQL rejects statements that could be run.
//!
//! They apply while `tidewater_strict_queries` is on. The query of a view is checked when it is created and not when
//! it is read, so a view that exists stays usable.

use std::fmt::Display;

use tidewater_parser::{ParseError, ast};
use tidewater_types::{Datum, ErrorCode, SqlError};

use super::Binder;
use super::aggregate::has_aggregate;
use super::errors::{AGGREGATE_ORDERS_ROWS, AGGREGATE_ORDERS_UNION};
use super::scope::column_text;
use super::select::find_names;
use super::window::has_window;
use super::written::SourceNote;
use crate::PlanError;

/// Characters of a construct that its syntax error shows.
const NEAR_MAX: usize = 80;

impl Binder<'_> {
    /// Returns the error if the rules apply.
    pub(super) fn reject(&mut self, error: PlanError) -> Result<(), PlanError> {
        if self.views.is_empty() && self.is_enabled("tidewater_strict_queries") { Err(error) } else { Ok(()) }
    }

    pub(super) fn reject_with(
        &mut self,
        code: ErrorCode,
        arguments: &[&dyn Display],
    ) -> Result<(), PlanError> {
        self.reject(PlanError::Sql(SqlError::with(code, arguments)))
    }

    /// Reads a Boolean system variable that is not among the settings by which plans are cached.
    pub(super) fn is_enabled(&mut self, variable: &str) -> bool {
        self.cacheable = false;
        matches!((self.cx.system_variable)(None, variable), Some((Datum::Int(1) | Datum::UInt(1), _)))
    }

    pub(super) fn check_block(&mut self, select: &ast::Select) -> Result<(), PlanError> {
        if select.items.iter().skip(1).any(|item| matches!(item, ast::SelectItem::Wildcard)) {
            self.reject(syntax_error(&"*"))?;
        }
        Ok(())
    }

    /// Rejects the options that only the first block of a statement may have.
    pub(super) fn check_inner_options(&mut self, mut body: &ast::QueryBody) -> Result<(), PlanError> {
        let options = loop {
            body = match body {
                ast::QueryBody::Select(select) => break select.modifiers,
                ast::QueryBody::SetOperation(set) => &set.first,
                ast::QueryBody::Query(query) => &query.body,
                ast::QueryBody::Values(_) | ast::QueryBody::Table(_) => return Ok(()),
            };
        };
        let option = match options {
            ast::SelectModifiers { high_priority: true, .. } => "HIGH_PRIORITY",
            ast::SelectModifiers { sql_buffer_result: true, .. } => "SQL_BUFFER_RESULT",
            ast::SelectModifiers { sql_calc_found_rows: true, .. } => "SQL_CALC_FOUND_ROWS",
            _ => return Ok(()),
        };
        self.reject_with(ErrorCode::CantUseOptionHere, &[&option])
    }

    /// Checks an ORDER BY that follows a set operation or parentheses.
    pub(super) fn check_global_order(&mut self, query: &ast::Query) -> Result<(), PlanError> {
        for (position, item) in (1..).zip(&query.order_by) {
            let mut names = Vec::new();
            find_names(&item.expr, &mut names);
            if let Some(table) = names.iter().find_map(|name| name.table.as_ref()) {
                self.reject_with(
                    ErrorCode::TablenameNotAllowedHere,
                    &[&table.as_str(), &"global ORDER clause"],
                )?;
            }
            if has_aggregate(&item.expr) || has_window(&item.expr) {
                let is_union = matches!(query.body, ast::QueryBody::SetOperation(_));
                let error = if is_union { AGGREGATE_ORDERS_UNION } else { AGGREGATE_ORDERS_ROWS };
                self.reject(PlanError::Sql(error.with(&[&position])))?;
            }
        }
        Ok(())
    }

    pub(super) fn check_index_hints(&mut self, hints: &[ast::IndexHint]) -> Result<(), PlanError> {
        let has = |kind| hints.iter().any(|hint| hint.kind == kind);
        if has(ast::IndexHintKind::Use) && has(ast::IndexHintKind::Force) {
            self.reject(PlanError::WrongUsage("USE INDEX", "FORCE INDEX"))?;
        }
        let empty = hints.iter().find(|hint| hint.kind != ast::IndexHintKind::Use && hint.indexes.is_empty());
        empty.map_or(Ok(()), |hint| self.reject(syntax_error(hint)))
    }

    /// ORDER BY and LIMIT are for an UPDATE of one table.
    pub(super) fn check_update_clauses(
        &mut self,
        update: &ast::Update,
        notes: &[SourceNote],
    ) -> Result<(), PlanError> {
        let is_join = notes.len() > 1 || matches!(update.tables[..], [ast::TableRef::Join(_)] | [_, _, ..]);
        match (is_join, &update.order_by[..], &update.limit) {
            (true, [_, ..], _) => self.reject(PlanError::WrongUsage("UPDATE", "ORDER BY")),
            (true, _, Some(_)) => self.reject(PlanError::WrongUsage("UPDATE", "LIMIT")),
            _ => Ok(()),
        }
    }

    pub(super) fn check_inserted_qualifier(
        &mut self,
        insert: &ast::Insert,
        name: &ast::ColumnName,
    ) -> Result<(), PlanError> {
        let Some(table) = &name.table else { return Ok(()) };
        let database = self.database_of(&insert.table)?;
        if table.eq_ignore_case(&insert.table.name)
            && name.schema.iter().all(|own| own.eq_ignore_case(&database))
        {
            return Ok(());
        }
        self.reject(PlanError::UnknownColumn { column: column_text(name), clause: "field list" })
    }

    /// The number of arguments of an aggregate is part of MySQL's grammar.
    pub(super) fn check_aggregate_syntax(&mut self, call: &ast::AggregateCall) -> Result<(), PlanError> {
        use ast::AggregateFunction as A;
        let is_valid = match call.function {
            A::Count => call.distinct || call.args.len() <= 1,
            A::Sum | A::Avg | A::Min | A::Max | A::StddevPop | A::StddevSamp | A::VarPop | A::VarSamp => {
                call.args.len() == 1
            }
            A::BitAnd | A::BitOr | A::BitXor | A::JsonArrayAgg => !call.distinct && call.args.len() == 1,
            A::JsonObjectAgg => !call.distinct && call.args.len() == 2,
            A::GroupConcat | A::AnyValue | A::ApproxCountDistinct | A::ApproxPercentile => true,
        };
        if is_valid { Ok(()) } else { self.reject(syntax_error(call)) }
    }

    /// The count of NTILE, LEAD and LAG is an unsigned integer, a parameter or a variable.
    pub(super) fn check_window_count(&mut self, count: &ast::Expr) -> Result<(), PlanError> {
        match count {
            ast::Expr::Literal(ast::Literal::Int(_) | ast::Literal::UInt(_))
            | ast::Expr::Parameter(_)
            | ast::Expr::UserVariable(_) => Ok(()),
            ast::Expr::Column(name) => self.reject_with(ErrorCode::SpUndeclaredVar, &[&column_text(name)]),
            other => self.reject(syntax_error(other)),
        }
    }

    /// The distance of a frame bound is an unsigned number, a parameter or an interval.
    pub(super) fn check_frame_bound(&mut self, bound: &ast::FrameBound) -> Result<(), PlanError> {
        let (ast::FrameBound::Preceding(distance) | ast::FrameBound::Following(distance)) = bound else {
            return Ok(());
        };
        let is_valid = match &**distance {
            ast::Expr::Literal(literal) => !matches!(literal, ast::Literal::Null | ast::Literal::String(_)),
            other => matches!(other, ast::Expr::Parameter(_) | ast::Expr::Interval { .. }),
        };
        if is_valid { Ok(()) } else { self.reject(syntax_error(bound)) }
    }
}

/// Error 1064 for a construct that the parser accepts in more places than MySQL's grammar does.
pub(super) fn syntax_error(construct: &dyn Display) -> PlanError {
    let near = construct.to_string().chars().take(NEAR_MAX).collect();
    PlanError::Sql(SqlError::new(
        ErrorCode::ParseError,
        ParseError::Syntax { near, line: 1, offset: 0 }.to_string(),
    ))
}
