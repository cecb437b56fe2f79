//! A tolerant tokenizer for unfinished SQL, for colors and completion.

use crate::completion::keywords;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Word,
    Number,
    Text,
    Comment,
    Space,
    Other,
}

/// The tokens cover the whole text.
fn tokens(mut rest: &str) -> impl Iterator<Item = (Kind, &str)> {
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let is_word = |character: char| character.is_alphanumeric() || "_$".contains(character);
        let (kind, length) = match rest.as_bytes() {
            [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ', ..] => (Kind::Comment, rest.find('\n')),
            [b'/', b'*', ..] => (Kind::Comment, rest[2..].find("*/").map(|end| end + 4)),
            [b'`', ..] => (Kind::Other, rest[1..].find('`').map(|end| end + 2)),
            [quote @ (b'\'' | b'"'), inner @ ..] => {
                let mut is_escaped = false;
                let end = inner.iter().position(|byte| {
                    let is_end = byte == quote && !is_escaped;
                    is_escaped = *byte == b'\\' && !is_escaped;
                    is_end
                });
                (Kind::Text, end.map(|end| end + 2))
            }
            _ if first.is_ascii_digit() => (Kind::Number, rest.find(|next| !is_word(next))),
            _ if is_word(first) => (Kind::Word, rest.find(|next| !is_word(next))),
            _ => (if first.is_whitespace() { Kind::Space } else { Kind::Other }, Some(first.len_utf8())),
        };
        let (token, tail) = rest.split_at(length.unwrap_or(rest.len()));
        rest = tail;
        Some((kind, token))
    })
}

/// The tokens other than white space and comments.
pub(crate) fn code(text: &str) -> impl Iterator<Item = &str> {
    tokens(text).filter(|(kind, _)| !matches!(kind, Kind::Space | Kind::Comment)).map(|(_, token)| token)
}

/// Uses only the basic colors, which follow the terminal's theme.
pub(crate) fn highlight(line: &str) -> String {
    let paint = |(kind, token): (Kind, &str)| match kind {
        Kind::Word if keywords().any(|word| word.eq_ignore_ascii_case(token)) => {
            format!("\x1b[36m{token}\x1b[39m")
        }
        Kind::Text => format!("\x1b[32m{token}\x1b[39m"),
        Kind::Number => format!("\x1b[35m{token}\x1b[39m"),
        Kind::Comment => format!("\x1b[2m{token}\x1b[22m"),
        _ => token.to_owned(),
    };
    tokens(line).map(paint).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_prefix_is_covered_by_its_tokens() {
        let sql = "/* a */ Select 'é\\'', `b c`.d--1 # 潮\n\"";
        for (end, _) in sql.char_indices() {
            assert_eq!(String::from_iter(tokens(&sql[..end]).map(|(_, token)| token)), &sql[..end]);
        }
        assert_eq!(Vec::from_iter(code(sql)).join("|"), "Select|'é\\''|,|`b c`|.|d|-|-|1|\"");
        assert_eq!(highlight("from t 'from"), "\x1b[36mfrom\x1b[39m t \x1b[32m'from\x1b[39m");
    }
}
