//! Reads and writes by key range over time.

use std::time::Duration;

use tidewater_txn::internal::Feature;
use tidewater_types::{Datum, SqlError};

use crate::cells::{optional, text};
use crate::key_owners::{Owners, encoded};
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Privilege, Row, Rows, Source, VirtualTable, cluster};

/// The period of a query that has no lower bound on the time.
const DEFAULT_PERIOD: Duration = Duration::from_secs(3600);

const KEY_TRAFFIC: Columns = columns! {
    START_TIME END_TIME: DateTime, STORE_ID: UInt, START_KEY END_KEY: Long, DB_NAME TABLE_NAME INDEX_NAME: Text(64),
    READ_BYTES READ_KEYS WRITTEN_BYTES WRITTEN_KEYS: UInt,
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table = VirtualTable::new(INFORMATION_SCHEMA, "KEY_TRAFFIC", KEY_TRAFFIC, Rows::fetched(rows));
    vec![table.requiring(Privilege::Process)]
}

async fn rows(source: Source) -> Result<Vec<Row>, SqlError> {
    Feature::KeyTraffic.require(&source.node.services.client)?;
    let [start, end] = ["START_TIME", "END_TIME"].map(|column| *source.filter.time_range(column).start());
    let period = match start.max(end) {
        i64::MIN => DEFAULT_PERIOD,
        // Whole seconds, so that `NOW() - INTERVAL 10 MINUTE` gets the resolution for ten minutes.
        since => Duration::from_secs(source.micros_since(since) / 1_000_000),
    };
    let slices = cluster::reported(&source, source.node.services.client.key_traffic(period).await)?;
    let (owners, mut rows) = (Owners::new(&source.schema), Vec::new());
    for (store, slice) in slices {
        let times = [0, slice.seconds]
            .map(|offset| source.time((slice.start_unix_s + i64::from(offset)) * 1_000_000));
        for range in slice.ranges {
            // A range that spans several tables is attributed to none of them.
            let inside = owners.within(&encoded(&range.start_key), &encoded(&range.end_key));
            let owner =
                inside.first().filter(|first| inside.iter().all(|other| other.table.id == first.table.id));
            let index = owner.and_then(|owner| owner.index).filter(|_| inside.len() == 1);
            let mut row = times.to_vec();
            row.push(Datum::UInt(store));
            row.extend([&range.start_key, &range.end_key].map(|key| text(hex::encode_upper(key))));
            row.extend([
                optional(owner.map(|owner| owner.database)),
                optional(owner.map(|owner| owner.table.name.as_str())),
                optional(index.map(|index| index.name.as_str())),
            ]);
            row.extend(
                [range.read_bytes, range.read_keys, range.written_bytes, range.written_keys].map(Datum::UInt),
            );
            rows.push(row);
        }
    }
    Ok(rows)
}
