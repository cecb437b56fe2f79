//! Text that was made from a tree, changed in ways that leave its meaning.

/// Operators that need no blanks around them.
const OPERATORS: [&str; 17] =
    ["<=>", "!=", ">=", "<=", "<<", ">>", "=", "<", ">", "+", "-", "*", "/", "%", "|", "&", "^"];
/// Words after which MySQL accepts no character set introducer.
const INTRODUCERS: [&str; 9] = ["using", "date", "time", "timestamp", "x", "b", "n", "separator", "zone"];

/// A statement without the blanks that it can do without, as TiDB shows the queries of views and bindings. With
/// `introduce` strings say their character set, so that the text means the same whatever the connection's is.
pub fn compact(sql: &str, introduce: bool) -> String {
    let mut text = String::with_capacity(sql.len());
    // Whether the parentheses that are open are those of a call, which keeps the blanks between its arguments.
    let mut calls = Vec::new();
    let mut rest = sql;
    while let Some(first) = rest.chars().next() {
        let taken = match first {
            '\'' | '`' => {
                if first == '\'' && introduce && !is_introduced(&text) && !has_other_collation(rest) {
                    text.push_str("_UTF8MB4");
                } else if first == '\'' && introduce && text.ends_with("_utf8mb4") {
                    // A dump of a restored dump is the same text.
                    let start = text.len() - "utf8mb4".len();
                    text[start..].make_ascii_uppercase();
                }
                quoted_length(rest)
            }
            '(' => {
                calls.push(text.ends_with(|last: char| last.is_alphanumeric() || matches!(last, '_' | '`')));
                1
            }
            ')' => {
                calls.pop();
                1
            }
            ',' if calls.last() != Some(&true) => {
                text.push(',');
                rest = rest[1..].trim_start_matches(' ');
                continue;
            }
            ' ' => match operator(rest) {
                Some(operator) => {
                    text.push_str(operator);
                    rest = &rest[operator.len() + 2..];
                    continue;
                }
                None => 1,
            },
            _ => first.len_utf8(),
        };
        text.push_str(&rest[..taken]);
        rest = &rest[taken..];
    }
    text
}

/// The operator between blanks that a text begins with.
fn operator(text: &str) -> Option<&'static str> {
    let inner = text.strip_prefix(' ')?;
    let behind = |operator: &str| inner.strip_prefix(operator).and_then(|rest| rest.strip_prefix(' '));
    OPERATORS.into_iter().find(|operator| {
        // The star of SELECT is none.
        behind(operator).is_some_and(|rest| *operator != "*" || !rest.starts_with("FROM "))
    })
}

/// How long the string or name in quotes is that a text begins with, with the quotes.
pub fn quoted_length(text: &str) -> usize {
    let mut chars = text.char_indices().peekable();
    let Some((_, quote)) = chars.next() else { return 0 };
    while let Some((at, char)) = chars.next() {
        if char == '\\' && quote == '\'' {
            chars.next();
        } else if char == quote && chars.next_if(|(_, next)| *next == quote).is_none() {
            return at + quote.len_utf8();
        }
    }
    text.len()
}

/// Whether a string after this text already has an introducer, or cannot have one.
pub fn is_introduced(text: &str) -> bool {
    let text = text.trim_end();
    let start = text
        .rfind(|char: char| !char.is_alphanumeric() && char != '_')
        .map_or(0, |at| at + text[at..].chars().next().map_or(0, char::len_utf8));
    let word = &text[start..];
    word.starts_with('_')
        || text.ends_with("->")
        || text.ends_with("->>")
        || INTRODUCERS.iter().any(|introducer| word.eq_ignore_ascii_case(introducer))
}

/// Whether the string at the start of the text has a `COLLATE` clause that is invalid for `utf8mb4`.
fn has_other_collation(text: &str) -> bool {
    let name = text[quoted_length(text)..].strip_prefix(" COLLATE ").map(|name| name.trim_start_matches('`'));
    name.is_some_and(|name| !name.get(..7).is_some_and(|charset| charset.eq_ignore_ascii_case("utf8mb4")))
}

#[cfg(test)]
mod tests {
    use super::compact;

    #[test]
    fn blanks_stay_where_they_are_needed() {
        let sql = "SELECT * FROM `a , b` WHERE `x` IN (1, 2) AND COALESCE(`y`, 'a = ''b') != 3 * -1 ORDER BY `x`, `y`";
        let expected = "SELECT * FROM `a , b` WHERE `x` IN (1,2) AND COALESCE(`y`, _UTF8MB4'a = ''b')!=3*-1 ORDER BY `x`,`y`";
        assert_eq!(compact(sql, true), expected);
        assert_eq!(
            compact("SELECT _latin1'a', DATE '2000-01-01'", true),
            "SELECT _latin1'a',DATE '2000-01-01'"
        );
    }
}
