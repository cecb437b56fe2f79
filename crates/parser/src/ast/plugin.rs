//! Statements that manage plugins.

use super::Ident;

/// A statement on the named plugins.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum PluginCommand {
    /// `ADMIN PLUGINS ENABLE name, ...`.
    Enable(Vec<Ident>),
    /// `ADMIN PLUGINS DISABLE name, ...`.
    Disable(Vec<Ident>),
    /// `FLUSH TIDB PLUGINS name, ...`.
    Flush(Vec<Ident>),
}
