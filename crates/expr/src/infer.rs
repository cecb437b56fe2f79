//! Building typed expressions: arity, result types, and the casts MySQL does silently.

use tidewater_types::internal::is_east_asian;
use tidewater_types::{Collation, Datum, Duration, EvalType, FieldType, SqlMode, Time, TypeCode, TypeFlags};

use crate::charset;
use crate::collate::{self, Coercibility};
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::{Expr, FunctionCall, Prepared};
use crate::fixed_real::rounds;
use crate::functions;
use crate::hex::{hex_as_number, hex_for};
use crate::hidden_digits::{self, keep_hidden_digits};
use crate::member_numbers::{self, in_numeric_context};
use crate::registry::{FunctionDef, Inference, function};
use crate::result_type::integer_digits;

/// A call of the function with this (lower-case) name: checks the number of arguments, inserts MySQL's casts, and works
/// out type and collation of the result.
pub fn build_function(name: &str, args: Vec<Expr>, ctx: &EvalContext) -> Result<Expr, ExprError> {
    let lower;
    let name = if name.bytes().any(|b| b.is_ascii_uppercase()) {
        lower = name.to_ascii_lowercase();
        lower.as_str()
    } else {
        name
    };
    if let Some(rewritten) = functions::rewrite(functions::canonical_name(name), &args, ctx)? {
        return Ok(rewritten);
    }
    let def = function(name).ok_or_else(|| ExprError::UnknownFunction { name: name.to_owned() })?;
    if args.len() < def.min_args || args.len() > def.max_args {
        return Err(ExprError::WrongArgumentCount { name: name.to_owned() });
    }
    hidden_digits::build(def, args, ctx)
}

/// As [`build_function`] for a function already looked up.
pub(crate) fn build_call(
    def: &'static FunctionDef,
    args: Vec<Expr>,
    ctx: &EvalContext,
) -> Result<Expr, ExprError> {
    let (collation, coercibility) = string_claim(def.name, &args, ctx);
    let members = member_numbers::member_branches(def.name, &args);
    let has_unknown_members = args.iter().any(charset::has_unknown_members);
    let mut inference = Inference { name: def.name, args, ctx, collation, coercibility };
    let field_type = (def.infer)(&mut inference)?;
    let Inference { mut args, collation, coercibility, .. } = inference;
    members.into_iter().for_each(|index| member_numbers::mark(&mut args[index]));
    // Comparisons and searches return integers. Functions that return text keep the members as they were declared.
    if has_unknown_members && field_type.is_integer() && is_east_asian(collation.charset()) {
        charset::replace_unknown(&mut args, collation);
    }
    charset::take_bytes(def.name, &mut args);
    Ok(Expr::Function(Box::new(FunctionCall {
        function: def,
        args,
        field_type,
        collation,
        coercibility,
        prepared: Prepared::default(),
    })))
}

/// The expression as a value of this type. Nothing is inserted where it has the type already.
pub fn build_cast(expr: Expr, to: FieldType) -> Expr {
    let mut expr = hex_for(expr, to.eval_type());
    // CAST(.. AS SIGNED) reads the text.
    if matches!(to.eval_type(), EvalType::Real | EvalType::Decimal) {
        expr = in_numeric_context(expr);
    }
    if is_same_for_evaluation(expr.field_type_ref(), &to) {
        return expr;
    }
    if matches!(to.eval_type(), EvalType::Int | EvalType::Decimal | EvalType::Real | EvalType::Json)
        || expr.field_type_ref().code == TypeCode::Float
    {
        keep_hidden_digits(&mut expr);
    }
    conversion("cast", expr, to)
}

/// A cast that is inserted even if it changes no value.
pub fn forced_cast(expr: Expr, to: FieldType) -> Expr {
    conversion("cast", expr, to)
}

/// An operand as a string that is compared under this collation.
///
/// Text keeps the characters that the collation's character set lacks, as it does in a plain comparison. A cast would
/// write `?` for them, which equals a stored question mark.
pub fn cast_to_collation(expr: Expr, collation: Collation) -> Expr {
    let (own, to) = (expr.field_type_ref(), FieldType::string().with_collation(collation));
    let may_lose = own.is_text() && to.is_text() && !charset::is_same_text(own.charset(), to.charset());
    if !may_lose {
        return build_cast(expr, to);
    }
    let mut collated = conversion("collate", expr, to);
    if let Expr::Function(call) = &mut collated {
        call.args.push(Expr::string(collation.name()));
    }
    collated
}

