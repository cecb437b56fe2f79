//! Built-in views.

use tidewater_catalog::{Definer, TableInfo, ViewInfo, VirtualKind};
use tidewater_codec::TableId;
use tidewater_types::FieldType;

/// `SQL SECURITY INVOKER`: a view shows nothing that its reader could not select directly.
const INVOKER: u8 = 1;

/// A view over virtual tables. It must not name another built-in view, which a user's table can hide.
pub(crate) struct View {
    pub(crate) schema: &'static str,
    pub(crate) name: String,
    /// The name, type and expression of each column.
    pub(crate) columns: Vec<(&'static str, FieldType, String)>,
    /// The query after `FROM`.
    pub(crate) from: String,
}

impl View {
    pub(crate) fn describe(&self, id: TableId) -> TableInfo {
        let types = self.columns.iter().map(|(name, field_type, _)| (*name, field_type.clone()));
        let items: Vec<_> =
            self.columns.iter().map(|(name, _, value)| format!("{value} AS `{name}`")).collect();
        let view = ViewInfo {
            algorithm: 0,
            definer: Definer { user: "root".to_owned(), host: "%".to_owned() },
            security: INVOKER,
            select: format!("SELECT {} FROM {}", items.join(", "), self.from),
            check_option: 0,
            columns: self.columns.iter().map(|(name, ..)| (*name).into()).collect(),
        };
        TableInfo {
            view: Some(view),
            ..TableInfo::new_virtual(id, self.name.as_str(), VirtualKind::System, types)
        }
    }
}
