//! From values to a row: defaults, conversion, generated columns, NOT NULL, CHECK.

mod keys;
mod preview;
mod update;

use std::sync::{Arc, OnceLock};

use tidewater_catalog::{ColumnInfo, DefaultValue, TableInfo};
use tidewater_expr::internal::current_timestamp;
use tidewater_expr::{EvalContext, Expr};
use tidewater_planner::{Assignment, WriteTable};
use tidewater_statement::error::{from_table, sql_error};
use tidewater_table::internal::{check_indexed_values, null_replacement};
use tidewater_table::{GeneratedColumns, TableError, TableLayout, implicit_default, literal_default};
use tidewater_types::{
    ConvertContext, Datum, ErrorCode, FieldType, SqlError, TypeCode, TypeFlags, Warning, WarningLevel,
    Warnings, convert_from,
};

pub(crate) use self::update::{Assigned, is_same_row};
use crate::error::DmlError;
use crate::layout::column_types;

/// Makes rows of one table for one statement.
pub struct RowMaker {
    pub(crate) table: Arc<TableInfo>,
    pub(crate) eval: EvalContext,
    convert: ConvertContext,
    /// The same, with warnings of its own and without a column's name. It serves for all values that convert cleanly.
    trial: ConvertContext,
    /// These and `defaults` are computed at first use: most statements need neither.
    types: OnceLock<Vec<FieldType>>,
    defaults: OnceLock<Vec<Default>>,
    /// The defaults that do not follow from a column's definition alone.
    given_defaults: Vec<(usize, Default)>,
    /// By the statement's rules: what does not fit is an error, or a warning.
    generated: Vec<Assignment>,
    /// By the table's rules, which all who write index entries keep.
    virtual_columns: Option<Arc<GeneratedColumns>>,
    /// The expressions of indexes.
    keys: Vec<Assignment>,
    checks: Vec<(Arc<str>, Expr)>,
    auto_increment: Option<usize>,
}

/// What a column gets when no value is given.
#[derive(Clone)]
enum Default {
    Value(Datum),
    /// Converted when it is first needed: most statements need none.
    Literal(OnceLock<Datum>),
    Expression(Expr),
    /// 1364 in strict mode.
    Missing,
    /// AUTO_INCREMENT.
    Generate,
}

/// Whether a signed integer column stores the value as it is, so that no conversion needs to be prepared.
fn fits_integer(value: &Datum, column: &FieldType) -> bool {
    let (Datum::Int(value), false) = (value, column.is_unsigned()) else { return false };
    match column.code {
        TypeCode::Tiny => i8::try_from(*value).is_ok(),
        TypeCode::Short => i16::try_from(*value).is_ok(),
        TypeCode::Long => i32::try_from(*value).is_ok(),
        code => code == TypeCode::LongLong,
    }
}

/// Whether a column stores a value of type `from` as it is.
fn needs_no_conversion(value: &Datum, from: &FieldType, to: &FieldType) -> bool {
    match value {
        Datum::Null => true,
        Datum::Bytes(text) => {
            to.code == TypeCode::VarChar
                && from.code == TypeCode::VarChar
                && from.collation == to.collation
                && to.charset().is_utf8()
                && usize::try_from(to.length).is_ok_and(|length| text.len() <= length)
                && text.is_ascii()
        }
        _ => from.is_integer() && !from.is_unsigned() && fits_integer(value, to),
    }
}