/// A call of one of the internal functions that convert their argument to a given type.
pub(crate) fn conversion(name: &str, expr: Expr, to: FieldType) -> Expr {
    let (_, coercibility) = collate::of(&expr);
    let def = function(name).expect("conversions are registered");
    Expr::Function(Box::new(FunctionCall {
        function: def,
        args: vec![expr],
        collation: to.collation,
        field_type: to,
        coercibility,
        prepared: Prepared::default(),
    }))
}

/// Whether every value of `from` is a value of `to` in the same array form.
fn is_same_for_evaluation(from: &FieldType, to: &FieldType) -> bool {
    match (from.eval_type(), to.eval_type()) {
        _ if matches!(
            from.code,
            TypeCode::Enum | TypeCode::Set | TypeCode::Bit | TypeCode::Year | TypeCode::Null
        ) || matches!(to.code, TypeCode::Enum | TypeCode::Set | TypeCode::Bit | TypeCode::Year) =>
        {
            from.code == to.code && from.elements == to.elements
        }
        _ if from.is_vector() || to.is_vector() => {
            from.is_vector() && to.is_vector() && from.elements.starts_with(&to.elements)
        }
        _ if from.flags.contains(TypeFlags::ZEROFILL) && !to.flags.contains(TypeFlags::ZEROFILL) => false,
        (EvalType::Int, EvalType::Int) => {
            from.is_unsigned() == to.is_unsigned() && from.integer_max() <= to.integer_max()
        }
        (EvalType::Real, EvalType::Real) => {
            from.code == to.code && from.decimals == to.decimals && (from.length >= 0 || !rounds(to))
        }
        (EvalType::Decimal, EvalType::Decimal) => from.length == to.length && from.decimals == to.decimals,
        (EvalType::String, EvalType::String) => {
            from.collation == to.collation
                && (to.length < 0 || to.is_blob() || (from.length >= 0 && from.length <= to.length))
                && !(to.code == TypeCode::String && to.is_binary_string())
        }
        (EvalType::DateTime, EvalType::DateTime) => {
            let date = |ft: &FieldType| ft.code == TypeCode::Date;
            let becomes_local = from.code == TypeCode::Timestamp && to.code != TypeCode::Timestamp;
            date(from) == date(to) && (date(to) || from.fsp() == to.fsp()) && !becomes_local
        }
        (EvalType::Duration, EvalType::Duration) => from.fsp() == to.fsp(),
        (EvalType::Json, EvalType::Json) => true,
        _ => false,
    }
}

fn string_claim(operation: &str, args: &[Expr], ctx: &EvalContext) -> (Collation, Coercibility) {
    let args = collate::claiming_arguments(operation, args);
    if !args.iter().any(collate::has_claim) {
        return (ctx.collation(), Coercibility::Coercible);
    }
    collate::derive(operation, args).unwrap_or((ctx.collation(), Coercibility::Coercible))
}

/// The expression brought to an evaluation type, with the widest declared type that its own one needs.
pub fn cast_to(expr: Expr, eval_type: EvalType, ctx: &EvalContext) -> Expr {
    let expr = hex_for(expr, eval_type);
    let from = expr.field_type_ref();
    if from.code == TypeCode::Null {
        return expr;
    }
    let to = match eval_type {
        EvalType::Int if from.eval_type() == EvalType::Int => return expr,
        EvalType::Int if from.eval_type() == EvalType::Decimal && from.is_unsigned() => FieldType::uint(),
        EvalType::Int => return build_cast(in_numeric_context(expr), FieldType::int()),
        EvalType::Real if from.code == TypeCode::Double => return expr,
        EvalType::Real => FieldType::double(),
        EvalType::Decimal if from.code == TypeCode::NewDecimal => return expr,
        EvalType::Decimal => decimal_type_of(&expr),
        EvalType::String if from.is_vector() => functions::vector::text_type(ctx),
        EvalType::String if from.is_string() => return expr,
        EvalType::String => text_type_of(from, ctx),
        EvalType::DateTime if from.is_time() => return expr,
        EvalType::DateTime => FieldType::datetime(date_fraction_digits(&expr)),
        EvalType::Duration if from.code == TypeCode::Duration => return expr,
        EvalType::Duration => FieldType::duration(fraction_digits(&expr)),
        EvalType::Json if from.code == TypeCode::Json => return expr,
        EvalType::Json => return to_json(expr),
    };
    build_cast(expr, to)
}

