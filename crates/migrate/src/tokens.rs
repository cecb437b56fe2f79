//! Splits SQL that a server has printed into tokens, and reduces it to a form in which equal meanings compare equal.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::ops::Range;

use tidewater_binlog_client::internal::{Lexeme, Lexer};
use tidewater_types::{Charset, SqlMode};

/// Function names that servers print in place of one another.
const SYNONYMS: [(&str, &str); 5] = [
    ("current_timestamp", "now"),
    ("localtime", "now"),
    ("localtimestamp", "now"),
    ("current_date", "curdate"),
    ("current_time", "curtime"),
];

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    /// A keyword, a number or a name without quotes.
    Word,
    /// A name in backquotes.
    Name,
    Text,
    Symbol,
}

pub(crate) struct Token {
    pub(crate) kind: Kind,
    pub(crate) span: Range<usize>,
    /// Without quotes and escapes.
    pub(crate) value: Vec<u8>,
}

impl Token {
    /// Whether this is the given keyword or symbol.
    pub(crate) fn is(&self, word: &str) -> bool {
        matches!(self.kind, Kind::Word | Kind::Symbol) && self.value.eq_ignore_ascii_case(word.as_bytes())
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.value).into_owned()
    }

    /// Returns the character set of an introducer such as `_latin1`.
    pub(crate) fn introduced(&self) -> Option<Charset> {
        let name = self.value.strip_prefix(b"_").filter(|_| self.kind == Kind::Word)?;
        Charset::from_name(&String::from_utf8_lossy(name).to_lowercase())
    }
}

/// Comments are dropped, except for the contents of versioned ones.
pub(crate) fn split(sql: &[u8]) -> Vec<Token> {
    let lexer = Lexer::new(sql, SqlMode::empty(), false);
    let token = |(lexeme, span): (Lexeme, Range<usize>)| {
        let kind = match lexeme {
            Lexeme::Space | Lexeme::Marker => return None,
            Lexeme::Word => Kind::Word,
            Lexeme::QuotedName => Kind::Name,
            Lexeme::Symbol => Kind::Symbol,
            _ => Kind::Text,
        };
        Some(Token { kind, value: lexer.value(lexeme, span.clone()), span })
    };
    lexer.clone().filter_map(token).collect()
}

/// Removes differences of notation: case, spaces, comments, quoting, the name of the database `home`, the character
/// sets of strings, and aliases of results. An alias within parentheses stays if something refers to it.
pub(crate) fn canonical(sql: &str, home: &str) -> String {
    let (tokens, home) = (split(sql.as_bytes()), home.to_lowercase());
    let references = tokens.windows(2).filter(|pair| pair[1].kind == Kind::Name && !pair[0].is("AS"));
    let references: BTreeSet<String> = references.map(|pair| pair[1].text().to_lowercase()).collect();
    // For each level of parentheses: whether it is in a select list.
    let (mut out, mut rest, mut levels) = (String::new(), tokens.as_slice(), vec![false]);
    while let [token, following @ ..] = rest {
        let lower = token.text().to_lowercase();
        rest = following;
        if let Some((text, after)) =
            token.introduced().and_then(|charset| introduced_text(charset, following))
        {
            _ = write!(out, "'{}' ", text.escape_ascii());
            rest = after;
            continue;
        }
        match (token.kind, following) {
            (Kind::Text, _) => _ = write!(out, "'{}' ", token.value.escape_ascii()),
            (Kind::Name, [dot, after @ ..]) if lower == home && dot.is(".") => rest = after,
            (Kind::Word, [alias, after @ ..])
                if lower == "as" && levels.last() == Some(&true) && alias.kind == Kind::Name =>
            {
                let name = alias.text().to_lowercase();
                if levels.len() > 1 && references.contains(&name) && !out.ends_with(&format!("`{name}` ")) {
                    _ = write!(out, "as `{name}` ");
                }
                rest = after;
            }
            (Kind::Name, _) => _ = write!(out, "`{lower}` "),
            (_, [open, close, after @ ..]) if open.is("(") && close.is(")") => {
                _ = write!(out, "{} ", synonym(&lower));
                rest = after;
            }
            _ => {
                match lower.as_str() {
                    "(" => levels.push(false),
                    ")" => _ = levels.pop(),
                    "select" | "from" => {
                        levels.last_mut().into_iter().for_each(|level| *level = lower == "select")
                    }
                    _ => {}
                }
                _ = write!(out, "{} ", synonym(&lower).replace("utf8mb3", "utf8"));
            }
        }
    }
    out
}

