//! Function calls.

use tidewater_catalog::ProgramKind;
use tidewater_expr::{Expr, ExprError, FunctionDef, build_cast, function};
use tidewater_parser::ast;
use tidewater_types::{Collation, Datum, EvalType, FieldType, IntervalUnit, TypeCode, deeper};

use super::temporal_numbers::is_temporal;
use super::{Binder, Env};
use crate::PlanError;
use crate::expr_tools::with_values;
use crate::logical::Logical;

const OPERATORS: &[&str] = &[
    "plus", "minus", "mul", "intdiv", "eq", "ne", "lt", "le", "gt", "ge", "bitand", "bitor", "bitxor",
    "bitneg", "istrue", "isfalse", "getvar", "setvar",
];

impl Binder<'_> {
    pub(super) fn bind_function(
        &mut self,
        env: &mut Env<'_>,
        call: &ast::FunctionCall,
    ) -> Result<Expr, PlanError> {
        if call.name == "grouping" {
            return self.bind_grouping_function(env, &call.args);
        }
        if let Some(value) = self.bind_sequence_function(env, call)? {
            return Ok(value);
        }
        let searches = || {
            matches!(call.name.as_str(), "json_contains" | "json_overlaps")
                || tidewater_spatial::Relation::of_function(&call.name).is_some()
        };
        self.cacheable &= !(self.has_search_index && searches());
        let mut args = Vec::with_capacity(call.args.len() + 1);
        for arg in &call.args {
            match arg {
                // `INTERVAL n unit` is two arguments to the registry: the number and the unit's name.
                ast::Expr::Interval { value, unit } => {
                    args.push(self.bind_expr(env, value)?);
                    args.push(self.unit(*unit)?);
                }
                ast::Expr::Unit(unit) => args.push(self.unit(*unit)?),
                other => args.push(self.bind_expr(env, other)?),
            }
        }
        if let ("json_value", [_, _, ast::Expr::Cast { to, .. }, _, _, _, _]) =
            (call.name.as_str(), &call.args[..])
        {
            args[2] = Expr::literal(Datum::Null, self.returning_type(to)?);
        }
        match call.name.as_str() {
            "coalesce" | "ifnull" | "greatest" | "least" => {
                self.type_result_parameters(call.args.iter().zip(&mut args))
            }
            "nullif" | "field" => self.type_parameters(call.args.iter().zip(&mut args)),
            "if" => self.type_result_parameters(call.args.iter().zip(&mut args).skip(1)),
            _ => {}
        }
        // Only the second argument may be converted, because the first is the result.
        if call.name == "nullif"
            && !self.in_stored_expr
            && matches!(&args[..], [first, _] if is_temporal(first))
        {
            self.convert_numbers(&env.scope, "eq", &mut args, &call.args);
        }
        if matches!(call.name.as_str(), "greatest" | "least") {
            numeric_parameters(&call.args, &mut args);
        }
        let name = match call.name.as_str() {
            "any_value" => {
                return args
                    .into_iter()
                    .next()
                    .map(|arg| self.passed_on(arg))
                    .ok_or(PlanError::OperandColumns(1));
            }
            "trim" if args.len() == 3 => trim_of_side(&args.split_off(2)),
            name => name,
        };
        let Some(def) = function(name).filter(|_| call.schema.is_none() && !self.is_shadowed(name)) else {
            if call.schema.is_none()
                && let Some(function) = self.cx.eval.extension_function(name)
            {
                return Ok(function.build(args, self.cx.eval)?);
            }
            self.variables.calls_function = true;
            return self.bind_stored_function(env, call, args);
        };
        // An index can only search for a constant. Without a table, this may be the SET clause of LOAD DATA, whose
        // variables change with each line.
        let is_distance =
            def.name == "distance" || tidewater_types::vector::Metric::from_function(def.name).is_some();
        if is_distance && !matches!(env.plan, Logical::Dual { .. }) {
            args.iter_mut().try_for_each(|arg| self.settle_variables(arg))?;
        }
        if name == "current_user"
            && args.is_empty()
            && let Some(view) =
                self.view_of_definer().and_then(|id| self.cx.info_schema.table_by_id(id)?.view.as_ref())
        {
            self.cacheable = false;
            let account = format!("{}@{}", view.definer.user, view.definer.host);
            return Ok(Expr::literal(
                Datum::Bytes(account.into_bytes()),
                self.call(name, args)?.field_type(),
            ));
        }
        // A condition does not see a `LAST_INSERT_ID(n)` of its own statement.
        if name == "last_insert_id" && args.is_empty() && env.is_condition() {
            let call = self.call(name, args)?;
            return self.settle(call);
        }
        if !self.cx.vars.keep_parameters && !self.cx.eval.params.is_empty() {
            return self.call_with_values(name, def, &call.args, args);
        }
        self.call_for_reuse(name, def, args)
    }

    /// The type of `JSON_VALUE(... RETURNING type)`. Unlike that of a cast, it takes no length from its operand, is not
    /// padded, and is case-sensitive unless it names a character set.
    fn returning_type(&self, to: &ast::CastType) -> Result<FieldType, PlanError> {
        let field_type = self.cast_type(to)?;
        Ok(match field_type.code {
            TypeCode::String => FieldType { code: TypeCode::VarString, ..field_type },
            _ if field_type.is_text() && to.charset.is_none() && to.collation.is_none() => {
                field_type.with_collation(Collation::Utf8mb4Bin)
            }
            _ => field_type,
        })
    }

    /// Builds a call whose parameters were replaced by their values. As in a cached plan and in MySQL, those values do
    /// not decide its type.
    fn call_with_values(
        &mut self,
        name: &str,
        def: &FunctionDef,
        written: &[ast::Expr],
        mut args: Vec<Expr>,
    ) -> Result<Expr, PlanError> {
        let first_unused = self.cx.eval.params.len();
        let mut hidden = Vec::new();
        for (position, (written, arg)) in written.iter().zip(&mut args).enumerate() {
            if decides_type(name, position, arg.field_type_ref())
                && arg.is_constant()
                && mentions_parameter(written)
            {
                let unknown =
                    Expr::Parameter { index: first_unused + hidden.len(), field_type: arg.field_type() };
                hidden.push(std::mem::replace(arg, unknown));
            }
        }
        let call = self.call_for_reuse(name, def, args)?;
        if hidden.is_empty() {
            return Ok(call);
        }
        Ok(call.transform(&mut |part| {
            let value = match &part {
                Expr::Parameter { index, .. } => {
                    index.checked_sub(first_unused).and_then(|at| hidden.get(at))
                }
                _ => None,
            };
            value.cloned().unwrap_or(part)
        }))
    }

    /// Builds a call, and records whether later executions can use it.
    fn call_for_reuse(&mut self, name: &str, def: &FunctionDef, args: Vec<Expr>) -> Result<Expr, PlanError> {
        // Such a call may keep state in the plan, as RAND(seed) does. What calls read is recorded when they read it.
        self.cacheable &= def.is_deterministic() || args.is_empty();
        let Some(replaces_literals) = self.template.as_ref().map(|own| own.replaces_literals()) else {
            return self.call(name, args);
        };
        // Some functions derive their type from the value of a constant, but not from that of a bound parameter.
        let literal_type = match args.iter().any(|arg| arg.contains(&Expr::is_implicit_parameter)) {
            true => {
                let mut as_written = |part: Expr| match part {
                    Expr::Parameter { .. } if replaces_literals || part.is_implicit_parameter() => {
                        with_values(&part, self.cx.eval)
                    }
                    _ => part,
                };
                let known = args.iter().map(|arg| arg.clone().transform(&mut as_written)).collect();
                Some(self.call(name, known)?.field_type())
            }
            false => None,
        };
        let call = self.call(name, args)?;
        if let Some(parameter) = call.to_implicit_parameter() {
            return Ok(parameter);
        }
        self.cacheable &= literal_type.is_none_or(|own| own == *call.field_type_ref());
        Ok(call)
    }

    pub(super) fn check_call(&self, name: &str, args: &[Expr]) -> Result<(), PlanError> {
        self.reject_call(tidewater_expr::check_call(name, args, self.cx.eval).err())
    }

    /// Rejects a call as MySQL does, unless it is part of a view or `tidewater_strict_queries` is off.
    pub(super) fn reject_call(&self, error: Option<ExprError>) -> Result<(), PlanError> {
        let is_strict = || {
            matches!(
                (self.cx.system_variable)(None, "tidewater_strict_queries"),
                Some((Datum::Int(1) | Datum::UInt(1), _))
            )
        };
        match error {
            Some(error) if self.views.is_empty() && is_strict() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Operators have names in the registry that MySQL does not reserve, so a stored function takes precedence.
    fn is_shadowed(&self, name: &str) -> bool {
        let is_stored =
            |database: &str| self.cx.info_schema.program(database, ProgramKind::Function, name).is_some();
        // So does one that was created before the vector functions existed.
        let is_vector = || name == "distance" || name.starts_with("vec") || name.ends_with("_vector");
        (OPERATORS.contains(&name) || is_vector())
            && self.home_of_call(None).is_ok_and(|database| is_stored(&database))
    }

    fn unit(&mut self, unit: IntervalUnit) -> Result<Expr, PlanError> {
        self.bind_literal(&ast::Literal::String(ast::StringLiteral::new(unit.name())))
    }
}

fn mentions_parameter(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Parameter(_)) || deeper(|| expr.children().into_iter().any(mentions_parameter))
}