/// Digits of a second's fraction in the time that an expression gives: a literal text's own, six of any other text.
pub fn fraction_digits(expr: &Expr) -> u8 {
    let ft = expr.field_type_ref();
    match (expr, ft.eval_type()) {
        (Expr::Literal { value: Datum::Bytes(text), .. }, _) => {
            let as_time = Duration::parse(&String::from_utf8_lossy(text), 6);
            let as_date = Time::parse(&String::from_utf8_lossy(text), 6, SqlMode::ALLOW_INVALID_DATES);
            match (as_time, as_date) {
                (Ok(time), Ok(date)) if time.truncated && !date.truncated => date.fraction_digits,
                (Ok(time), _) => time.fraction_digits,
                (Err(_), date) => date.map_or(6, |date| date.fraction_digits),
            }
        }
        (_, EvalType::DateTime | EvalType::Duration) => ft.fsp(),
        (_, EvalType::Int) if !matches!(ft.code, TypeCode::Enum | TypeCode::Set) => 0,
        (_, EvalType::Decimal) => ft.decimals.clamp(0, 6) as u8,
        _ => 6,
    }
}

/// [`fraction_digits`] of an expression that is read as a date, in which a period can also separate fields.
pub(crate) fn date_fraction_digits(expr: &Expr) -> u8 {
    let Expr::Literal { value: Datum::Bytes(text), .. } = expr else { return fraction_digits(expr) };
    let parsed = Time::parse(&String::from_utf8_lossy(text), 6, SqlMode::ALLOW_INVALID_DATES);
    parsed.map_or(6, |parsed| parsed.fraction_digits)
}

/// The expression as a JSON value: text becomes a JSON string, it is not parsed.
pub fn to_json(mut expr: Expr) -> Expr {
    if expr.field_type_ref().code == TypeCode::Json {
        return expr;
    }
    keep_hidden_digits(&mut expr);
    let def = function("convert_json").expect("the conversion to JSON is registered");
    Expr::Function(Box::new(FunctionCall {
        function: def,
        args: vec![expr],
        collation: Collation::Utf8mb4Bin,
        field_type: FieldType::json(),
        coercibility: Coercibility::Implicit,
        prepared: Prepared::default(),
    }))
}

/// Digits of an integer expression.
fn int_digits(expr: &Expr) -> u8 {
    match expr {
        Expr::Literal { value: Datum::Int(v), .. } => {
            v.unsigned_abs().checked_ilog10().map_or(1, |d| d as u8 + 1)
        }
        Expr::Literal { value: Datum::UInt(v), .. } => v.checked_ilog10().map_or(1, |d| d as u8 + 1),
        _ => integer_digits(expr) as u8,
    }
}

/// The DECIMAL type that holds an expression's values.
pub fn decimal_type_of(expr: &Expr) -> FieldType {
    let from = expr.field_type_ref();
    match from.eval_type() {
        EvalType::Decimal => {
            let scale = from.decimals.clamp(0, 30) as u8;
            let precision = if from.length < 0 { 65 } else { from.length.clamp(1, 65) as u8 };
            FieldType::decimal(precision.max(scale), scale)
        }
        EvalType::Int => FieldType::decimal(int_digits(expr), 0),
        EvalType::DateTime => FieldType::decimal(14 + from.fsp(), from.fsp()),
        EvalType::Duration => FieldType::decimal(7 + from.fsp(), from.fsp()),
        EvalType::Real if (0..=30).contains(&from.decimals) => FieldType::decimal(65, from.decimals as u8),
        EvalType::Real | EvalType::String | EvalType::Json => FieldType::decimal(65, 30),
    }
}

/// The string type that holds the text of values of this type.
pub fn text_type_of(from: &FieldType, ctx: &EvalContext) -> FieldType {
    let own_collation =
        from.is_string() || matches!(from.code, TypeCode::Enum | TypeCode::Set | TypeCode::Json);
    let collation = match from.code {
        TypeCode::Bit => Collation::Binary,
        _ if own_collation => from.collation,
        _ => ctx.collation(),
    };
    FieldType::varchar(text_length(from)).with_collation(collation)
}

/// Characters of the longest text of a value of this type; -1 if unknown.
pub fn text_length(ft: &FieldType) -> i32 {
    let member =
        |name: &String| if ft.collation == Collation::Binary { name.len() } else { name.chars().count() };
    match ft.code {
        TypeCode::Enum => ft.elements.iter().map(member).max().unwrap_or(0) as i32,
        TypeCode::Set => {
            ft.elements.iter().map(|name| member(name) + 1).sum::<usize>().saturating_sub(1) as i32
        }
        // A sign, a point, and a zero before the point if there is no other digit.
        TypeCode::NewDecimal if ft.length >= 0 => {
            ft.length.max(ft.decimals + 1) + 1 + i32::from(ft.decimals > 0)
        }
        TypeCode::Bit => (ft.length + 7) / 8,
        TypeCode::Float | TypeCode::Double => crate::fixed_real::text_length(ft),
        TypeCode::Json => -1,
        // The display width says how few characters are shown, not how many.
        TypeCode::Tiny => ft.length.max(4),
        TypeCode::Short => ft.length.max(6),
        TypeCode::Int24 => ft.length.max(9),
        TypeCode::Long => ft.length.max(11),
        TypeCode::LongLong => ft.length.max(20),
        _ => ft.length,
    }
}

