//! JSON_TABLE: a table made of a document.

use tidewater_types::deeper;

use crate::ast::{Expr, JsonColumn, JsonResponse, JsonRows};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

/// Paths may be nested this deep.
const NESTED_MAX: usize = 64;

impl Cursor<'_> {
    /// `JSON_TABLE(document, path COLUMNS (..))`, up to its last parenthesis.
    pub fn json_table(&mut self) -> Result<(Expr, JsonRows)> {
        self.expect_word("JSON_TABLE")?;
        self.expect(Kind::LeftParen)?;
        let document = deeper(|| self.expr())?;
        self.expect(Kind::Comma)?;
        let rows = self.json_rows(0)?;
        self.expect(Kind::RightParen)?;
        Ok((document, rows))
    }

    fn json_rows(&mut self, depth: usize) -> Result<JsonRows> {
        if depth > NESTED_MAX {
            return Err(crate::error::ParseError::TooDeep);
        }
        let path = self.introduced_string()?;
        self.expect_word("COLUMNS")?;
        let columns = self.parenthesised(|cursor| cursor.json_column(depth))?;
        Ok(JsonRows { path, columns })
    }

    fn json_column(&mut self, depth: usize) -> Result<JsonColumn> {
        if self.is_word("NESTED") && (self.is_word_at(1, "PATH") || self.kind_at(1) == Kind::String) {
            self.advance();
            self.eat_word("PATH");
            return self.json_rows(depth + 1).map(JsonColumn::Nested);
        }
        let name = self.ident()?;
        if self.eat_words(&["FOR", "ORDINALITY"]) {
            return Ok(JsonColumn::Ordinality(name));
        }
        let data_type = self.data_type()?;
        if self.eat_words(&["EXISTS", "PATH"]) {
            return Ok(JsonColumn::Exists { name, data_type, path: self.introduced_string()? });
        }
        self.expect_word("PATH")?;
        let path = self.introduced_string()?;
        let (mut on_empty, mut on_error) = (None, None);
        while let Some(word) = self.eat_one_of(&["NULL", "ERROR", "DEFAULT"]) {
            let response = match word {
                "NULL" => JsonResponse::Null,
                "ERROR" => JsonResponse::Error,
                _ => JsonResponse::Default(self.introduced_string()?),
            };
            self.expect_word("ON")?;
            match self.eat_one_of(&["EMPTY", "ERROR"]) {
                Some("EMPTY") if on_empty.is_none() => on_empty = Some(response),
                Some("ERROR") if on_error.is_none() => on_error = Some(response),
                _ => return self.fail(),
            }
        }
        Ok(JsonColumn::Value { name, data_type, path, on_empty, on_error })
    }
}
