//! Which copy of a table a scan reads.
//!
//! [`TableScan`] cannot gain a field without breaking its callers. A scan has no input to distribute, so the method is
//! kept in its otherwise unused [`Distribution`]. Only this module knows the encoding.

use tidewater_catalog::HandleKind;
use tidewater_expr::Expr;
use tidewater_types::Datum;

use super::{Distribution, IndexScan, TableScan, TableSource};

/// How a store reads the rows of a [`TableScan`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ScanMethod<'p> {
    /// From the row store.
    Rows,
    /// From the row store although the table has a columnar replica, for the reason that EXPLAIN shows.
    RowsBecause(&'p str),
    /// From the columnar replica, in any order.
    Columns,
    /// Like `Columns`, in an MPP fragment. Rows with equal values of [`TableSource::dividing_column`] are read by one
    /// task, and the hash exchanges and scans that are joined with them follow that division.
    ColumnsByKey,
    /// From the columnar replica. The top-N step above the scan may be approximated with the named index.
    VectorIndex(&'p str),
}

const ROWS_BECAUSE: i64 = 0;
const VECTOR_INDEX: i64 = 1;

impl<'p> ScanMethod<'p> {
    fn decode(distribution: &'p Distribution) -> Self {
        let fields = match distribution {
            Distribution::InTurn => return Self::Columns,
            Distribution::ByJoinKeys => return Self::ColumnsByKey,
            Distribution::ByKeys(fields) => &fields[..],
            _ => return Self::Rows,
        };
        let [Expr::Literal { value: Datum::Int(tag), .. }, Expr::Literal { value: Datum::Bytes(text), .. }] =
            fields
        else {
            return Self::Rows;
        };
        match (*tag, std::str::from_utf8(text)) {
            (ROWS_BECAUSE, Ok(reason)) => Self::RowsBecause(reason),
            (VECTOR_INDEX, Ok(name)) => Self::VectorIndex(name),
            _ => Self::Rows,
        }
    }

    fn encode(self) -> Distribution {
        let tagged = |tag, text| Distribution::ByKeys(vec![Expr::int(tag), Expr::string(text)]);
        match self {
            Self::Rows => Distribution::Single,
            Self::RowsBecause(reason) => tagged(ROWS_BECAUSE, reason),
            Self::Columns => Distribution::InTurn,
            Self::ColumnsByKey => Distribution::ByJoinKeys,
            Self::VectorIndex(name) => tagged(VECTOR_INDEX, name),
        }
    }
}

impl TableScan {
    /// Returns how the scan reads the table.
    pub fn method(&self) -> ScanMethod<'_> {
        ScanMethod::decode(&self.base.distribution)
    }

    /// Sets how the scan reads the table.
    pub fn set_method(&mut self, method: ScanMethod<'_>) {
        self.base.distribution = method.encode();
    }

    /// Whether the scan reads the columnar replica.
    pub fn reads_columns(&self) -> bool {
        matches!(self.method(), ScanMethod::Columns | ScanMethod::ColumnsByKey | ScanMethod::VectorIndex(_))
    }
}

impl TableSource {
    /// Returns the offset of the clustered key's first column, if it is an integer and the table has no partitions.
    pub fn dividing_column(&self) -> Option<usize> {
        let offset = match self.info.handle() {
            HandleKind::RowId => return None,
            HandleKind::IntColumn(column) => column.offset,
            HandleKind::Common(index) => index.columns.first()?.offset,
        };
        (self.info.partition.is_none() && self.info.columns[offset].field_type.is_integer()).then_some(offset)
    }
}

impl IndexScan {
    /// Returns why the columnar replica is not read instead, if the table has one.
    pub fn row_store_reason(&self) -> Option<&str> {
        match ScanMethod::decode(&self.base.distribution) {
            ScanMethod::RowsBecause(reason) => Some(reason),
            _ => None,
        }
    }

    /// Records why the columnar replica is not read instead.
    pub fn set_row_store_reason(&mut self, reason: &str) {
        self.base.distribution = ScanMethod::RowsBecause(reason).encode();
    }
}

#[cfg(test)]
mod tests {
    use super::ScanMethod::{self, *};

    #[test]
    fn methods_survive_encoding() {
        for method in [Rows, RowsBecause("cost"), Columns, ColumnsByKey, VectorIndex("größe")] {
            assert_eq!(ScanMethod::decode(&method.encode()), method);
        }
    }
}
