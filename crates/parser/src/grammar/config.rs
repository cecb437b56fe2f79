//! `SET CONFIG`.

use crate::ast::{ConfigTarget, SetConfig};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

impl Cursor<'_> {
    pub fn set_config(&mut self) -> Result<Option<SetConfig>> {
        if !self.eat_words(&["SET", "CONFIG"]) {
            return Ok(None);
        }
        let target = match self.kind() {
            Kind::String => ConfigTarget::Instance(self.string()?),
            Kind::Word | Kind::QuotedName => ConfigTarget::Type(self.ident_or_text()?.to_lowercase()),
            _ => return Ok(None),
        };
        let mut name = self.ident_after_period()?.0;
        while matches!(self.kind(), Kind::Period | Kind::Minus) {
            name.push_str(self.word_of(self.peek()));
            self.advance();
            name.push_str(&self.ident_after_period()?.0);
        }
        if !self.eat(Kind::Assign) {
            self.expect(Kind::Eq)?;
        }
        Ok(Some(SetConfig { target, name: name.to_lowercase(), value: self.config_value()? }))
    }

    fn config_value(&mut self) -> Result<String> {
        let sign = if self.eat(Kind::Minus) { "-" } else { "" };
        let value = match self.kind() {
            Kind::Integer | Kind::Decimal | Kind::Float => format!("{sign}{}", self.word_of(self.peek())),
            _ if !sign.is_empty() => return self.fail(),
            _ if self.is_one_of(&["TRUE", "FALSE"]) => self.word().to_lowercase(),
            _ => return self.string(),
        };
        self.advance();
        Ok(value)
    }
}
