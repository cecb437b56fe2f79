//! The `FORMAT` clause of `INTO OUTFILE`.

use crate::ast::{Command, Export, Statement};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

impl Cursor<'_> {
    /// Parses an ordinary statement, or a query that exports its rows.
    pub fn statement_or_export(&mut self) -> Result<Command> {
        let start = self.position;
        // The clause is a syntax error in any statement, so valid statements do not pay for the search.
        self.whole_statement().map(Command::Statement).or_else(|error| {
            let is_clause = |index: &usize| {
                let here = self.at(*index);
                here.is_words(&["INTO", "OUTFILE"])
                    && here.kind_at(2) == Kind::String
                    && here.is_word_at(3, "FORMAT")
            };
            match (start..self.lexemes.len()).find(is_clause) {
                Some(into) if !self.at(start).is_program_definition() => self.export(start, into + 3),
                _ => Err(error),
            }
        })
    }

    /// Reads the clause at lexeme `clause`, and the query from the other lexemes.
    fn export(&mut self, start: usize, clause: usize) -> Result<Command> {
        let mut rest = self.at(clause + 1);
        let format = rest.ident_or_text()?.to_lowercase();
        let options =
            if rest.eat_word("WITH") { rest.comma_separated(Self::import_option)? } else { Vec::new() };
        let lexemes = [&self.lexemes[..clause], &self.lexemes[rest.position..]].concat();
        let mut shortened = Cursor { lexemes: &lexemes, ..self.at(start) };
        let query = shortened.whole_statement()?;
        if !matches!(query, Statement::Query(_)) {
            return Err(self.error_at(clause));
        }
        self.position = shortened.position + (rest.position - clause);
        Ok(Command::Export(Box::new(Export { query, format, options })))
    }
}
