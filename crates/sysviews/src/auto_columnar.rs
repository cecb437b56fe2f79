//! The state and decisions of automatic columnar replicas.

use tidewater_schema::internal::{Action, AutoColumnar, AutoColumnarState, Phase};
use tidewater_types::{Datum, SqlError};

use crate::cells::{double, optional, text};
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Row, Rows, Source, VirtualTable};

const TABLES: Columns = columns! {
    TABLE_SCHEMA TABLE_NAME: Text(64), STATE: Text(16), ROW_SCANS REPLICA_SCANS SIZE_BYTES: UInt, GAIN: Double,
    RETRY_TIME: DateTime, REASON: Text(256),
};

const DECISIONS: Columns = columns! {
    TABLE_SCHEMA TABLE_NAME: Text(64), TIME: DateTime6, ACTION: Text(16), GAIN: Double, REASON: Text(256),
};

const NAMES: [&str; 2] = ["TABLE_SCHEMA", "TABLE_NAME"];

pub(crate) fn tables() -> Vec<VirtualTable> {
    vec![
        VirtualTable::new(INFORMATION_SCHEMA, "AUTO_COLUMNAR_TABLES", TABLES, Rows::fetched(states)),
        VirtualTable::new(INFORMATION_SCHEMA, "AUTO_COLUMNAR_DECISIONS", DECISIONS, Rows::fetched(decisions)),
    ]
}

async fn load(source: &Source) -> Result<AutoColumnarState, SqlError> {
    let state = AutoColumnar::state(&source.node.services).await?;
    if let Some(obstacle) = state.obstacle {
        source.warn(format!("No automatic columnar replica is built, because {obstacle}"));
    }
    Ok(state)
}

async fn states(source: Source) -> Result<Vec<Row>, SqlError> {
    let (state, mut rows) = (load(&source).await?, Vec::new());
    for (database, table) in source.tables(NAMES) {
        let (record, replica) = (state.records.get(&table.id), source.schema.columnar_replica(table.id));
        // A record follows a user's statement only at the next decision.
        let (name, record) = match (replica, record.map(|record| record.phase)) {
            (Some(replica), _) if !replica.is_automatic => ("DEFINED", None),
            (None, _) if state.declined.contains(&table.id) => ("DECLINED", None),
            (Some(replica), _) if !replica.available => ("BUILDING", record),
            (Some(_), Some(Phase::Building | Phase::Trial)) => ("TRIAL", record),
            (Some(_), _) => ("KEPT", record),
            (None, Some(Phase::Watching)) => ("WATCHING", record),
            (None, Some(Phase::Waiting)) => ("WAITING", record),
            (None, Some(Phase::Dropped)) => ("DROPPED", record),
            (None, _) => continue,
        };
        let mut row = vec![text(database.name.as_str()), text(table.name.as_str()), text(name)];
        if let Some(record) = record {
            row.extend([record.row_scans.count, record.uses, record.bytes].map(Datum::UInt));
            let reason = record.decisions.last().map(|decision| decision.reason.as_str());
            row.extend([double(record.gain), source.time(record.retry_micros), optional(reason)]);
        }
        row.resize(TABLES.len(), Datum::Null);
        rows.push(row);
    }
    Ok(rows)
}

async fn decisions(source: Source) -> Result<Vec<Row>, SqlError> {
    let (state, mut rows) = (load(&source).await?, Vec::new());
    for (database, table) in source.tables(NAMES) {
        for decision in state.records.get(&table.id).iter().flat_map(|record| &record.decisions) {
            let action = match decision.action {
                Action::Wait => "WAIT",
                Action::Build => "BUILD",
                Action::Keep => "KEEP",
                Action::Drop => "DROP",
                Action::Yield => "YIELD",
            };
            rows.push(vec![
                text(database.name.as_str()),
                text(table.name.as_str()),
                source.precise_time(decision.micros),
                text(action),
                double(decision.gain),
                text(decision.reason.as_str()),
            ]);
        }
    }
    Ok(rows)
}
