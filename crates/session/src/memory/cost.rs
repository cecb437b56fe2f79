//! Estimates the memory that a command needs from its bytes, before it is parsed.

/// A value is copied into the statement's text, its syntax tree, its plan, a row, the transaction and the store.
const BYTES_PER_BYTE: u64 = 10;
/// A literal or name becomes a node of the syntax tree, an expression of the plan, and a part of a row or a key range.
const BYTES_PER_TOKEN: u64 = 900;
/// The part of that which is in the syntax tree.
const TREE_BYTES_PER_TOKEN: u64 = 128;

/// The size and shape of a command, which may be given in pieces.
#[derive(Debug, Default)]
pub struct CommandCost {
    bytes: u64,
    /// Of the current statement, and of the longest one: statements are parsed one at a time.
    tokens: u64,
    tokens_max: u64,
    state: State,
}

#[derive(Debug, Default, Clone, Copy)]
enum State {
    #[default]
    Between,
    Word,
    Quoted(u8),
    Escaped(u8),
}

impl CommandCost {
    /// Adds SQL text. Comments count as text, so a quote in one makes the estimate less exact.
    pub fn add_text(&mut self, text: &[u8]) {
        self.add_values(text.len());
        for &byte in text {
            self.state = match (self.state, byte) {
                (State::Escaped(quote), _) => State::Quoted(quote),
                (State::Quoted(quote), b'\\') => State::Escaped(quote),
                (State::Quoted(quote), _) if byte == quote => State::Between,
                (State::Quoted(_), _) => continue,
                (_, b'\'' | b'"' | b'`') => {
                    self.tokens += 1;
                    State::Quoted(byte)
                }
                (state, b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' | b'_' | b'.' | b'?' | 0x80..) => {
                    self.tokens += u64::from(!matches!(state, State::Word));
                    State::Word
                }
                (_, b';') => {
                    self.tokens_max = self.tokens_max.max(std::mem::take(&mut self.tokens));
                    State::Between
                }
                _ => State::Between,
            };
        }
    }

    /// Adds binary parameters.
    pub fn add_values(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }

    /// The peak while the command runs.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes * BYTES_PER_BYTE + self.tokens.max(self.tokens_max) * BYTES_PER_TOKEN
    }

    /// The size of the syntax tree of a statement.
    pub(crate) fn of_tree(sql: &str) -> usize {
        let mut cost = Self::default();
        cost.add_text(sql.as_bytes());
        (cost.bytes + (cost.tokens + cost.tokens_max) * TREE_BYTES_PER_TOKEN) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_values_of_the_longest_statement_count_wherever_the_text_is_cut() {
        let text = br#"SET a = 1; INSERT INTO `t` VALUES (1.5, 'a, b; \' c'), (NULL, "d e"); COMMIT"#;
        for cut in 0..text.len() {
            let mut cost = CommandCost::default();
            cost.add_text(&text[..cut]);
            cost.add_text(&text[cut..]);
            assert_eq!(cost.bytes(), text.len() as u64 * BYTES_PER_BYTE + 8 * BYTES_PER_TOKEN);
        }
    }
}