/// Whether the value of a constant argument decides the scale of the result, or which kind of time it is.
pub(super) fn decides_type(name: &str, position: usize, arg: &FieldType) -> bool {
    match name {
        "round" | "truncate" | "str_to_date" => position == 1,
        "convert_tz" => position == 0 && arg.is_string(),
        "addtime" | "subtime" | "timediff" | "time" | "timestamp" | "unix_timestamp" | "greatest"
        | "least" => arg.is_string(),
        _ => false,
    }
}

/// `TRIM(LEADING x FROM y)` has its side as a third argument; each side is a function of its own.
fn trim_of_side(side: &[Expr]) -> &'static str {
    match side {
        [Expr::Literal { value: Datum::Bytes(side), .. }] if side == b"leading" => "trim_leading",
        [Expr::Literal { value: Datum::Bytes(side), .. }] if side == b"trailing" => "trim_trailing",
        _ => "trim",
    }
}

/// Among numbers, a string parameter that [`Binder::type_parameters`] has not made exact is compared as a double.
fn numeric_parameters(written: &[ast::Expr], args: &mut [Expr]) {
    let is_number =
        |own: &FieldType| own.is_integer() || matches!(own.eval_type(), EvalType::Decimal | EvalType::Real);
    if !args.iter().map(Expr::field_type_ref).any(is_number) {
        return;
    }
    for (written, arg) in written.iter().zip(args) {
        if matches!(written, ast::Expr::Parameter(_)) && arg.field_type_ref().is_string() {
            *arg = build_cast(std::mem::replace(arg, Expr::null()), FieldType::double());
        }
    }
}
