//! CREATE and ALTER SEQUENCE, and NEXT VALUE FOR.

use crate::ast::{Expr, FunctionCall, SequenceDefinition, SequenceOption};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

impl Cursor<'_> {
    /// Behind SEQUENCE; `condition` may stand before the name.
    pub fn sequence_definition(&mut self, condition: &[&str]) -> Result<SequenceDefinition> {
        let (conditional, name) = (self.eat_words(condition), self.object_name()?);
        let mut options = Vec::new();
        while !self.at_end() {
            options.push(self.sequence_option()?);
        }
        Ok(SequenceDefinition { conditional, name, options })
    }

    fn sequence_option(&mut self) -> Result<SequenceOption> {
        if let Some(option) = self.optional_table_option()? {
            return Ok(SequenceOption::Table(option));
        }
        let start = self.position;
        let word = if self.eat_word("NO") { "NO" } else { "" }.to_owned() + &self.word().to_ascii_uppercase();
        self.advance();
        Ok(match word.as_str() {
            "INCREMENT" => SequenceOption::Increment(self.sequence_number(&["BY"])?),
            "START" => SequenceOption::Start(self.sequence_number(&["WITH"])?),
            "MINVALUE" => SequenceOption::Min(Some(self.sequence_number(&[])?)),
            "MAXVALUE" => SequenceOption::Max(Some(self.sequence_number(&[])?)),
            "CACHE" => SequenceOption::Cache(Some(self.sequence_number(&[])?)),
            "NOMINVALUE" => SequenceOption::Min(None),
            "NOMAXVALUE" => SequenceOption::Max(None),
            "NOCACHE" => SequenceOption::Cache(None),
            "CYCLE" | "NOCYCLE" => SequenceOption::Cycle(word == "CYCLE"),
            "RESTART" if self.at_end() || (self.is(Kind::Word) && !self.is_word("WITH")) => {
                SequenceOption::Restart(None)
            }
            "RESTART" => SequenceOption::Restart(Some(self.sequence_number(&["WITH"])?)),
            _ => return Err(self.error_at(start)),
        })
    }

    fn sequence_number(&mut self, filler: &[&str]) -> Result<i64> {
        if !self.eat(Kind::Eq) {
            self.eat_words(filler);
        }
        let sign = if !self.eat(Kind::Plus) && self.eat(Kind::Minus) { -1 } else { 1 };
        i64::try_from(sign * i128::from(self.unsigned()?)).map_err(|_| self.error_at(self.position - 1))
    }

    /// `NEXT VALUE FOR` or `PREVIOUS VALUE FOR`, if it stands here: the function that it means.
    pub fn sequence_words(&mut self) -> Option<&'static str> {
        let mut spellings = [("NEXT", "nextval"), ("PREVIOUS", "lastval")].into_iter();
        spellings.find(|(word, _)| self.eat_words(&[word, "VALUE", "FOR"])).map(|(_, function)| function)
    }

    /// The sequence behind these words, as the function's argument.
    pub fn sequence_call(&mut self, function: &str) -> Result<Expr> {
        let args = vec![Expr::Column(self.column_name()?)];
        Ok(Expr::Function(FunctionCall { schema: None, name: function.to_owned(), args }))
    }
}
