//! The table argument of [`Meta::raise_auto_increment`](super::Meta::raise_auto_increment).

use std::borrow::Borrow;

use tidewater_catalog::TableInfo;
use tidewater_codec::TableId;

/// A table given by its id or by a reference to its definition.
///
/// ```
/// use std::sync::Arc;
///
/// use tidewater_catalog::TableInfo;
/// use tidewater_codec::DbId;
/// use tidewater_ddl::{DdlError, Meta};
///
/// async fn raise(meta: &mut Meta<'_>, database: DbId, table: Arc<TableInfo>) -> Result<(), DdlError> {
///     meta.raise_auto_increment(database, table.id, 10).await?;
///     meta.raise_auto_increment(database, &table, 20).await
/// }
/// ```
#[derive(Debug, Clone, Copy)]
pub struct CounterOwner {
    pub(super) id: TableId,
    /// Whether AUTO_INCREMENT is counted separately from row ids; unknown without the definition.
    pub(super) counts_apart: Option<bool>,
}

impl From<TableId> for CounterOwner {
    fn from(id: TableId) -> Self {
        Self { id, counts_apart: None }
    }
}

impl<T: Borrow<TableInfo>> From<&T> for CounterOwner {
    fn from(table: &T) -> Self {
        let table: &TableInfo = table.borrow();
        Self { id: table.id, counts_apart: Some(table.counts_apart()) }
    }
}

impl<T: Borrow<TableInfo>> From<&mut T> for CounterOwner {
    fn from(table: &mut T) -> Self {
        Self::from(&*table)
    }
}