/// The type a value is taken as in arithmetic.
pub fn numeric_context(ft: &FieldType) -> EvalType {
    match ft.code {
        TypeCode::Enum | TypeCode::Set => EvalType::Real,
        _ => match ft.eval_type() {
            EvalType::String | EvalType::Json => EvalType::Real,
            EvalType::DateTime | EvalType::Duration if ft.fsp() > 0 => EvalType::Decimal,
            EvalType::DateTime | EvalType::Duration => EvalType::Int,
            other => other,
        },
    }
}

impl Inference<'_> {
    /// Casts one argument.
    pub fn cast(&mut self, index: usize, eval_type: EvalType) {
        if let Some(arg) = self.args.get_mut(index) {
            let expr = std::mem::replace(arg, Expr::null());
            *arg = cast_to(expr, eval_type, self.ctx);
        }
    }

    /// Casts one argument to a declared type.
    pub fn cast_as(&mut self, index: usize, to: FieldType) {
        if let Some(arg) = self.args.get_mut(index) {
            let expr = std::mem::replace(arg, Expr::null());
            *arg = build_cast(expr, to);
        }
    }

    /// Hexadecimal literals become the numbers they spell: the function is one of numbers.
    pub fn hex_as_numbers(&mut self) {
        for arg in &mut self.args {
            let expr = std::mem::replace(arg, Expr::null());
            *arg = hex_as_number(expr);
        }
    }

    /// Quotients among the arguments keep the digits that MySQL keeps inside an expression.
    pub fn widen_quotients(&mut self) {
        self.args.iter_mut().for_each(keep_hidden_digits);
    }

    /// Casts all arguments.
    pub fn cast_all(&mut self, eval_type: EvalType) {
        for index in 0..self.args.len() {
            self.cast(index, eval_type);
        }
    }

    /// Casts the first arguments to these types.
    pub fn cast_each(&mut self, eval_types: &[EvalType]) {
        for (index, eval_type) in eval_types.iter().enumerate() {
            self.cast(index, *eval_type);
        }
    }

    /// Type of an argument.
    pub fn arg(&self, index: usize) -> &FieldType {
        self.args[index].field_type_ref()
    }

    /// An argument's value if it is a literal.
    pub fn literal(&self, index: usize) -> Option<&Datum> {
        match self.args.get(index) {
            Some(Expr::Literal { value, .. }) => Some(value),
            _ => None,
        }
    }

    /// A constant argument's value. Parameters and outer columns have none: the inferred type outlives their values.
    pub fn constant(&self, index: usize) -> Option<Datum> {
        let arg = self.args.get(index)?;
        let is_bound_later = |part: &Expr| matches!(part, Expr::Parameter { .. } | Expr::Correlated { .. });
        if arg.is_constant() && !arg.contains(&is_bound_later) { arg.eval_datum(self.ctx).ok() } else { None }
    }

    /// Works out the collation of all arguments, or fails with MySQL's error 1267.
    pub fn derive_collation(&mut self) -> Result<(), ExprError> {
        if self.args.iter().any(|arg| arg.field_type_ref().has_charset()) {
            (self.collation, self.coercibility) = collate::derive(self.name, &self.args)?;
            functions::convert_pieces(self);
            charset::agree(&mut self.args, self.collation)?;
        }
        Ok(())
    }

    /// 0, 1 or NULL.
    pub fn boolean(&self) -> FieldType {
        let not_null = self.args.iter().all(|arg| arg.field_type_ref().is_not_null());
        boolean_type(not_null)
    }

    /// A string of at most `length` characters in the derived collation; -1 if unknown.
    pub fn text(&self, length: i32) -> FieldType {
        FieldType::varchar(length).with_collation(self.collation)
    }
}

/// The type of truth values.
pub fn boolean_type(not_null: bool) -> FieldType {
    let field_type = FieldType { length: 1, ..FieldType::int() };
    if not_null { field_type.not_null() } else { field_type }
}