impl RowMaker {
    /// Prepares the defaults and constraints of a table.
    pub fn new(
        table: &WriteTable,
        layout: &TableLayout,
        eval: &EvalContext,
        convert: &ConvertContext,
    ) -> Self {
        let info = Arc::clone(&table.source.info);
        let expressions = table.default_exprs.iter().filter_map(|assignment| {
            Some((assignment.column, Default::Expression(assignment.value.clone()?)))
        });
        let unpublished = info.columns.iter().filter(|column| !column.state.is_public()).map(|column| {
            (column.offset, Default::Value(column.origin_default_datum(&layout.convert_context())))
        });
        let given_defaults = expressions.chain(unpublished).collect();
        let is_written = |assignment: &&Assignment| {
            let column = &info.columns[assignment.column];
            column.state.is_writable() && !column.hidden
        };
        let auto_increment = info.auto_increment_column().map(|column| column.offset);
        Self {
            eval: eval.clone(),
            convert: convert.clone(),
            trial: ConvertContext { warnings: Warnings::default(), ..convert.clone() },
            types: OnceLock::new(),
            defaults: OnceLock::new(),
            given_defaults,
            generated: table.generated.iter().filter(is_written).cloned().collect(),
            virtual_columns: layout.generated().filter(|generated| generated.has_virtual()).cloned(),
            keys: keys::key_expressions(table),
            checks: table.checks.clone(),
            auto_increment,
            table: info,
        }
    }

    /// The types of the table's columns.
    pub(crate) fn types(&self) -> &[FieldType] {
        self.types.get_or_init(|| column_types(&self.table))
    }

    fn default(&self, offset: usize) -> &Default {
        let all = || self.table.columns.iter().map(|column| self.default_of(column)).collect();
        &self.defaults.get_or_init(all)[offset]
    }

    fn default_of(&self, column: &ColumnInfo) -> Default {
        if let Some((_, given)) = self.given_defaults.iter().find(|(offset, _)| *offset == column.offset) {
            return given.clone();
        }
        let field_type = &column.field_type;
        match column.default() {
            DefaultValue::AutoIncrement => Default::Generate,
            DefaultValue::CurrentTimestamp => Default::Value(now(&self.eval, field_type)),
            DefaultValue::Missing if field_type.code == TypeCode::Enum => {
                Default::Value(implicit_default(field_type))
            }
            DefaultValue::Missing | DefaultValue::Expression(_) => Default::Missing,
            DefaultValue::Null
                if self.eval.sql_mode.is_strict()
                    && field_type.code != TypeCode::Enum
                    && field_type.flags.contains(TypeFlags::NO_DEFAULT_VALUE) =>
            {
                Default::Missing
            }
            DefaultValue::Null => Default::Value(Datum::Null),
            DefaultValue::Literal(_) => Default::Literal(OnceLock::new()),
        }
    }

    /// The AUTO_INCREMENT column.
    pub(crate) fn auto_increment(&self) -> Option<usize> {
        self.auto_increment
    }

    /// The positive AUTO_INCREMENT value of a row.
    fn auto_value(&self, row: &[Datum]) -> Option<u64> {
        match &row[self.auto_increment?] {
            Datum::Int(value) => u64::try_from(*value).ok(),
            Datum::UInt(value) => Some(*value),
            Datum::Double(value) if *value > 0.0 => Some(*value as u64),
            Datum::Float(value) if *value > 0.0 => Some(*value as u64),
            _ => None,
        }
        .filter(|value| *value > 0)
    }

    /// The insert ID that a row reports to the client. The protocol sends a negative value in two's complement.
    pub(crate) fn insert_id(&self, row: &[Datum]) -> Option<u64> {
        match row[self.auto_increment?] {
            Datum::Int(value) => Some(value.cast_unsigned()),
            _ => self.auto_value(row),
        }
    }

    /// The part of the AUTO_INCREMENT value that a counter gives: AUTO_RANDOM has scattered bits above.
    pub(crate) fn counted_value(&self, row: &[Datum]) -> Option<u64> {
        Some(
            self.auto_value(row)?
                & self.table.columns[self.auto_increment?]
                    .auto_random
                    .map_or(u64::MAX, |bits| bits.counter_max()),
        )
    }

    /// Messages speak of this row from now on.
    pub fn set_row(&mut self, row: u64) {
        self.convert.row = row;
    }

    /// A row of NULLs to be filled.
    pub fn blank(&self) -> Vec<Datum> {
        vec![Datum::Null; self.table.columns.len()]
    }

