//! XA transaction statements.

use crate::ast::{Literal, XaCommand, Xid};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;
use crate::literal;

const XID_PART_BYTES_MAX: usize = 64;

impl Cursor<'_> {
    pub fn xa_command(&mut self) -> Result<Option<XaCommand>> {
        if !self.eat_word("XA") {
            return Ok(None);
        }
        if self.eat_word("RECOVER") {
            return Ok(Some(XaCommand::Recover { convert_xid: self.eat_words(&["CONVERT", "XID"]) }));
        }
        let verb = self.expect_one_of(&["START", "BEGIN", "END", "PREPARE", "COMMIT", "ROLLBACK"])?;
        let xid = self.xid()?;
        Ok(Some(match verb {
            "END" if self.eat_word("SUSPEND") => {
                self.eat_words(&["FOR", "MIGRATE"]);
                XaCommand::Suspend(xid)
            }
            "END" => XaCommand::End(xid),
            "PREPARE" => XaCommand::Prepare(xid),
            "COMMIT" if self.eat_words(&["ONE", "PHASE"]) => XaCommand::CommitOnePhase(xid),
            "COMMIT" => XaCommand::Commit(xid),
            "ROLLBACK" => XaCommand::Rollback(xid),
            _ if self.eat_word("JOIN") => XaCommand::Join(xid),
            _ if self.eat_word("RESUME") => XaCommand::Resume(xid),
            _ => XaCommand::Start(xid),
        }))
    }

    fn xid(&mut self) -> Result<Xid> {
        let mut xid = Xid { gtrid: self.xid_part()?, bqual: Vec::new(), format_id: 1 };
        if self.eat(Kind::Comma) {
            xid.bqual = self.xid_part()?;
            if self.eat(Kind::Comma) {
                xid.format_id = self.format_id()?;
            }
        }
        Ok(xid)
    }

    fn xid_part(&mut self) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        match literal::simple(self.peek(), self.text, self.sql_mode) {
            Some(Literal::Hex(constant) | Literal::Bit(constant)) => bytes.extend_from_slice(&constant.value),
            _ if self.is(Kind::String) => {
                literal::decode_string(self.source(self.peek()), self.sql_mode, &mut bytes);
            }
            _ => return self.fail(),
        }
        self.advance();
        if bytes.len() > XID_PART_BYTES_MAX { self.fail() } else { Ok(bytes) }
    }

    /// Connector/J writes this number in hexadecimal.
    fn format_id(&mut self) -> Result<i64> {
        let number = match self.is(Kind::Hex) {
            true => {
                let append = |high: i64, low: u8| Some(high.checked_mul(256)? + i64::from(low));
                self.xid_part()?.into_iter().try_fold(0, append)
            }
            false => i64::try_from(self.unsigned()?).ok(),
        };
        number.ok_or_else(|| self.error_at(self.position - 1))
    }
}
