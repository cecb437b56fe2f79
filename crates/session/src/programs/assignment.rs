//! Values on their way into variables, parameters and results.
//!
//! MySQL computes and converts such a value as it does for a column of an INSERT: in strict mode, a truncation or a
//! division by zero is an error. A variable whose assignment fails becomes NULL, so that a CONTINUE handler does not
//! leave the value of an earlier iteration in it.

use tidewater_chunk::Chunk;
use tidewater_expr::{Expr, hex_as_number};
use tidewater_parser::ast::{ProgramVariable, Target};
use tidewater_statement::WarningList;
use tidewater_types::{
    ConvertContext, Datum, ErrorCode, EvalType, FieldType, SqlError, WarningLevel, convert_from,
};

use super::ProgramState;
use crate::prepared::Parameter;
use crate::result::ResultField;

/// The warnings of an expression that strict mode makes errors.
const STRICT_ERRORS: [ErrorCode; 12] = [
    ErrorCode::CutValueGroupConcat,
    ErrorCode::WarnDataOutOfRange,
    ErrorCode::WarnDataTruncated,
    ErrorCode::TruncatedWrongValue,
    ErrorCode::WarnAllowedPacketOverflowed,
    ErrorCode::DivisionByZero,
    ErrorCode::TruncatedWrongValueForField,
    ErrorCode::WrongValueForType,
    ErrorCode::DatetimeFunctionOverflow,
    ErrorCode::InvalidArgumentForLogarithm,
    ErrorCode::NumericJsonValueOutOfRange,
    ErrorCode::InvalidJsonValueForCast,
];

impl ProgramState<'_> {
    /// Fails with the first warning of the current statement that strict mode does not allow in an assigned value.
    ///
    /// Evaluating as a write does would also lock the tables of subqueries, so the warnings are examined afterwards.
    pub(super) fn check_strict_value(&mut self) -> Result<(), SqlError> {
        let env = &mut *self.env;
        if env.statement.warnings.count() == 0 || !env.vars.hot.sql_mode.is_strict() || !env.is_strict() {
            return Ok(());
        }
        let warnings = env.statement.warnings.list().into_iter();
        let error = warnings.filter(|warning| warning.level == WarningLevel::Warning).find_map(|warning| {
            let code = STRICT_ERRORS.into_iter().find(|code| code.number() == warning.code)?;
            Some(SqlError::new(code, warning.message))
        });
        let Some(error) = error else { return Ok(()) };
        env.statement.warnings = WarningList::new(env.vars.hot.notes);
        Err(error)
    }

    /// Completes SET or DECLARE with the outcome of its expression.
    pub(super) fn assign_computed(
        &mut self,
        variables: &[usize],
        computed: Result<Parameter, SqlError>,
    ) -> Result<(), SqlError> {
        match computed.and_then(|value| self.check_strict_value().map(|()| value)) {
            Ok(value) => {
                variables.iter().try_for_each(|number| self.assign(&Target::Variable(*number), value.clone()))
            }
            // MySQL opens the tables before it begins the assignment.
            Err(error) if error.code == ErrorCode::NoSuchTable.number() => Err(error),
            Err(error) => {
                variables.iter().for_each(|number| self.clear(*number));
                Err(error)
            }
        }
    }

    fn clear(&mut self, variable: usize) {
        if let Some(frame) = self.programs.stack.last_mut() {
            frame.variables[variable].value = Datum::Null;
        }
    }

    pub(crate) fn assign(&mut self, target: &Target, mut value: Parameter) -> Result<(), SqlError> {
        match (target, self.programs.stack.len().checked_sub(1)) {
            (Target::User(name), _) => {
                self.env.process.holdings.check_values(std::iter::once(&value.value))?;
                drop(self.env.user_vars.lock().insert(name.to_lowercase(), (value.value, value.field_type)))
            }
            (&Target::Variable(number), Some(top)) => {
                let frame = &self.programs.stack[top];
                let variable = &frame.program.body.variables[number];
                if let ProgramVariable::Declared(name, _) | ProgramVariable::New(name) = variable {
                    let field_type = frame.variables[number].field_type.clone();
                    let converted = self.converted(&value, &field_type, name);
                    // MySQL does not make a column of NEW null if a value does not fit it.
                    if converted.is_err() && matches!(variable, ProgramVariable::Declared(..)) {
                        self.clear(number);
                    }
                    value = Parameter { value: converted?, field_type };
                }
                self.programs.stack[top].variables[number] = value;
            }
            (Target::Variable(_), None) => return Err(SqlError::with(ErrorCode::SpUndeclaredVar, &[target])),
        }
        Ok(())
    }

    /// Gives variables the values of a chunk's first row.
    pub(crate) fn assign_row(
        &mut self,
        targets: impl Iterator<Item = Target>,
        chunk: &Chunk,
        fields: &[ResultField],
    ) -> Result<(), SqlError> {
        for (column, (target, ResultField { field_type, .. })) in targets.zip(fields).enumerate() {
            self.assign(
                &target,
                Parameter { value: chunk.datum(0, column, field_type), field_type: field_type.clone() },
            )?;
        }
        Ok(())
    }

    /// A value as a column of this type and name would take it.
    pub(super) fn converted(&self, given: &Parameter, to: &FieldType, name: &str) -> Result<Datum, SqlError> {
        if given.value.is_null() {
            return Ok(Datum::Null);
        }
        let hot = &self.env.vars.hot;
        let context = ConvertContext {
            sql_mode: hot.sql_mode,
            strict: hot.sql_mode.is_strict(),
            time_zone: hot.time_zone.clone(),
            now_micros: self.env.now_micros(),
            warnings: self.env.statement.warnings.shared(),
            column: name.into(),
            row: 1,
        };
        let from =
            Some(&given.field_type).filter(|from| !from.is_string() || from.is_vector() || to.has_charset());
        let number = hexadecimal_number(given, to);
        convert_from(number.as_ref().unwrap_or(&given.value), from, to, &context)
            .map_err(|error| error.to_sql_error(name, 1))
    }
}

/// The number that a hexadecimal or bit literal is to a numeric variable.
fn hexadecimal_number(given: &Parameter, to: &FieldType) -> Option<Datum> {
    let is_numeric = to.is_integer() || matches!(to.eval_type(), EvalType::Real | EvalType::Decimal);
    if !is_numeric || !given.field_type.is_binary_string() {
        return None;
    }
    match hex_as_number(Expr::literal(given.value.clone(), given.field_type.clone())) {
        Expr::Literal { value, .. } => Some(value),
        _ => None,
    }
}