    /// Converts a value to a column's type. Its own type tells a DATE from a DATETIME, and the member of an ENUM from
    /// its number.
    pub fn assign(
        &self,
        row: &mut [Datum],
        offset: usize,
        value: &Datum,
        from: &FieldType,
    ) -> Result<(), DmlError> {
        // MySQL stores a FLOAT, BIT, YEAR or ZEROFILL value in CHAR and VARCHAR as a number, but in TEXT as it is
        // displayed.
        let is_char =
            matches!(self.table.columns[offset].field_type.code, TypeCode::String | TypeCode::VarChar);
        match (from.code, value) {
            (TypeCode::Float, Datum::Float(real)) if is_char => {
                self.store(row, offset, &Datum::Double(f64::from(*real)), &FieldType::double())
            }
            (TypeCode::Bit, Datum::UInt(_)) if is_char => self.store(row, offset, value, &FieldType::uint()),
            (TypeCode::Year, _) if is_char => self.store(row, offset, value, &FieldType::int()),
            (_, Datum::Int(_) | Datum::UInt(_) | Datum::Decimal(_))
                if is_char && from.flags.contains(TypeFlags::ZEROFILL) =>
            {
                let unpadded = FieldType { flags: from.flags - TypeFlags::ZEROFILL, ..from.clone() };
                self.store(row, offset, value, &unpadded)
            }
            _ => self.store(row, offset, value, from),
        }
    }

    /// Like [`Self::assign`], but converts as schema changes do, which also compute generated columns.
    fn store(
        &self,
        row: &mut [Datum],
        offset: usize,
        value: &Datum,
        from: &FieldType,
    ) -> Result<(), DmlError> {
        let column = &self.table.columns[offset];
        let to = &column.field_type;
        if needs_no_conversion(value, from, to) {
            row[offset] = value.clone();
            return Ok(());
        }
        if to.is_vector() {
            // `ConvertError` cannot say what is wrong with a vector.
            let stored = tidewater_types::vector::from_value(value, Some(from), to);
            row[offset] = Datum::Bytes(stored.map_err(SqlError::from)?);
            return Ok(());
        }
        // Strings of any charset are texts to JSON.
        let from = Some(from).filter(|from| !from.is_string() || from.is_vector() || to.has_charset());
        row[offset] = match convert_from(value, from, to, &self.trial) {
            Ok(converted) if self.trial.warnings.is_empty() => converted,
            _ => self.convert_with_messages(column, value, from)?,
        };
        Ok(())
    }

    /// Like [`Self::assign`], without a copy of a value that needs no conversion.
    pub(crate) fn assign_owned(
        &self,
        row: &mut [Datum],
        offset: usize,
        value: Datum,
        from: &FieldType,
    ) -> Result<(), DmlError> {
        if needs_no_conversion(&value, from, &self.table.columns[offset].field_type) {
            row[offset] = value;
            return Ok(());
        }
        self.assign(row, offset, &value, from)
    }

    /// Repeats a conversion that has warned or failed, so that its messages name the column and the row.
    #[cold]
    fn convert_with_messages(
        &self,
        column: &ColumnInfo,
        value: &Datum,
        from: Option<&FieldType>,
    ) -> Result<Datum, SqlError> {
        self.trial.warnings.rewind(0);
        let context = ConvertContext { column: column.name.as_str().into(), ..self.convert.clone() };
        convert_from(value, from, &column.field_type, &context)
            .map_err(|error| error.to_sql_error(&context.column, context.row))
    }

    pub(crate) fn has_default(&self, offset: usize) -> bool {
        !matches!(self.default(offset), Default::Missing)
    }

