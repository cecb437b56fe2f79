//! From a key that a store has refused as a duplicate to the error that MySQL reports.

use tidewater_codec::physical_key::{self, TableKeyKind};
use tidewater_codec::{Handle, IndexId, Key, RowPlace, index_value};
use tidewater_ddl::table_layout;
use tidewater_statement::error::{from_table, sql_error};
use tidewater_table::{TableLayout, mutation};
use tidewater_txn::internal::{keys_exist, latest_snapshot, writes};
use tidewater_txn::{Presumption, Write};
use tidewater_types::{Datum, ErrorCode, SqlError, TimeZone};

use crate::transaction::WriteTransaction;

/// The written rows that are searched for an earlier duplicate.
const SEARCHED_ROWS_MAX: usize = 1024;

/// The row that has a unique key.
struct Owner {
    place: RowPlace,
    /// `None` for the key of the row itself.
    index: Option<IndexId>,
}

impl Owner {
    /// `entry` is the value of the key, which a row's own key does not need.
    fn of(key: &Key, entry: Option<&[u8]>) -> Option<Self> {
        let (table, handle, index) = match physical_key::decode_table_key(key.as_bytes()).ok()? {
            (table, TableKeyKind::Row { handle }) => (table, physical_key::decode_handle(handle).ok()?, None),
            (table, TableKeyKind::Index { index, .. }) => {
                let entry = index_value::decode(entry?).ok()?;
                (entry.row_table(table), entry.handle?, Some(index))
            }
        };
        Some(Self { place: RowPlace { table, handle }, index })
    }
}

/// The writes of a transaction to a table in which it has met a duplicate.
pub(crate) struct Duplicates<'a> {
    open: &'a WriteTransaction,
    layout: TableLayout,
}

impl<'a> Duplicates<'a> {
    pub(crate) fn in_table_of(open: &'a WriteTransaction, key: &Key, zone: &TimeZone) -> Option<Self> {
        let (table, _) = physical_key::decode_table_key(key.as_bytes()).ok()?;
        let info = open.touched.values().find(|info| info.all_physical_tables().contains(&table))?;
        Some(Self { open, layout: table_layout(info, zone) })
    }

    /// Returns the duplicate that MySQL would have found instead of `found`, and its error.
    pub(crate) async fn explain(&self, found: &Key) -> Option<(Key, SqlError)> {
        let key = self.first_key(found).await.unwrap_or_else(|| found.clone());
        let error = match self.written_error(&key) {
            Some(error) => error,
            None => self.stored_error(&key).await?,
        };
        Some((key, error))
    }

    /// Error 1062, with the values of the written row. `None` if no written row has the key any more.
    pub(crate) fn written_error(&self, key: &Key) -> Option<SqlError> {
        let owner = self.written_owner(key)?;
        match (self.written_row(&owner.place), &owner.place.handle) {
            (Some(row), _) => Some(self.error(&owner, &row)),
            (None, Handle::Int(handle)) if owner.index.is_none() && self.layout.info.pk_is_handle => {
                let message =
                    format!("Duplicate entry '{handle}' for key '{}.PRIMARY'", self.layout.info.name);
                Some(sql_error(ErrorCode::DupEntry, message))
            }
            (None, _) => None,
        }
    }

    /// Error 1062, with the values of the stored row. In `SET n = n + 1`, the next row deletes the refused entry.
    async fn stored_error(&self, key: &Key) -> Option<SqlError> {
        let snapshot = latest_snapshot(&self.open.txn).await.ok()?;
        let owner = Owner::of(key, snapshot.get(key).await.ok()?.as_deref())?;
        let value = snapshot.get(&self.layout.key_at(&owner.place)).await.ok()??;
        Some(self.error(&owner, &self.layout.decode_row(&owner.place.handle, &value).ok()?))
    }

    fn error(&self, owner: &Owner, row: &[Datum]) -> SqlError {
        let info = &self.layout.info;
        let index = owner.index.map_or(info.primary_index(), |id| info.index_by_id(id));
        from_table(self.layout.duplicate(index, &self.layout.complete_stored(row).0))
    }

    /// The first new key that exists. Rows are taken in key order, which is usually the order of their statement, up to
    /// that of `found`. The keys of a row are taken in InnoDB's order.
    async fn first_key(&self, found: &Key) -> Option<Key> {
        let last = self.written_owner(found)?.place;
        let earlier = physical_key::row_range(last.table).start..self.layout.key_at(&last);
        let earlier = writes(self.open.txn.buffer(), &earlier).take(SEARCHED_ROWS_MAX);
        let earlier = earlier.filter_map(|write| Some(Owner::of(&Key::new(&write.ok()?.0[..]), None)?.place));
        let mut keys = Vec::new();
        for place in earlier.chain([last]) {
            let Some(row) = self.written_row(&place) else { continue };
            let unique = mutation::unique_keys(&self.layout, &row, &(&place).into()).ok()?;
            keys.extend(unique.into_iter().map(|(key, _)| key).filter(|key| self.is_new_key_of(key, &place)));
        }
        if keys.len() < 2 {
            return None;
        }
        // The duplicate may have been committed while the statement waited for it.
        let exist = keys_exist(&latest_snapshot(&self.open.txn).await.ok()?, &keys).await.ok()?;
        keys.into_iter().zip(exist).find_map(|(key, exists)| exists.then_some(key))
    }

    fn is_new_key_of(&self, key: &Key, place: &RowPlace) -> bool {
        matches!(self.open.own_write(key), Ok(Some(Write { presumption: Presumption::NotExists, .. })))
            && self.written_owner(key).is_some_and(|owner| owner.place == *place)
    }

    fn written_owner(&self, key: &Key) -> Option<Owner> {
        Owner::of(key, self.open.own_write(key).ok()??.value.as_deref())
    }

    fn written_row(&self, place: &RowPlace) -> Option<Vec<Datum>> {
        let value = self.open.own_write(&self.layout.key_at(place)).ok()??.value?;
        self.layout.decode_row(&place.handle, &value).ok()
    }
}