/// Like [`canonical`], for text that servers keep as it was written. Its aliases and optimizer hints are significant.
pub(crate) fn canonical_body(sql: &str) -> String {
    let (mut out, tokens) = (canonical(sql, ""), split(sql.as_bytes()));
    for pair in tokens.windows(2).filter(|pair| pair[0].is("AS") && pair[1].kind == Kind::Name) {
        _ = write!(out, "as `{}` ", pair[1].text());
    }
    for (lexeme, span) in Lexer::new(sql.as_bytes(), SqlMode::empty(), false) {
        let text = String::from_utf8_lossy(&sql.as_bytes()[span]);
        if matches!(lexeme, Lexeme::Space) && text.contains("/*+") {
            out.extend(text.split_whitespace());
        }
    }
    out
}

/// Returns the columns and tables that a query names, without their qualifiers, and its operators `<` to `>=`. Servers
/// move NOT into a comparison and expand aliases, so an operator equals its negation, and aliases are omitted.
pub(crate) fn names_and_comparisons(sql: &str) -> BTreeSet<String> {
    let tokens = split(sql.as_bytes());
    let is_at =
        |index: Option<usize>, word| index.and_then(|at| tokens.get(at)).is_some_and(|own| own.is(word));
    let name = |token: &Token| token.text().to_lowercase();
    let defined = tokens.windows(3).filter(|words| words[1].is("AS")).filter_map(|words| match &words[2] {
        // A window or a common table expression.
        next if next.is("(") => Some(name(&words[0])),
        alias => Some(name(alias)).filter(|alias| *alias != name(&words[0])),
    });
    let defined: BTreeSet<String> = defined.collect();
    let describe = |(at, token): (usize, &Token)| {
        let (before, after) = (at.checked_sub(1), Some(at + 1));
        match token.kind {
            Kind::Name if !is_at(before, "AS") && !is_at(after, ".") => {
                Some(name(token)).filter(|name| !defined.contains(name)).map(|name| format!("`{name}`"))
            }
            Kind::Symbol if token.is("<") || token.is(">") => {
                // `<>`, `->` and shifts are written in other ways too.
                let is_part = ["<", ">", "-", "="].iter().any(|own| is_at(before, own))
                    || ["<", ">"].iter().any(|own| is_at(after, own));
                (!is_part).then(|| if token.is("<") == is_at(after, "=") { ">" } else { "<" }.to_owned())
            }
            _ => None,
        }
    };
    tokens.iter().enumerate().filter_map(describe).collect()
}

fn synonym(word: &str) -> &str {
    SYNONYMS.iter().find(|(name, _)| *name == word).map_or(word, |(_, usual)| usual)
}

/// Returns the string after an introducer in UTF-8, and the tokens that follow it. Binary strings are not text.
fn introduced_text(charset: Charset, tokens: &[Token]) -> Option<(Vec<u8>, &[Token])> {
    let (bytes, rest) = match tokens {
        _ if charset == Charset::Binary => return None,
        [text, rest @ ..] if text.kind == Kind::Text => (text.value.clone(), rest),
        [x, digits, rest @ ..] if x.is("x") && digits.kind == Kind::Text => (unhex(&digits.value)?, rest),
        [word, rest @ ..] => (unhex(word.value.strip_prefix(b"0x")?)?, rest),
        [] => return None,
    };
    Some((charset.decode(&bytes).ok()?.into_owned(), rest))
}

pub(crate) fn unhex(digits: &[u8]) -> Option<Vec<u8>> {
    digits.chunks(2).map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()).collect()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold("0x".to_owned(), |mut text, byte| {
        _ = write!(text, "{byte:02X}");
        text
    })
}

/// Replaces ranges that do not overlap.
pub(crate) fn replace(sql: &[u8], mut edits: Vec<(Range<usize>, String)>) -> String {
    edits.sort_by_key(|(span, _)| span.start);
    let (mut out, mut at) = (Vec::new(), 0);
    for (span, text) in edits {
        out.extend(&sql[at..span.start]);
        out.extend(text.as_bytes());
        at = span.end;
    }
    out.extend(&sql[at..]);
    String::from_utf8_lossy(&out).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_keeps_its_aliases_and_hints() {
        let body = canonical_body("SELECT /*+ SET_VAR(a=1) */ a AS `p` FROM t");
        assert_eq!(body, canonical_body("select  /*+ SET_VAR(a=1)*/ A as `p` from t -- note"));
        assert_ne!(body, canonical_body("SELECT /*+ SET_VAR(a=1) */ a AS `q` FROM t"));
        assert_ne!(body, canonical_body("SELECT a AS `p` FROM t"));
    }

    #[test]
    fn names_are_found_without_qualifiers_and_aliases() {
        let found = |sql| Vec::from_iter(names_and_comparisons(sql));
        let printed = "select `d`.`t`.`A` AS `x` from `d`.`t` where `b` >= 1 and `c` <> 2 order by `x`";
        assert_eq!(found(printed), ["<", "`a`", "`b`", "`c`", "`t`"]);
        assert_eq!(found("not `a` > 1"), found("`a` <= 1"));
        assert_ne!(found("`a` > 1"), found("`a` >= 1"));
    }
}
