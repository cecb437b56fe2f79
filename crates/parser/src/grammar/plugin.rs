//! `ADMIN PLUGINS` and `FLUSH TIDB PLUGINS`.

use crate::ast::PluginCommand;
use crate::cursor::{Cursor, Result};

impl Cursor<'_> {
    /// Parses a statement on plugins, if one begins here.
    pub fn plugin_command(&mut self) -> Result<Option<PluginCommand>> {
        if self.eat_words(&["ADMIN", "PLUGINS"]) {
            if self.eat_word("ENABLE") {
                return Ok(Some(PluginCommand::Enable(self.idents()?)));
            }
            self.expect_word("DISABLE")?;
            return Ok(Some(PluginCommand::Disable(self.idents()?)));
        }
        if self.eat_word("FLUSH") {
            self.eat_one_of(&["NO_WRITE_TO_BINLOG", "LOCAL"]);
            if self.eat_words(&["TIDB", "PLUGINS"]) {
                return Ok(Some(PluginCommand::Flush(self.idents()?)));
            }
        }
        Ok(None)
    }
}
