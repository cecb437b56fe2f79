//! ADMIN CHECK MATERIALIZED VIEW: compares a view with its query at the view's timestamp, in constant memory.

use futures::TryStreamExt;
use sha2::{Digest, Sha256};
use tidewater_catalog::internal::MaterializedView;
use tidewater_codec::TableId;
use tidewater_ddl::internal::refresh_state;
use tidewater_statement::error::{from_ddl, tidb_error};
use tidewater_statement::{Row, Services};
use tidewater_types::{Datum, FieldType, SqlError};

use super::sql::{ViewTable, encode_key, failure, parse, query};
use super::{Moment, RefreshHost, RowStream};

/// The number of TiDB's error for inconsistent data.
const INCONSISTENT: u16 = 8223;
/// The relative error that another order of floating-point additions may cause.
const FLOAT_TOLERANCE: f64 = 1e-9;

pub(super) async fn check(
    services: &Services,
    host: &mut dyn RefreshHost,
    id: TableId,
    view: &MaterializedView,
) -> Result<(), SqlError> {
    let now = Moment::now(services).await?;
    let state =
        refresh_state(&now.snapshot, id).await.map_err(from_ddl)?.filter(|state| state.timestamp != 0);
    let Some((state, (database, table))) = state.zip(now.schema.located_table(id)) else {
        return Err(failure("The materialized view has no timestamp; refresh it first"));
    };
    let then = Moment::at(services, state.timestamp.into()).await?;
    let types: Vec<FieldType> = table.visible_columns().map(|column| column.field_type.clone()).collect();
    let (definition, stored) =
        (parse(&view.select)?, query(ViewTable::new(database, table).select(types.len())));
    host.open(id, view, None)?;
    host.plan(&then, &definition)?;
    let expected = Summary::of(host.query(&then, &definition, Vec::new()).await?, &types).await?;
    let found = Summary::of(host.query(&now, &stored, Vec::new()).await?, &types).await?;
    if found.matches(&expected) {
        return Ok(());
    }
    let message = format!(
        "Materialized view '{}' differs from its query at timestamp {}: it has {} rows, and the query returns {}",
        table.name, state.timestamp, found.rows, expected.rows
    );
    Err(tidb_error(INCONSISTENT, message))
}

/// A summary of rows that does not depend on their order.
#[derive(Default)]
struct Summary {
    rows: u64,
    /// The sum of the hashes of the rows, without their floating-point values.
    hash: u64,
    /// For each column, the sum of those values and of their tolerances, weighted by the hash of their row.
    floats: Vec<(f64, f64)>,
}

impl Summary {
    async fn of(mut rows: RowStream, types: &[FieldType]) -> Result<Self, SqlError> {
        let mut summary = Self { floats: vec![(0.0, 0.0); types.len()], ..Self::default() };
        while let Some(batch) = rows.try_next().await? {
            batch.iter().try_for_each(|row| summary.add(row, types))?;
        }
        Ok(summary)
    }

    fn add(&mut self, row: &Row, types: &[FieldType]) -> Result<(), SqlError> {
        let mut hasher = Sha256::new();
        for (value, own) in row.iter().zip(types) {
            match value {
                Datum::Float(_) | Datum::Double(_) => hasher.update(b"float"),
                Datum::Json(_) => hasher.update(value.to_text()),
                // Which spelling a group shows is not defined, so strings are compared by their collation.
                _ => hasher.update(encode_key([(value, own)])?),
            }
        }
        let hash = hasher.finalize().iter().take(8).fold(0, |hash, byte| (hash << 8) | u64::from(*byte));
        (self.rows, self.hash) = (self.rows + 1, self.hash.wrapping_add(hash));
        // The weights are small enough that no sum overflows.
        let weight = (1.0 + hash as f64 / u64::MAX as f64) / u64::MAX as f64;
        for ((value, own), (sum, tolerance)) in row.iter().zip(types).zip(&mut self.floats) {
            let value = match value {
                Datum::Float(value) => f64::from(*value),
                Datum::Double(value) => *value,
                _ => continue,
            };
            let rounding = if (0..=30).contains(&own.decimals) { 10_f64.powi(-own.decimals) } else { 0.0 };
            *sum += weight * value;
            *tolerance += weight * (value.abs().max(1.0) * FLOAT_TOLERANCE + rounding);
        }
        Ok(())
    }

    fn matches(&self, other: &Self) -> bool {
        (self.rows, self.hash) == (other.rows, other.hash)
            && self
                .floats
                .iter()
                .zip(&other.floats)
                .all(|((a, tolerance), (b, _))| (a - b).abs() <= *tolerance)
    }
}
