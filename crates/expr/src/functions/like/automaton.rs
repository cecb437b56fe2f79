//! Matches many texts against one pattern by the shift-and algorithm, asking the collation once per distinct character.

use tidewater_types::Collation;

use super::{Token, next_char, same_char};

const CACHED_CHARS: usize = 512;
/// Set in the transitions of every character that has been computed. No state has this bit.
const KNOWN: u64 = 1 << 63;

/// Bit `n` of a state says that `n` characters of the pattern, not counting `%`, can have been matched.
pub(super) struct Automaton<'a> {
    tokens: &'a [Token],
    collation: Collation,
    /// The states that a `%` keeps.
    loops: u64,
    accepting: u64,
    /// The states that each character advances.
    ascii: [u64; 128],
    others: Vec<(u32, u64)>,
}

impl<'a> Automaton<'a> {
    /// Returns `None` if the states do not fit a word.
    pub(super) fn new(tokens: &'a [Token], collation: Collation) -> Option<Self> {
        let (loops, accepting) = tokens.iter().fold((0, 1_u64), |(loops, state), token| match token {
            Token::Many => (loops | state, state),
            Token::Any | Token::Char(_) => (loops, state << 1),
        });
        (accepting & !KNOWN != 0).then(|| Self {
            tokens,
            collation,
            loops,
            accepting,
            ascii: [0; 128],
            others: vec![(0, 0); CACHED_CHARS],
        })
    }

    pub(super) fn matches(&mut self, mut text: &[u8]) -> bool {
        let (loops, decided, mut states) = (self.loops, self.loops & self.accepting, 1);
        while let [byte, rest @ ..] = text
            && states != 0
            && states & decided == 0
        {
            let advanced;
            (advanced, text) = match self.ascii.get(usize::from(*byte)) {
                Some(known @ 1..) => (*known, rest),
                _ => self.transitions(text),
            };
            states = (states & advanced) << 1 | states & loops;
        }
        states & self.accepting != 0
    }

    /// The states that the first character advances, and the rest of the text.
    fn transitions<'t>(&mut self, text: &'t [u8]) -> (u64, &'t [u8]) {
        let (char, rest) = next_char(text, self.collation);
        let compute = || {
            let steps = self.tokens.iter().filter(|token| !matches!(token, Token::Many)).enumerate();
            steps.fold(KNOWN, |states, (at, token)| match token {
                Token::Char(wanted) if !same_char(char, wanted, self.collation) => states,
                _ => states | 1 << at,
            })
        };
        let code = char.iter().fold(0, |code, byte| code << 8 | u32::from(*byte));
        if let Some(states) = self.ascii.get_mut(code as usize) {
            *states = compute();
            return (*states, rest);
        }
        let cached = &mut self.others[(code >> 8 << 6 | code & 0x3f) as usize % CACHED_CHARS];
        if cached.0 != code {
            *cached = (code, compute());
        }
        (cached.1, rest)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Pattern, matches_tokens};
    use super::*;

    proptest! {
        #[test]
        fn it_agrees_with_backtracking(
            pattern in "[aä€ %_]{0,5}|_{61,65}%?",
            texts in prop::collection::vec("[aAäÄ€ ]{0,5}|a{61,65}", 20),
        ) {
            for collation in [Collation::Utf8mb4GeneralCi, Collation::Utf8mb4Bin, Collation::Binary] {
                let Pattern::General(tokens) = Pattern::compile(pattern.as_bytes(), None, collation) else { continue };
                let Some(mut automaton) = Automaton::new(&tokens, collation) else { continue };
                for text in texts.iter().map(String::as_bytes) {
                    prop_assert_eq!(automaton.matches(text), matches_tokens(text, &tokens, collation));
                }
            }
        }
    }
}
