//! What the files of a declared table contain.

use prost::Message;
use tidewater_codec::{PhysicalTableId, physical_key};
use tidewater_columnar::ColumnName;
use tidewater_columnar::replica::TableSpec;

use super::Span;
use crate::coprocessor::{CoprocessorError, Outputs};

pub(super) struct Schema {
    pub(super) spec: TableSpec,
    pub(super) outputs: Outputs,
    pub(super) names: Vec<ColumnName>,
    /// A file with another fingerprint is rebuilt. Until then it serves the scans whose columns it has.
    pub(super) fingerprint: u64,
}

impl Schema {
    pub(super) fn new(spec: TableSpec) -> Result<Self, CoprocessorError> {
        let outputs = Outputs::of_files(spec.scan.clone())?;
        let names = outputs.names_in_files().unwrap_or_default();
        let columns = names.iter().map(|name| name.description().to_vec());
        let items = columns.chain(super::vector_index::buildable(&spec).iter().map(Message::encode_to_vec));
        // A sum, so that reordering columns rebuilds nothing.
        let fingerprint = items.map(|item| xxhash_rust::xxh3::xxh3_64(&item)).fold(0, u64::wrapping_add);
        Ok(Self { spec, outputs, names, fingerprint })
    }

    pub(super) fn table_id(&self) -> i64 {
        self.spec.scan.table_id
    }
}

/// The keys of a table's rows.
pub(super) fn row_span(table_id: i64) -> Span {
    let range = physical_key::row_range(PhysicalTableId(table_id));
    range.start.into_bytes()..range.end.into_bytes()
}
