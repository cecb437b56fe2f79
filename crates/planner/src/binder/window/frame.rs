//! ROWS and RANGE.

use tidewater_expr::{Expr, Frame, FrameBound, build_cast, datum_text};
use tidewater_parser::ast;
use tidewater_plan::SortItem;
use tidewater_types::{Datum, ErrorCode, EvalType, FieldType, IntervalUnit, TypeCode};

use super::Definition;
use crate::PlanError;
use crate::binder::Binder;

impl Binder<'_> {
    pub(super) fn bind_frame(
        &mut self,
        window: &Definition<'_>,
        order: &[SortItem],
    ) -> Result<Frame, PlanError> {
        use ast::FrameBound as B;
        let Some(ast::WindowFrame { unit, start, end }) = window.frame else {
            return Ok(Frame { start: FrameBound::Unbounded, end: FrameBound::Peers });
        };
        self.check_frame_bound(start)?;
        self.check_frame_bound(end)?;
        match (start, end) {
            (B::UnboundedFollowing, _) => return Err(window.error(ErrorCode::WindowFrameStartIllegal)),
            (_, B::UnboundedPreceding) => return Err(window.error(ErrorCode::WindowFrameEndIllegal)),
            (B::Following(_), B::Preceding(_) | B::CurrentRow) | (B::CurrentRow, B::Preceding(_)) => {
                return Err(window.error(ErrorCode::WindowFrameIllegal));
            }
            _ => {}
        }
        let mut bound = |bound: &B| {
            let sign = if matches!(bound, B::Preceding(_)) { -1 } else { 1 };
            match (bound, unit) {
                (B::UnboundedPreceding | B::UnboundedFollowing, _) => Ok(FrameBound::Unbounded),
                (B::CurrentRow, ast::FrameUnit::Rows) => Ok(FrameBound::Rows(0)),
                (B::CurrentRow, ast::FrameUnit::Range) => Ok(FrameBound::Peers),
                (B::Preceding(by) | B::Following(by), ast::FrameUnit::Rows) => {
                    self.rows_bound(window, by, sign)
                }
                (B::Preceding(by) | B::Following(by), ast::FrameUnit::Range) => {
                    self.range_bound(window, order, by, sign)
                }
            }
        };
        Ok(Frame { start: bound(start)?, end: bound(end)? })
    }

    fn rows_bound(
        &mut self,
        window: &Definition<'_>,
        by: &ast::Expr,
        sign: i64,
    ) -> Result<FrameBound, PlanError> {
        if matches!(by, ast::Expr::Interval { .. }) {
            return Err(window.error(ErrorCode::WindowRowsIntervalUse));
        }
        let rows = self.window_count(by)?.ok_or_else(|| window.error(ErrorCode::WindowFrameIllegal))?;
        Ok(FrameBound::Rows(sign * i64::try_from(rows).unwrap_or(i64::MAX)))
    }

    fn range_bound(
        &mut self,
        window: &Definition<'_>,
        order: &[SortItem],
        by: &ast::Expr,
        sign: i64,
    ) -> Result<FrameBound, PlanError> {
        let [SortItem { expr: key, desc }] = order else {
            return Err(window.error(ErrorCode::WindowRangeFrameOrderType));
        };
        let sign = if *desc { -sign } else { sign };
        let is_listed = matches!(key.field_type_ref().code, TypeCode::Enum | TypeCode::Set);
        let code = match (key.field_type_ref().eval_type(), by) {
            (EvalType::String | EvalType::Json, _) => ErrorCode::WindowRangeFrameOrderType,
            _ if is_listed => ErrorCode::WindowRangeFrameOrderType,
            (EvalType::DateTime | EvalType::Duration, ast::Expr::Interval { value, unit }) => {
                let distance = self.distance(window, value)?;
                return self.time_bound(key, distance, *unit, sign);
            }
            (EvalType::DateTime | EvalType::Duration, _) => ErrorCode::WindowRangeFrameTemporalType,
            (_, ast::Expr::Interval { .. }) => ErrorCode::WindowRangeFrameNumericType,
            (_, by) => {
                let distance = self.distance(window, by)?;
                return self.number_bound(key, distance, sign);
            }
        };
        Err(window.error(code))
    }

    /// A constant that is neither NULL nor negative.
    fn distance(&mut self, window: &Definition<'_>, by: &ast::Expr) -> Result<Expr, PlanError> {
        let Some(Expr::Literal { value, field_type }) = self.window_constant(by)? else {
            return Err(window.error(ErrorCode::WindowRangeBoundNotConstant));
        };
        if value == Datum::Null || datum_text(&value, &field_type).trim_start().starts_with('-') {
            return Err(window.error(ErrorCode::WindowFrameIllegal));
        }
        Ok(Expr::Literal { value, field_type })
    }

    fn number_bound(&self, key: &Expr, distance: Expr, sign: i64) -> Result<FrameBound, PlanError> {
        let scale = |expr: &Expr| match expr.field_type_ref().eval_type() {
            EvalType::Int => Some(0),
            EvalType::Decimal => Some(expr.field_type_ref().decimals.clamp(0, 30) as u8),
            _ => None,
        };
        // Integers count as decimals, which have room beyond both of their ends.
        let common = scale(key)
            .zip(scale(&distance))
            .map_or_else(FieldType::double, |(a, b)| FieldType::decimal(65, a.max(b)));
        let key = build_cast(key.clone(), common.clone());
        let limit = self.call(if sign < 0 { "minus" } else { "plus" }, vec![key.clone(), distance])?;
        Ok(FrameBound::Value { key, limit: build_cast(limit, common) })
    }

    fn time_bound(
        &self,
        key: &Expr,
        distance: Expr,
        unit: IntervalUnit,
        sign: i64,
    ) -> Result<FrameBound, PlanError> {
        let (common, first, last) = match key.field_type_ref().eval_type() {
            // Adding days to a TIME places it on the current date, so the key must be there too.
            EvalType::Duration if !unit.is_date_unit() => (FieldType::duration(6), "-838:59:59", "838:59:59"),
            _ => (FieldType::datetime(6), "0000-01-01", "9999-12-31 23:59:59.999999"),
        };
        let cast = |expr| build_cast(expr, common.clone());
        let (step, outmost, end) =
            if sign < 0 { ("date_sub", "least", first) } else { ("date_add", "greatest", last) };
        // The rows are in the order of their instants, which a local time would lose.
        let key = match key.field_type_ref().code {
            TypeCode::Timestamp => build_cast(key.clone(), FieldType::timestamp(6)),
            _ => cast(key.clone()),
        };
        let limit = cast(self.call(step, vec![key.clone(), distance, Expr::string(unit.name())])?);
        // A limit beyond the calendar is NULL; the frame then reaches the calendar's end.
        let end = self.call(outmost, vec![key.clone(), cast(Expr::string(end))])?;
        Ok(FrameBound::Value { key, limit: cast(self.call("ifnull", vec![limit, end])?) })
    }
}
