//! Generated columns, computed from a row's other columns.
//!
//! The value of a virtual column is nowhere but in its index entries. Whoever writes such an entry, and later removes
//! it, must come to the same value, whatever the session's `sql_mode` and `time_zone` are. So values follow the lax
//! rules of [`to_column_value`], in the time zone of the session that defined the column. The planner builds their
//! expressions with fixed values of the other variables.

use std::borrow::Cow;

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_expr::{EvalContext, Expr, ExprError, to_column_value};
use tidewater_types::{
    ConvertContext, ConvertError, Datum, ErrorCode, FieldType, SqlError, SqlMode, TimeZone, TypeCode,
    convert_from,
};

use crate::key_faults::{is_key_expression, judge_key_error};

/// Begins the names of the hidden columns of expression indexes.
pub const KEY_PREFIX: &str = "_V$_";
/// MySQL's `ER_WARN_DATA_OUT_OF_RANGE_FUNCTIONAL_INDEX`.
const KEY_OUT_OF_RANGE: u16 = 3752;

/// The generated columns of a table, ready to be computed.
#[derive(Clone)]
pub struct GeneratedColumns {
    columns: Vec<Generated>,
    types: Vec<FieldType>,
    /// The time zone of the rows' TIMESTAMPs.
    row_zone: TimeZone,
}

#[derive(Clone)]
struct Generated {
    offset: usize,
    expr: Expr,
    is_virtual: bool,
    /// Its type is that of the array's elements, which only index entries hold.
    is_array: bool,
    /// It belongs to an expression index, and is no string. Its expression has had another type since an earlier
    /// release widened an input.
    is_outgrown: bool,
    eval: EvalContext,
}

impl GeneratedColumns {
    /// Takes the expressions by their column's offset; in them a column's `index` is its offset, too. Rows come with
    /// TIMESTAMPs in `row_zone`.
    pub fn new(
        table: &TableInfo,
        exprs: impl IntoIterator<Item = (usize, Expr)>,
        row_zone: &TimeZone,
    ) -> GeneratedColumns {
        let columns = exprs.into_iter().filter_map(|(offset, expr)| {
            let column = table.columns.get(offset)?;
            let eval = EvalContext {
                sql_mode: SqlMode::empty(),
                time_zone: column.generated_time_zone(),
                ignore_errors: true,
                ..EvalContext::default()
            };
            let (from, to) = (expr.field_type_ref(), &column.field_type);
            let is_outgrown = column.hidden
                && column.name.as_str().starts_with(KEY_PREFIX)
                && !column.is_array
                && !to.is_string()
                && (from.code, from.length, &from.elements) != (to.code, to.length, &to.elements);
            Some(Generated {
                offset,
                expr,
                is_outgrown,
                is_virtual: column.is_virtual_generated(),
                is_array: column.is_array,
                eval,
            })
        });
        GeneratedColumns {
            columns: columns.collect(),
            types: table.columns.iter().map(|column| column.field_type.clone()).collect(),
            row_zone: row_zone.clone(),
        }
    }

    /// Sets the time that the columns at these offsets read. Otherwise it is the epoch, since only defaults may use it.
    #[doc(hidden)]
    pub fn set_time(&mut self, offsets: &[usize], now_micros: i64) {
        for column in self.columns.iter_mut().filter(|column| offsets.contains(&column.offset)) {
            (column.eval.now_micros, column.eval.clock) = (now_micros, EvalContext::new(now_micros).clock);
        }
    }

    /// Whether there are virtual columns.
    pub fn has_virtual(&self) -> bool {
        self.columns.iter().any(|column| column.is_virtual)
    }

    /// Gives the virtual columns of a row their values.
    pub fn fill_virtual(&self, row: &mut [Datum]) {
        for column in self.columns.iter().filter(|column| column.is_virtual) {
            let value = self.evaluate(column, row);
            let field_type = &self.types[column.offset];
            let value = to_column_value(&value, column.expr.field_type_ref(), field_type, &column.eval);
            row[column.offset] = self.moved(&value, field_type, &column.eval.time_zone, &self.row_zone);
        }
    }

    /// The value of the column at `offset`, by the rules of `context`; `None` if it is not generated.
    pub(crate) fn value(
        &self,
        offset: usize,
        row: &[Datum],
        context: &ConvertContext,
    ) -> Option<Result<Datum, ConvertError>> {
        let column = self.columns.iter().find(|column| column.offset == offset)?;
        if column.is_array {
            return Some(Ok(Datum::Null));
        }
        let (mut value, from, field_type) =
            (self.evaluate(column, row), column.expr.field_type_ref(), &self.types[offset]);
        // As in an INSERT, a stored binary string gets the bytes that a text has in its own character set.
        if let Datum::Bytes(text) = &mut value
            && !column.is_virtual
            && from.is_text()
            && field_type.is_binary_string()
        {
            *text = from.charset().encode(text).into_owned();
        }
        let from = Some(from).filter(|from| !from.is_string() || from.is_vector());
        let value = convert_from(&value, from, field_type, context);
        Some(value.map(|value| self.moved(&value, field_type, &column.eval.time_zone, &self.row_zone)))
    }

    /// What the expression of the column at `offset` gives, in its own type.
    pub(crate) fn unconverted(&self, offset: usize, row: &[Datum]) -> Datum {
        self.columns
            .iter()
            .find(|column| column.offset == offset)
            .map_or(Datum::Null, |column| self.evaluate(column, row))
    }

