//! Case-insensitive LIKE patterns over names.

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    AnyString,
    AnyCharacter,
    Literal(char),
}

/// Whether a name matches a LIKE pattern, ignoring case.
pub fn like(name: &str, pattern: &str) -> bool {
    matches(&name.to_lowercase().chars().map(Token::Literal).collect::<Vec<_>>(), &tokens(pattern))
}

/// Whether `pattern` matches every name that `narrower` matches.
pub(crate) fn covers(pattern: &str, narrower: &str) -> bool {
    matches(&tokens(narrower), &tokens(pattern))
}

fn tokens(pattern: &str) -> Vec<Token> {
    let lower = pattern.to_lowercase();
    let (mut characters, mut tokens) = (lower.chars(), Vec::with_capacity(lower.len()));
    while let Some(character) = characters.next() {
        tokens.push(match character {
            '%' => Token::AnyString,
            '_' => Token::AnyCharacter,
            '\\' => Token::Literal(characters.next().unwrap_or('\\')),
            other => Token::Literal(other),
        });
    }
    tokens
}

fn matches(text: &[Token], pattern: &[Token]) -> bool {
    let (mut t, mut p) = (0, 0);
    // Where to resume when the text after the last `%` does not match.
    let mut retry = None;
    loop {
        let matched = match pattern.get(p) {
            Some(Token::AnyString) => {
                p += 1;
                retry = Some((t, p));
                continue;
            }
            Some(Token::AnyCharacter) => text.get(t).is_some_and(|token| *token != Token::AnyString),
            Some(literal) => text.get(t) == Some(literal),
            None if t == text.len() => return true,
            None => false,
        };
        match retry {
            _ if matched => (t, p) = (t + 1, p + 1),
            Some((from, after)) if from < text.len() => {
                (t, p) = (from + 1, after);
                retry = Some((t, p));
            }
            _ => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::like;

    #[test]
    fn patterns_match_as_mysqls() {
        for (text, pattern, expected) in [
            ("orders", "orders", true),
            ("Orders", "ORD%", true),
            ("orders", "%de%", true),
            ("orders", "o_ders", true),
            ("orders", "o_der", false),
            ("a_b", "a\\_b", true),
            ("axb", "a\\_b", false),
            ("", "%", true),
            ("abcabd", "%abd", true),
        ] {
            assert_eq!(like(text, pattern), expected, "{text} LIKE {pattern}");
        }
    }
}
