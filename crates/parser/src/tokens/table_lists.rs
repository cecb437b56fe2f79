//! Which parentheses hold tables: their commas are joins, as in `FROM a, (b, c)`.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Where a token stands within its innermost parentheses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// Behind FROM, or among the tables of an UPDATE or a DELETE.
    TableList,
    /// In parentheses around tables.
    NestedTables,
    Elsewhere,
}

/// Follows the tokens of a statement.
pub(super) struct Places {
    current: Place,
    /// Outside of each open parenthesis.
    around: Vec<Place>,
}

impl Places {
    pub(super) fn new(start: Place) -> Self {
        Self { current: start, around: Vec::new() }
    }

    pub(super) fn is_within_tables(&self) -> bool {
        self.current == Place::NestedTables
    }

    /// Takes note of the word that `tokens` end with.
    pub(super) fn pass_word(&mut self, tokens: &[TokenWithSpan]) {
        use Keyword::*;
        match last_keyword(tokens) {
            Some(FROM) => self.current = Place::TableList,
            // Also where parentheses turn out to hold a query: `FROM ((SELECT ..) UNION SELECT a, b)`.
            Some(SELECT | WHERE | GROUP | HAVING | WINDOW | ORDER | LIMIT | UNION | EXCEPT | INTERSECT) => {
                self.current = Place::Elsewhere
            }
            _ => {}
        }
    }

    /// Enters a parenthesis behind `tokens`.
    pub(super) fn open(&mut self, tokens: &[TokenWithSpan], holds_query: bool) {
        let begins_table = match last_keyword(tokens) {
            Some(keyword) => matches!(keyword, Keyword::FROM | Keyword::JOIN | Keyword::STRAIGHT_JOIN),
            None => tokens.last().is_none_or(|last| matches!(last.token, Token::Comma | Token::LParen)),
        };
        let holds_tables = begins_table && self.current != Place::Elsewhere;
        self.around.push(self.current);
        self.current = if holds_tables && !holds_query { Place::NestedTables } else { Place::Elsewhere };
    }

    pub(super) fn close(&mut self) {
        self.current = self.around.pop().unwrap_or(Place::Elsewhere);
    }
}

/// In an index hint `FOR JOIN`, `FOR ORDER BY` and `FOR GROUP BY` begin no clause.
fn last_keyword(tokens: &[TokenWithSpan]) -> Option<Keyword> {
    let keyword =
        |own: &TokenWithSpan| if let Token::Word(word) = &own.token { Some(word.keyword) } else { None };
    let (last, before) = tokens.split_last()?;
    keyword(last).filter(|_| before.last().and_then(keyword) != Some(Keyword::FOR))
}
