//! Adapts plan fragments and their pages to TiKV.
//!
//! TiKV decodes stored data by the column descriptions of a request, and knows few collations. It is never told the
//! session's time zone: a TIMESTAMP travels in UTC, and is converted here.

use prost::Message;
use tidewater_catalog::{EntryText, HandleKind, IndexInfo, TableInfo};
use tidewater_codec::index_value::needs_restoring;
use tidewater_expr::{Expr, pushdown};
use tidewater_proto::tipb;
use tidewater_types::{Collation, FieldType, TypeCode};

use crate::dag::Fragment;
use crate::error::ReadError;

/// TiKV ends a page by its rows alone, so their number is chosen to give about this size.
const PAGE_BYTES: u64 = 4 << 20;
/// TiKV's first batch. It returns no shorter page.
const PAGE_ROWS_MIN: u64 = 32;

/// The collation under which a scan describes a column. If TiKV lacks the real one, it is one whose index entries have
/// the same form. TiKV never compares values under it.
pub(crate) fn scan_collation(field_type: &FieldType) -> Collation {
    let collation = field_type.collation;
    if pushdown::is_public(&Expr::column(0, FieldType::string().with_collation(collation), "")) {
        return collation;
    }
    match (needs_restoring(field_type), collation.is_bin()) {
        (false, _) => Collation::Binary,
        (true, true) => Collation::Utf8mb4Bin,
        (true, false) => Collation::Utf8mb4GeneralCi,
    }
}

/// TiKV fills only the last of several columns with one ID. Returns the new position of each column, if any has moved.
pub(crate) fn remove_duplicates(columns: &mut Vec<tipb::ColumnInfo>) -> Option<Vec<usize>> {
    let mut positions = Vec::with_capacity(columns.len());
    for column in std::mem::take(columns) {
        let known = columns.iter().position(|other| other.column_id == column.column_id);
        positions.push(known.unwrap_or(columns.len()));
        columns.extend(known.is_none().then_some(column));
    }
    (positions.len() > columns.len()).then_some(positions)
}

/// The columns of a clustered key that TiKV must read from the row, because the key does not hold their values.
pub(crate) fn lossy_key_columns(table: &TableInfo) -> Vec<i64> {
    let HandleKind::Common(index) = table.handle() else { return Vec::new() };
    let columns = index.columns.iter().map(|part| (part, &table.columns[part.offset]));
    let lossy = columns.filter(|(part, column)| part.is_prefix() || needs_restoring(&column.field_type));
    lossy.map(|(_, column)| column.id.0).collect()
}

/// Refuses an index of release 0.1.0 whose entries TiKV would misread. It can come from a restored backup.
pub(crate) fn check_index(table: &TableInfo, index: &IndexInfo) -> Result<(), ReadError> {
    let has_text = index.columns.iter().any(|part| table.columns[part.offset].field_type.is_text());
    if index.entry_text() == EntryText::IndexOnly && has_text {
        let expression = format!(
            "TiKV cannot read the old format of index {}; drop and add it. Until then, a scan of it",
            index.name
        );
        return Err(ReadError::NotPushable { expression });
    }
    Ok(())
}

/// Whether rows of these types have to come as datums, in which a TIMESTAMP is in UTC.
pub(crate) fn needs_datums(types: &[FieldType]) -> bool {
    types.iter().any(|field_type| field_type.code == TypeCode::Timestamp)
}

/// What a fetch has to know about a fragment for TiKV.
pub(crate) struct TikvPages {
    executor_ids: Vec<String>,
    /// TiKV skips a top-N that is longer than the page, and a step above a paged aggregation may end the scan early.
    is_paged: bool,
    has_long_values: bool,
}

impl TikvPages {
    pub(crate) fn of(fragment: &Fragment) -> Self {
        use tipb::ExecType as T;
        let executors = tipb::DagRequest::decode(&fragment.data[..]).unwrap_or_default().executors;
        let is_aggregation =
            |step: &tipb::Executor| matches!(step.tp(), T::TypeAggregation | T::TypeStreamAgg);
        let is_long = |field_type: &FieldType| {
            field_type.is_blob() || matches!(field_type.code, TypeCode::Json | TypeCode::Geometry)
        };
        Self {
            is_paged: !executors.iter().any(|step| step.tp() == T::TypeTopN)
                && !executors.iter().rev().skip(1).any(is_aggregation),
            has_long_values: fragment.types.iter().any(is_long),
            executor_ids: executors.into_iter().map(|step| step.executor_id).collect(),
        }
    }

    /// The `paging_size` of a request for a page of `rows`.
    pub(crate) fn paging_size(&self, rows: u64) -> u64 {
        if self.is_paged { rows } else { 0 }
    }

    /// The rows of a first page, when nothing is known about their size.
    pub(crate) fn first_rows(&self, wanted: u64) -> u64 {
        if self.has_long_values { PAGE_ROWS_MIN } else { wanted }
    }

    /// TiKV reports the steps in their order, without IDs.
    pub(crate) fn name_summaries(&self, summaries: &mut [tipb::ExecutorExecutionSummary]) {
        for (summary, id) in summaries.iter_mut().zip(&self.executor_ids) {
            if summary.executor_id.is_empty() {
                summary.executor_id.clone_from(id);
            }
        }
    }
}

/// The most rows of the page after one of `rows` rows and `bytes` bytes.
pub(crate) fn next_rows_max(rows: u64, bytes: usize) -> u64 {
    (rows.saturating_mul(PAGE_BYTES) / (bytes as u64).max(1)).max(PAGE_ROWS_MIN)
}
