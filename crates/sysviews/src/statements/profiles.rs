//! SHOW PROFILES, SHOW PROFILE and `information_schema.PROFILING`.

use tidewater_observe::{Measure, SessionRecorder};
use tidewater_parser::ast::ShowProfile;
use tidewater_statement::{ResultTable, text_type};
use tidewater_types::{Datum, Decimal, FieldType};

use super::layout::Layout;
use crate::cells::text;
use crate::{Column, INFORMATION_SCHEMA, Source, VirtualTable};

/// The optional columns and the type that selects each. All are NULL, as in MySQL on systems without `getrusage`.
const OPTIONAL_COLUMNS: &[(&str, &str, Column)] = &[
    ("CPU", "CPU_user", Column::Double),
    ("CPU", "CPU_system", Column::Double),
    ("CONTEXT SWITCHES", "Context_voluntary", Column::Int),
    ("CONTEXT SWITCHES", "Context_involuntary", Column::Int),
    ("BLOCK IO", "Block_ops_in", Column::Int),
    ("BLOCK IO", "Block_ops_out", Column::Int),
    ("IPC", "Messages_sent", Column::Int),
    ("IPC", "Messages_received", Column::Int),
    ("PAGE FAULTS", "Page_faults_major", Column::Int),
    ("PAGE FAULTS", "Page_faults_minor", Column::Int),
    ("SWAPS", "Swaps", Column::Int),
    ("SOURCE", "Source_function", Column::Text(30)),
    ("SOURCE", "Source_file", Column::Text(20)),
    ("SOURCE", "Source_line", Column::Int),
];

/// Runs SHOW PROFILES.
pub fn show_profiles(recorder: &SessionRecorder) -> ResultTable {
    let columns = [("Query_ID", FieldType::uint()), ("Duration", seconds_type()), ("Query", text_type())];
    let rows = recorder.profiles().into_iter().map(|profile| {
        vec![Datum::UInt(profile.id), seconds(profile.measures[Measure::Latency]), text(profile.text)]
    });
    ResultTable::new(&columns, rows.collect())
}

/// Runs SHOW PROFILE.
pub fn show_profile(recorder: &SessionRecorder, show: &ShowProfile) -> ResultTable {
    let mut columns = vec![("Status", text_type()), ("Duration", seconds_type())];
    for (group, name, kind) in OPTIONAL_COLUMNS {
        if show.types.iter().any(|asked| asked == group || asked == "ALL") {
            columns.push((name, kind.field_type()));
        }
    }
    let profile =
        recorder.profiles().into_iter().rfind(|profile| show.query.is_none_or(|id| id == profile.id));
    let rows = profile.iter().flat_map(|profile| profile.measures.phases()).map(|(state, nanos)| {
        let mut row = vec![text(state), seconds(nanos)];
        row.resize(columns.len(), Datum::Null);
        row
    });
    ResultTable::new(
        &columns,
        rows.skip(show.offset as usize).take(show.limit.unwrap_or(u64::MAX) as usize).collect(),
    )
}

struct Phase {
    query: u64,
    sequence: u64,
    state: &'static str,
    nanos: u64,
}

pub(super) fn table() -> VirtualTable {
    let mut layout = Layout::<Phase>::new()
        .number("QUERY_ID", |phase| phase.query)
        .number("SEQ", |phase| phase.sequence)
        .name("STATE", |phase| phase.state)
        .seconds("DURATION", |phase| phase.nanos);
    for (_, name, kind) in OPTIONAL_COLUMNS {
        layout = layout.unmeasured(*kind, &[name.to_ascii_uppercase().leak()]);
    }
    layout.table(INFORMATION_SCHEMA, "PROFILING", phases)
}

fn phases(source: &Source) -> Vec<Phase> {
    let profiles = source.recorder().map(|recorder| recorder.profiles()).unwrap_or_default();
    let phases = profiles.iter().flat_map(|profile| {
        (1..).zip(profile.measures.phases()).map(|(sequence, (state, nanos))| Phase {
            query: profile.id,
            sequence,
            state,
            nanos,
        })
    });
    phases.collect()
}

fn seconds_type() -> FieldType {
    FieldType::decimal(18, 6)
}

fn seconds(nanos: u64) -> Datum {
    Datum::Decimal(Decimal::from_i128((nanos / 1000).into(), 6))
}
