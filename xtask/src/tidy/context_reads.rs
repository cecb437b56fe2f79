//! Code that builds, plans or evaluates expressions must read the evaluation context through its recording methods.
//! The fields are part of the released API, so the compiler cannot enforce this.

use crate::sources::Source;

const CHECKED_FOLDERS: &[&str] = &["crates/expr/src", "crates/plan/src", "crates/planner/src"];
const RECORDING_FILE: &str = "crates/expr/src/dependencies/access.rs";
/// The names that a context has in these crates.
const RECEIVERS: &[&str] = &["ctx", "eval"];
const FIELDS: &[&str] = &[
    "client_charset",
    "clock",
    "collation",
    "default_week_format",
    "div_precision_increment",
    "group_concat_max_len",
    "locks",
    "max_allowed_packet",
    "now_micros",
    "random",
    "services",
    "session",
    "sleeper",
    "sql_mode",
    "time_zone",
    "user_vars",
    "utf8mb4_collation",
];

/// Reports each direct read of a field.
pub fn check(sources: &[Source]) -> Vec<String> {
    let is_checked = |source: &&Source| {
        CHECKED_FOLDERS.iter().any(|folder| source.path.starts_with(folder))
            && !source.path.ends_with(RECORDING_FILE)
    };
    let mut findings = Vec::new();
    for source in sources.iter().filter(is_checked) {
        let lines: Vec<_> = source.text.lines().take(source.first_test_line()).map(str::trim).collect();
        for (number, line) in lines.iter().enumerate().filter(|(_, line)| !line.starts_with("//")) {
            // rustfmt may put the field on a line of its own.
            let previous = if number > 0 && line.starts_with('.') { lines[number - 1] } else { "" };
            if let Some(field) = field_read(&[previous, line].concat(), previous.len()) {
                findings.push(format!(
                    "{}:{}: call `{field}()` instead of reading the field, so that caches know the dependency",
                    source.path.display(),
                    number + 1
                ));
            }
        }
    }
    findings
}

/// The first field that is read at or after byte `start`.
fn field_read(text: &str, start: usize) -> Option<&'static str> {
    let is_separator = |character: char| !character.is_alphanumeric() && character != '_';
    text.match_indices('.').filter(|(dot, _)| *dot >= start).find_map(|(dot, _)| {
        let receiver = text[..dot].rsplit(is_separator).next()?;
        let name = text[dot + 1..].split(is_separator).next()?;
        let is_call = text[dot + 1 + name.len()..].starts_with('(');
        FIELDS.iter().copied().find(|field| *field == name && RECEIVERS.contains(&receiver) && !is_call)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(path: &str, text: &str) -> usize {
        check(&[Source { path: path.into(), text: text.into() }]).len()
    }

    #[test]
    fn fields_are_found_but_not_methods() {
        let function = "crates/expr/src/functions/a.rs";
        assert_eq!(findings(function, "let now = call.eval.now_micros;"), 1);
        assert_eq!(findings(function, "let zone = ctx\n    .time_zone\n    .clone();"), 1);
        assert_eq!(findings(function, "let now = call.eval.now_micros();"), 0);
        assert_eq!(findings(function, "i.collation = column.collation;"), 0);
        assert_eq!(findings("crates/session/src/a.rs", "let now = eval.now_micros;"), 0);
    }
}