    /// Gives a column its default.
    pub fn assign_default(&self, row: &mut [Datum], offset: usize) -> Result<(), DmlError> {
        match self.default(offset) {
            Default::Value(value) => row[offset] = value.clone(),
            Default::Literal(value) => {
                let convert = || literal_default(&self.table.columns[offset], &self.eval.time_zone);
                row[offset] = value.get_or_init(|| convert().unwrap_or(Datum::Null)).clone();
            }
            Default::Expression(expression) => {
                self.generate_inputs(row, offset, expression);
                let value = expression.eval_row(&self.eval, row, self.types())?;
                self.assign(row, offset, &value, expression.field_type_ref())?;
            }
            Default::Generate => row[offset] = Datum::Null,
            Default::Missing => {
                let column = &self.table.columns[offset];
                let message = format!("Field '{}' doesn't have a default value", column.name);
                if self.convert.strict {
                    return Err(sql_error(ErrorCode::NoDefaultForField, message).into());
                }
                self.warn(ErrorCode::NoDefaultForField, message);
                // A nullable column lacks a default after `DROP DEFAULT`.
                let own = &column.field_type;
                row[offset] = if own.is_not_null() { implicit_default(own) } else { Datum::Null };
            }
        }
        Ok(())
    }

    /// Computes the generated columns that precede a default, if it reads any. [`Self::generate`] computes them again,
    /// and reports their errors and warnings.
    fn generate_inputs(&self, row: &mut [Datum], offset: usize, default: &Expr) {
        let mut reads_generated = false;
        default.columns(&mut |column| reads_generated |= self.table.columns[column.index].is_generated());
        if !reads_generated {
            return;
        }
        let warnings = self.eval.warnings.count();
        for assignment in self.generated.iter().filter(|assignment| assignment.column < offset) {
            if let Some(expression) = &assignment.value {
                let _ = self.generate_column(row, assignment.column, expression);
            }
        }
        self.eval.warnings.rewind(warnings);
    }

    /// NULL in a NOT NULL column: an error, or without strict mode (and with `forgiving`) the implicit default.
    pub fn check_nulls(&self, row: &mut [Datum], forgiving: bool) -> Result<(), DmlError> {
        for column in self.table.columns.iter().filter(|column| column.state.is_public()) {
            if Some(column.offset) != self.auto_increment && !column.is_generated() {
                self.check_null(row, column, forgiving)?;
            }
        }
        Ok(())
    }

    /// The same for a column that an INSERT has just given a value, before other expressions read it.
    pub(crate) fn check_given_null(
        &self,
        row: &mut [Datum],
        offset: usize,
        forgiving: bool,
    ) -> Result<(), DmlError> {
        let column = &self.table.columns[offset];
        if Some(offset) == self.auto_increment || column.is_generated() || self.has_trigger("BEFORE INSERT") {
            return Ok(());
        }
        self.check_null(row, column, forgiving)
    }

    /// The same after an assignment of an update. A BEFORE trigger sees the NULL, and may replace it.
    pub(crate) fn check_assigned_null(
        &self,
        row: &mut [Datum],
        offset: usize,
        forgiving: bool,
    ) -> Result<(), DmlError> {
        let column = &self.table.columns[offset];
        if !row[offset].is_null() || column.is_generated() || self.has_trigger("BEFORE UPDATE") {
            return Ok(());
        }
        self.check_null(row, column, forgiving)
    }

    pub(crate) fn has_trigger(&self, firing: &str) -> bool {
        self.table.triggers.iter().any(|trigger| trigger.firing == firing)
    }

    /// Like [`Self::check_nulls`], for a row that exists, in which NULL does not ask for an AUTO_INCREMENT value.
    pub(crate) fn check_updated_nulls(&self, row: &mut [Datum], forgiving: bool) -> Result<(), DmlError> {
        self.check_nulls(row, forgiving)?;
        self.auto_increment
            .map_or(Ok(()), |offset| self.check_null(row, &self.table.columns[offset], forgiving))
    }

    fn check_null(&self, row: &mut [Datum], column: &ColumnInfo, forgiving: bool) -> Result<(), DmlError> {
        if row[column.offset].is_null() && column.field_type.is_not_null() {
            return self.replace_null(row, column, forgiving);
        }
        Ok(())
    }

    #[cold]
    fn replace_null(&self, row: &mut [Datum], column: &ColumnInfo, forgiving: bool) -> Result<(), DmlError> {
        let offset = column.offset;
        let message = format!("Column '{}' cannot be null", column.name);
        if self.eval.ignore_errors || (forgiving && !self.convert.strict) {
            self.warn(ErrorCode::BadNullError, message);
            row[offset] = null_replacement(&column.field_type);
            return Ok(());
        }
        Err(sql_error(ErrorCode::BadNullError, message).into())
    }