    /// Evaluates the column at `offset`, if it is generated, as a statement with these rules does.
    pub(crate) fn check(&self, offset: usize, row: &[Datum], rules: &ConvertContext) -> Result<(), SqlError> {
        let Some(column) = self.columns.iter().find(|column| column.offset == offset) else { return Ok(()) };
        let (sql_mode, warnings) = (rules.sql_mode, rules.warnings.clone());
        let eval =
            EvalContext { sql_mode, warnings, in_dml: true, ignore_errors: false, ..column.eval.clone() };
        self.try_evaluate(column, row, &eval).map(drop).map_err(|error| error.to_sql_error())
    }

    /// Evaluates the chosen expressions of indexes for a stored row, as a write in this strict mode does.
    pub(crate) fn check_keys(
        &self,
        table: &TableInfo,
        row: &[Datum],
        sql_mode: SqlMode,
        is_chosen: &dyn Fn(&ColumnInfo) -> bool,
    ) -> Result<(), SqlError> {
        for column in &self.columns {
            let info = &table.columns[column.offset];
            if !(is_key_expression(info) && is_chosen(info)) {
                continue;
            }
            let eval = EvalContext { sql_mode, in_dml: true, ignore_errors: false, ..column.eval.clone() };
            let value = self.try_evaluate(column, row, &eval);
            eval.warnings.take();
            // MySQL reports row 1 for every row of a new index.
            if let Err(error) = value {
                judge_key_error(table, column.offset, &column.expr, row, 1, &error)?;
            }
        }
        Ok(())
    }

    /// Reports only errors that occur in every `sql_mode`. The virtual columns of `row` must already be computed.
    pub(crate) fn check_indexed(
        &self,
        table: &TableInfo,
        row: &[Datum],
        is_chosen: &dyn Fn(&ColumnInfo) -> bool,
    ) -> Result<(), SqlError> {
        for column in self.columns.iter().filter(|column| column.is_virtual) {
            let (info, to) = (&table.columns[column.offset], &self.types[column.offset]);
            // A condition on a visible column sees the value as it was cut, but one on an expression does not.
            let may_be_cut = info.hidden
                && !column.is_array
                && matches!(&row[column.offset], Datum::Bytes(text) if text.len() as i64 >= to.length.into());
            if !((row[column.offset].is_null() || may_be_cut || column.is_outgrown) && is_chosen(info)) {
                continue;
            }
            let mut indexes = table.indices.iter();
            let Some(index) = indexes.find(|own| own.columns.iter().any(|part| part.offset == column.offset))
            else {
                continue;
            };
            let eval = EvalContext { ignore_errors: false, ..column.eval.clone() };
            let value = self.try_evaluate(column, row, &eval);
            eval.warnings.take();
            let value = value.map_err(|error| error.to_sql_error())?;
            let strict = || ConvertContext::new(SqlMode::STRICT_ALL_TABLES);
            if may_be_cut
                && matches!(convert_from(&value, None, to, &strict()), Err(ConvertError::DataTooLong))
            {
                return Err(SqlError::with(ErrorCode::FunctionalIndexDataIsTooLong, &[&index.name]));
            }
            if column.is_outgrown
                && convert_from(&value, Some(column.expr.field_type_ref()), to, &strict()).is_err()
            {
                let message = format!(
                    "Value is out of range for functional index '{}'; drop the index and add it again",
                    index.name
                );
                return Err(SqlError {
                    code: KEY_OUT_OF_RANGE,
                    ..SqlError::new(ErrorCode::UnknownError, message)
                });
            }
        }
        Ok(())
    }

    fn try_evaluate(
        &self,
        column: &Generated,
        row: &[Datum],
        eval: &EvalContext,
    ) -> Result<Datum, ExprError> {
        column.expr.eval_row(eval, &self.in_zone(row, &eval.time_zone), &self.types)
    }

    fn evaluate(&self, column: &Generated, row: &[Datum]) -> Datum {
        let value = self.try_evaluate(column, row, &column.eval).unwrap_or(Datum::Null);
        // Warnings are for the statement that writes the row, which computes it by its own rules first.
        column.eval.warnings.take();
        value
    }

    fn in_zone<'r>(&self, row: &'r [Datum], zone: &TimeZone) -> Cow<'r, [Datum]> {
        let is_timestamp = |field_type: &FieldType| field_type.code == TypeCode::Timestamp;
        if *zone == self.row_zone || !self.types.iter().any(is_timestamp) {
            return Cow::Borrowed(row);
        }
        let moved = row
            .iter()
            .zip(&self.types)
            .map(|(value, field_type)| self.moved(value, field_type, &self.row_zone, zone));
        Cow::Owned(moved.collect())
    }

    fn moved(&self, value: &Datum, field_type: &FieldType, from: &TimeZone, to: &TimeZone) -> Datum {
        if from == to { value.clone() } else { crate::layout::moved(value, field_type, from, to) }
    }
}

#[cfg(test)]
mod tests {
    use tidewater_codec::TableId;

    use super::*;

    #[test]
    fn an_index_that_an_earlier_release_left_too_narrow_refuses_what_it_would_clamp() {
        let (mut table, name) = (TableInfo::new(TableId(1), "t"), format!("{KEY_PREFIX}k_0"));
        table.add_column("a", FieldType::int());
        let key = table.add_column(name.as_str(), FieldType::new(TypeCode::Long));
        (key.hidden, key.generated_expr) = (true, "+a".to_owned());
        table.add_index("k", &[&name]);
        let expr = Expr::column(0, FieldType::int(), "a");
        let generated = GeneratedColumns::new(&table, [(1, expr)], &TimeZone::utc());
        let write = |value| {
            let mut row = [Datum::Int(value), Datum::Null];
            generated.fill_virtual(&mut row);
            generated.check_indexed(&table, &row, &|_| true).map_err(|error| error.code)
        };
        assert_eq!((write((1 << 31) - 1), write(1 << 31)), (Ok(()), Err(KEY_OUT_OF_RANGE)));
    }
}
