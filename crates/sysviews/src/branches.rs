//! `information_schema.branches`.

use tidewater_codec::TimeStamp;
use tidewater_ddl::internal::has_base;
use tidewater_types::Datum;

use crate::cells::text;
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Row, Rows, Source, VirtualTable};

const COLUMNS: Columns = columns! {
    SCHEMA_NAME PARENT_SCHEMA: Text(64), BRANCH_TIME: DateTime6, BRANCH_TSO: UInt,
    CREATE_TIME EXPIRE_TIME: DateTime6, DEPTH SHARED_TABLES: UInt,
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    vec![VirtualTable::new(INFORMATION_SCHEMA, "BRANCHES", COLUMNS, Rows::computed(rows))]
}

fn rows(source: &Source) -> Vec<Row> {
    let time = |ts: u64| source.precise_time(TimeStamp::new(ts).physical_ms().cast_signed() * 1000);
    let visible =
        source.schema.branches().filter(|(own, _)| source.privileges.sees_database(own.name.lower()));
    let rows = visible.map(|(database, branch)| {
        let shared = source.schema.tables(database.name.lower()).filter(|table| has_base(table)).count();
        vec![
            text(database.name.as_str()),
            text(branch.parent.as_str()),
            time(branch.point_ts),
            Datum::UInt(branch.point_ts),
            time(branch.create_ts),
            branch.expire_micros.map_or(Datum::Null, |micros| source.precise_time(micros)),
            Datum::UInt(branch.depth.into()),
            Datum::UInt(shared as u64),
        ]
    });
    rows.collect()
}