    /// Computes the generated columns from the others.
    pub fn generate(&self, row: &mut [Datum]) -> Result<(), DmlError> {
        self.generate_columns(row)?;
        self.check_keys(row, |_| true)
    }

    /// Like [`Self::generate`], but leaves the expressions of indexes to the table's rules.
    pub(crate) fn generate_columns(&self, row: &mut [Datum]) -> Result<(), DmlError> {
        for assignment in &self.generated {
            let Some(expression) = &assignment.value else { continue };
            self.generate_column(row, assignment.column, expression)?;
        }
        self.fill_virtual(row)
    }

    fn fill_virtual(&self, row: &mut [Datum]) -> Result<(), DmlError> {
        if let Some(columns) = &self.virtual_columns {
            columns.fill_virtual(row);
            // The visible ones have been computed by the statement's rules.
            check_indexed_values(columns, &self.table, row, |column| column.hidden)?;
        }
        Ok(())
    }

    fn generate_column(&self, row: &mut [Datum], offset: usize, expression: &Expr) -> Result<(), DmlError> {
        let value = expression.eval_row(&self.eval, row, self.types())?;
        self.store(row, offset, &value, expression.field_type_ref())?;
        self.check_null(row, &self.table.columns[offset], true)
    }

    /// Whether a finished row keeps the table's CHECK constraints, for which a condition that is NULL is kept.
    /// With IGNORE the row is to be left out, with a warning.
    pub fn keeps_checks(&self, row: &[Datum]) -> Result<bool, DmlError> {
        self.keeps_checks_among(row, |_| true)
    }

    fn keeps_checks_among(&self, row: &[Datum], applies: impl Fn(&Expr) -> bool) -> Result<bool, DmlError> {
        for (name, condition) in self.checks.iter().filter(|(_, condition)| applies(condition)) {
            let value = condition.eval_row(&self.eval, row, self.types())?;
            if !value.is_null() && !is_true(&value) {
                return self.violated(SqlError::with(ErrorCode::CheckConstraintViolated, &[name]));
            }
        }
        Ok(true)
    }

    /// A row's place. With IGNORE a row that no partition takes is to be left out, with a warning: then there is none.
    pub(crate) fn unless_ignored<T>(&self, place: Result<T, TableError>) -> Result<Option<T>, DmlError> {
        match place {
            Err(error @ (TableError::NoPartition { .. } | TableError::OutsideOfPartitions))
                if self.eval.ignore_errors =>
            {
                let warning = from_table(error).into();
                self.eval.warnings.push(Warning { level: WarningLevel::Warning, ..warning });
                Ok(None)
            }
            place => Ok(Some(place?)),
        }
    }

    #[cold]
    pub(crate) fn violated(&self, error: SqlError) -> Result<bool, DmlError> {
        if !self.eval.ignore_errors {
            return Err(error.into());
        }
        self.eval.warnings.push(Warning { level: WarningLevel::Warning, ..error.into() });
        Ok(false)
    }

    /// Sets ON UPDATE CURRENT_TIMESTAMP columns that the statement did not set.
    fn touch(&self, row: &mut [Datum], assigned: &[usize]) {
        for column in self.table.columns.iter().filter(|column| column.is_on_update_now()) {
            if !assigned.contains(&column.offset) {
                row[column.offset] = now(&self.eval, &column.field_type);
            }
        }
    }

    #[cold]
    pub(crate) fn warn(&self, code: ErrorCode, message: String) {
        self.eval.warnings.push(Warning { level: WarningLevel::Warning, code: code.number(), message });
    }
}

/// The truth of a condition's number.
fn is_true(value: &Datum) -> bool {
    !matches!(value, Datum::Int(0) | Datum::UInt(0))
}

/// CURRENT_TIMESTAMP with a column's digits.
fn now(eval: &EvalContext, field_type: &FieldType) -> Datum {
    Datum::Time(current_timestamp(eval, field_type))
}
