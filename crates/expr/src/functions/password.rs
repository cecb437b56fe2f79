//! Passwords: VALIDATE_PASSWORD_STRENGTH, PASSWORD.

use sha1::{Digest, Sha1};
use tidewater_types::{Datum, EvalType, FieldType};

use super::string::bytes;
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("validate_password_strength", 1, 1, infer_strength, Kernel::Strict(strength))
        .with(FunctionTraits::SESSION),
    FunctionDef::new("password", 1, 1, infer_password, Kernel::Row(password)),
];

/// Words of this length count in the dictionary, as in MySQL.
const DICTIONARY_WORD: std::ops::RangeInclusive<usize> = 4..=100;

fn infer_strength(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    Ok(FieldType { length: 10, ..FieldType::int() })
}

/// 0 to 100 in steps of 25: each step is a policy that the password satisfies.
fn strength(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let ctx = call.eval;
    let is_on = |name: &str| ctx.variable(name).is_some_and(|value| matches!(&*value, "ON" | "1"));
    let password = String::from_utf8_lossy(bytes(&args[0]));
    if !is_on("validate_password.enable") || password.chars().count() < 4 {
        return Ok(Datum::Int(0));
    }
    let named = is_on("validate_password.check_user_name") && contains_user(&password, ctx);
    let steps = [!named, is_long(&password, ctx), is_mixed(&password, ctx), is_no_word(&password, ctx)];
    Ok(Datum::Int(25 * steps.iter().take_while(|satisfied| **satisfied).count() as i64))
}

fn number(ctx: &EvalContext, name: &str, default: usize) -> usize {
    ctx.variable(name).and_then(|value| value.parse().ok()).unwrap_or(default)
}

/// A user's own name, forwards or backwards.
fn contains_user(password: &str, ctx: &EvalContext) -> bool {
    let names = [&ctx.account().user, &ctx.account().current_user];
    let mut names =
        names.into_iter().map(|account| account.rsplit_once('@').map_or(account.as_str(), |(name, _)| name));
    names.any(|name| {
        !name.is_empty()
            && (password.contains(name) || password.contains(&name.chars().rev().collect::<String>()))
    })
}

fn is_long(password: &str, ctx: &EvalContext) -> bool {
    password.chars().count() >= number(ctx, "validate_password.length", 8)
}

fn is_mixed(password: &str, ctx: &EvalContext) -> bool {
    let count = |is: fn(char) -> bool| password.chars().filter(|c| is(*c)).count();
    let cases = number(ctx, "validate_password.mixed_case_count", 1);
    count(char::is_lowercase) >= cases
        && count(char::is_uppercase) >= cases
        && count(char::is_numeric) >= number(ctx, "validate_password.number_count", 1)
        && count(|c| !c.is_lowercase() && !c.is_uppercase() && !c.is_numeric())
            >= number(ctx, "validate_password.special_char_count", 1)
}

fn is_no_word(password: &str, ctx: &EvalContext) -> bool {
    let dictionary = ctx.variable("validate_password.dictionary").unwrap_or_default();
    let password = password.to_lowercase();
    !dictionary
        .split(';')
        .any(|word| DICTIONARY_WORD.contains(&word.len()) && password.contains(&word.to_lowercase()))
}

fn infer_password(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    i.collation = i.ctx.collation();
    Ok(i.text(41))
}

/// The hash of `mysql_native_password`. MySQL 8 has dropped the function; TiDB keeps it with this warning.
fn password(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let text = bytes(&args[0]);
    if text.is_empty() {
        return Ok(Datum::Bytes(Vec::new()));
    }
    call.eval.warn(1681, "PASSWORD is deprecated and will be removed in a future release.".to_owned());
    let hash = Sha1::digest(Sha1::digest(text));
    Ok(Datum::Bytes(format!("*{}", hex::encode_upper(hash)).into_bytes()))
}
