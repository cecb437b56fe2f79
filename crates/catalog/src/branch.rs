//! The records of branches: the origin of a cloned database, and the pins that keep its base from garbage collection.
//!
//! Reads use neither. They follow the base of each physical table, which stays valid when the table is renamed into
//! another database.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidewater_codec::{DbId, IndexId, Key, PhysicalTableId, TableId, meta_key, physical_key};

use crate::CiName;

const BRANCHES: &[u8] = b"Branches";
const PINS: &[u8] = b"BranchPins";

/// The origin and the lifetime of a database that `CREATE DATABASE .. CLONE` made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    /// The format of this record; see [`Self::FORMAT`].
    pub format: u32,
    /// The database that was cloned. It may have been dropped since.
    pub parent: CiName,
    /// The timestamp as of which it was cloned.
    pub point_ts: u64,
    /// When the branch was created or last reset. Its tables have this `update_ts` until they are altered.
    pub create_ts: u64,
    /// When it is dropped, in microseconds since 1970.
    pub expire_micros: Option<i64>,
    /// The length of the longest chain of bases below its tables.
    pub depth: u32,
    /// The tables, views and sequences with which it began.
    pub tables: Vec<BranchTable>,
}

/// A table as a branch began with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchTable {
    /// Its ID in the branch.
    pub id: TableId,
    /// Its name.
    pub name: CiName,
    /// Its physical tables in the branch; none unless it has stored rows.
    pub storage: Vec<PhysicalTableId>,
}

/// Keeps what a physical table of a branch reads from its base.
///
/// A pin exists from before its table is published until the table's range has been destroyed. Stores read the pins
/// after they have learned a safe point and before they collect below it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    /// The format of this record; see [`Branch::FORMAT`].
    pub format: u32,
    /// The table of the branch. It is unknown if the pin was lost and restored after the table was dropped.
    pub table: Option<TableId>,
    /// Its physical table that holds the pin.
    pub holder: PhysicalTableId,
    /// The physical table that is pinned.
    pub base: PhysicalTableId,
    /// The newest version of each key at this timestamp is kept.
    pub ts: u64,
    /// The indexes that the base had then. If the pin was lost and restored, they are unknown and all are kept.
    pub indexes: Option<Vec<IndexId>>,
}

impl Branch {
    /// The only format so far.
    pub const FORMAT: u32 = 1;

    /// Returns the key of a database's record.
    pub fn key(database: DbId) -> Key {
        meta_key::hash_key(BRANCHES, &database.0.to_be_bytes())
    }

    /// Returns the keys of all branch records and pins. Backups omit them, since they hold branches as full copies.
    pub fn local_ranges() -> [Range<Key>; 2] {
        [Pin::range(), hash_range(BRANCHES)]
    }
}

impl Pin {
    /// Returns the key of a physical table's pin.
    pub fn key(holder: PhysicalTableId) -> Key {
        meta_key::hash_key(PINS, &holder.0.to_be_bytes())
    }

    /// Returns the keys of all pins.
    pub fn range() -> Range<Key> {
        hash_range(PINS)
    }

    /// Reads a stored pin. Returns `None` if it is damaged or has an unknown format.
    pub fn decode(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok().filter(|pin: &Self| pin.format == Branch::FORMAT)
    }

    /// Whether the range of a dropped table or index contains keys that the holder reads.
    pub fn needs(&self, dropped: &Range<Key>) -> bool {
        let overlaps = |range: Range<Key>| range.start < dropped.end && dropped.start < range.end;
        let Some(indexes) = &self.indexes else { return overlaps(physical_key::table_range(self.base)) };
        overlaps(physical_key::row_range(self.base))
            || indexes.iter().any(|index| overlaps(physical_key::index_range(self.base, *index)))
    }
}

fn hash_range(name: &[u8]) -> Range<Key> {
    let prefix = meta_key::hash_prefix(name);
    let end = prefix.prefix_next();
    prefix..end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_needs_the_rows_of_its_base_and_the_indexes_that_were_cloned() {
        let (base, holder) = (PhysicalTableId(7), PhysicalTableId(9));
        let pin =
            Pin { format: 1, table: Some(TableId(9)), holder, base, ts: 1, indexes: Some(vec![IndexId(2)]) };
        assert!(pin.needs(&physical_key::table_range(base)));
        assert!(pin.needs(&physical_key::index_range(base, IndexId(2))));
        assert!(!pin.needs(&physical_key::index_range(base, IndexId(3))));
        assert!(!pin.needs(&physical_key::table_range(PhysicalTableId(8))));
        assert!(Pin { indexes: None, ..pin }.needs(&physical_key::index_range(base, IndexId(3))));
        assert_eq!(Pin::decode(&serde_json::to_vec(&pin).unwrap()), Some(pin.clone()));
        assert_eq!(Pin::decode(&serde_json::to_vec(&Pin { format: 2, ..pin }).unwrap()), None);
    }
}
