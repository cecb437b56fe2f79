//! `validate_password.*`: what a new password must have. The rules are those of MySQL's component.

use tidewater_sysvars::Values;
use tidewater_types::SqlError;

use crate::errors::WEAK_PASSWORD;

/// Error 1819 for a password that is too weak for an account of this user.
pub(crate) fn check(global: &Values, user: &str, password: &str) -> Result<(), SqlError> {
    if global.by_name("validate_password.enable") != "ON" {
        return Ok(());
    }
    let number = |name: &str| global.by_name(name).parse::<usize>().unwrap_or(0);
    let count = |is_counted: fn(char) -> bool| password.chars().filter(|c| is_counted(*c)).count();
    let policy = global.by_name("validate_password.policy");
    let reversed: String = user.chars().rev().collect();
    let is_name = !user.is_empty()
        && [user, &reversed].iter().any(|name| name.eq_ignore_ascii_case(password))
        && global.by_name("validate_password.check_user_name") == "ON";
    let mixed = number("validate_password.mixed_case_count");
    let has_kinds = policy == "LOW"
        || (count(char::is_lowercase) >= mixed
            && count(char::is_uppercase) >= mixed
            && count(|c| c.is_ascii_digit()) >= number("validate_password.number_count")
            && count(|c| !c.is_alphanumeric()) >= number("validate_password.special_char_count"));
    let holds_word = policy == "STRONG"
        && global
            .by_name("validate_password.dictionary")
            .split(';')
            .any(|word| word.len() >= 4 && password.to_lowercase().contains(&word.to_lowercase()));
    let is_long = password.chars().count() >= number("validate_password.length");
    if is_long && has_kinds && !is_name && !holds_word {
        return Ok(());
    }
    Err(WEAK_PASSWORD.with(&[]))
}
