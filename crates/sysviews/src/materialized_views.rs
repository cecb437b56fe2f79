//! `information_schema.materialized_views`: how each view is refreshed, and how current it is.

use tidewater_accounts::Rights;
use tidewater_catalog::{DbInfo, InfoSchema, TableInfo};
use tidewater_codec::{StartTs, TimeStamp};
use tidewater_ddl::internal::refresh_state;
use tidewater_schema::internal::schedule_text;
use tidewater_statement::error::from_ddl;
use tidewater_types::{Datum, SqlError};

use crate::cells::{optional, text};
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Row, Rows, Source, VirtualTable};

const COLUMNS: Columns = columns! {
    TABLE_SCHEMA TABLE_NAME REFRESH_METHOD REFRESH_SCHEDULE QUERY_REWRITE STATE: Text(64),
    REFRESH_TSO: UInt, REFRESH_TIME: DateTime, LAG_SECONDS: Double, FAST_REFRESHES COMPLETE_REFRESHES: UInt,
    DEFINER: Text(288), REASON LAST_ERROR VIEW_DEFINITION: Long,
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    vec![VirtualTable::new(INFORMATION_SCHEMA, "MATERIALIZED_VIEWS", COLUMNS, Rows::fetched(rows))]
}

/// Clients see a materialized view as a view, so that dumps save its definition instead of its rows.
pub(crate) fn is_listed_as_view(schema: &InfoSchema, table: &TableInfo) -> bool {
    table.is_view() || schema.materialized_view(table.id).is_some()
}

/// Returns the `TABLE_TYPE` of a table.
pub(crate) fn type_name(schema: &InfoSchema, table: &TableInfo) -> &'static str {
    if schema.materialized_view(table.id).is_some() { "VIEW" } else { table.type_name() }
}

/// Returns the row of a materialized view in `information_schema.views`.
pub(crate) fn views_row(source: &Source, database: &DbInfo, table: &TableInfo) -> Option<Row> {
    let view = source.schema.materialized_view(table.id)?;
    let may_see = source.privileges.has_table(database.name.lower(), table.name.lower(), Rights::SHOW_VIEW);
    let definer = view.definer.as_ref().map(|own| format!("{}@{}", own.user, own.host));
    let cells = [
        "def",
        database.name.as_str(),
        table.name.as_str(),
        if may_see { view.select.as_str() } else { "" },
        "NONE",
        "NO",
        definer.as_deref().unwrap_or("@"),
        "DEFINER",
        // A dump loads the statement, which is in UTF-8, with this character set.
        "utf8mb4",
        view.settings.get("collation_connection").map_or("utf8mb4_bin", String::as_str),
    ];
    Some(cells.map(text).into())
}

async fn rows(source: Source) -> Result<Vec<Row>, SqlError> {
    let services = &source.node.services;
    let now = services.current_ts().await?;
    let (snapshot, mut rows) = (services.client.snapshot(StartTs(now)), Vec::new());
    for (database, table, view) in source.schema.materialized_views() {
        if !source.privileges.sees_table(database.lower(), table.name.lower()) {
            continue;
        }
        let state = refresh_state(&snapshot, table.id).await.map_err(from_ddl)?.unwrap_or_default();
        let health = match (&state.error, state.timestamp) {
            (Some(_), _) => "FAILED",
            (None, 0) => "PENDING",
            (None, _) => "VALID",
        };
        let method = if view.fast_select.is_some() { "FAST" } else { "COMPLETE" };
        let (schedule, rewrite) =
            (schedule_text(view.schedule), if view.allows_rewrite { "YES" } else { "NO" });
        let mut row =
            Vec::from([database.as_str(), table.name.as_str(), method, &schedule, rewrite, health].map(text));
        let then_ms = TimeStamp::from(state.timestamp).physical_ms();
        let lag = Datum::Double(now.physical_ms().saturating_sub(then_ms) as f64 / 1000.0);
        let times = [Datum::UInt(state.timestamp), source.time(then_ms.cast_signed() * 1000), lag];
        row.extend(times.map(|value| if state.timestamp == 0 { Datum::Null } else { value }));
        row.extend([state.fast_refreshes, state.complete_refreshes].map(Datum::UInt));
        row.push(optional(view.definer.as_ref().map(|own| format!("{}@{}", own.user, own.host)).as_deref()));
        // All three can quote the query.
        let may_see = source.privileges.has_table(database.lower(), table.name.lower(), Rights::SHOW_VIEW);
        let details = [view.reason.as_deref(), state.error.as_deref(), Some(view.select.as_str())];
        row.extend(details.map(|detail| optional(detail.filter(|_| may_see))));
        rows.push(row);
    }
    Ok(rows)
}
