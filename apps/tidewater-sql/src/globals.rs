//! `--set-global`: system variables that are set before the first client can connect.

use std::str::FromStr;

use anyhow::Context;
use tidewater_session::Database;

/// As in MySQL's option files, this prefix turns an error into a warning.
const LOOSE_PREFIX: &str = "loose_";

/// One `NAME=VALUE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    name: String,
    value: String,
    is_loose: bool,
}

impl FromStr for Assignment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
        let full_name = name.replace('-', "_");
        let name = full_name.strip_prefix(LOOSE_PREFIX).unwrap_or(&full_name);
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(&byte))
        {
            return Err("this is not the name of a system variable");
        }
        Ok(Self { name: name.to_owned(), value: value.to_owned(), is_loose: name != full_name })
    }
}

impl Assignment {
    fn statement(&self) -> String {
        let Self { name, value, .. } = self;
        let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        let is_number = value.strip_prefix('-').unwrap_or(value).splitn(2, '.').all(is_digits);
        if is_number || value.eq_ignore_ascii_case("DEFAULT") {
            return format!("SET GLOBAL {name} = {value}");
        }
        format!("SET GLOBAL {name} = '{}'", value.replace('\\', "\\\\").replace('\'', "''"))
    }
}

/// Runs the assignments in order, and logs their warnings.
pub(crate) async fn apply(assignments: &[Assignment], database: &Database) -> anyhow::Result<()> {
    if assignments.is_empty() {
        return Ok(());
    }
    let mut sql = database.services().system_sql()?;
    for assignment in assignments {
        let variable = assignment.name.as_str();
        match sql.query(&assignment.statement()).await {
            Ok(_) => {
                for warning in sql.query("SHOW WARNINGS").await? {
                    tracing::warn!(variable, "{}", warning.last().map_or("", String::as_str));
                }
            }
            Err(error) if assignment.is_loose => tracing::warn!(variable, %error, "the setting is ignored"),
            Err(error) => return Err(error).with_context(|| format!("cannot set {variable}")),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_text_and_names_are_checked() {
        for (text, expected) in [
            ("wait-timeout=10", Ok("wait_timeout = 10")),
            ("loose-long_query_time=0.5", Ok("long_query_time = 0.5")),
            ("sql_mode=", Ok("sql_mode = ''")),
            ("sql_mode=default", Ok("sql_mode = default")),
            ("time_zone=-01:00", Ok("time_zone = '-01:00'")),
            ("a=1.2.3", Ok("a = '1.2.3'")),
            (r"init_connect=SET @a='\'", Ok(r"init_connect = 'SET @a=''\\'''")),
            ("sql_mode", Err(())),
            ("loose-=1", Err(())),
            ("a, b=1", Err(())),
        ] {
            let statement = text.parse::<Assignment>().map(|parsed| parsed.statement()).map_err(drop);
            assert_eq!(statement, expected.map(|rest| format!("SET GLOBAL {rest}")), "{text}");
        }
    }
}
