//! Which copies of a table a statement may read: the rows, the columnar replica, or both.

use std::sync::Arc;

use tidewater_catalog::ColumnarReplica;
use tidewater_plan::TableSource;
use tidewater_types::{Datum, ErrorDefinition};

use crate::logical::DataSource;
use crate::{PlanContext, PlanError};

const NO_ACCESS_PATH: ErrorDefinition = ErrorDefinition::new(
    1815,
    b"HY000",
    "Internal : No access path for table '%s' is found with 'tidb_isolation_read_engines' = '%s', valid values can be \
     '%s'.%s",
);

/// A copy of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    Rows,
    Columns,
}

/// The copies that are open to one read of a table.
#[derive(Clone, Debug)]
pub(crate) struct Storage {
    pub replica: Option<Arc<ColumnarReplica>>,
    /// Why the replica cannot be read.
    obstacle: Option<&'static str>,
    pub allows_rows: bool,
    /// The rows are read regardless of settings, without a warning.
    pub is_exempt: bool,
}

impl Storage {
    /// `is_target` says that the statement may change or lock the rows that it reads.
    pub(crate) fn new(table: &TableSource, is_target: bool, cx: &PlanContext<'_>) -> Self {
        let (engines, replica) = (cx.vars.engines(), cx.info_schema.columnar_replica(table.info.id).cloned());
        let obstacle = match &replica {
            None => Some("the table has no columnar replica"),
            Some(_) if is_target => Some("the statement changes or locks the rows"),
            Some(replica) if !replica.available => Some("the replica is still being built"),
            Some(_) if !engines.reads_columns => Some("tidb_isolation_read_engines excludes the replica"),
            Some(_) if cx.eval.in_dml && !engines.columns_in_writes => Some("the statement is not read-only"),
            Some(_) => None,
        };
        let is_exempt = is_target
            || table.info.is_virtual()
            || table.info.id.is_temporary()
            || ["mysql", "sys"].iter().any(|name| table.database.eq_ignore_ascii_case(name));
        Self { replica, obstacle, allows_rows: engines.reads_rows || is_exempt, is_exempt }
    }

    /// Fails if `tidb_isolation_read_engines` leaves no way to read the table.
    pub(crate) fn check(&self, table: &TableSource, cx: &PlanContext<'_>) -> Result<(), PlanError> {
        if self.allows_rows || self.obstacle.is_none() {
            return Ok(());
        }
        let setting = match (cx.system_variable)(None, "tidb_isolation_read_engines") {
            Some((Datum::Bytes(text), _)) => String::from_utf8_lossy(&text).into_owned(),
            _ => String::new(),
        };
        let is_available = self.replica.as_ref().is_some_and(|replica| replica.available);
        let (valid, advice) = match (cx.vars.engines().reads_columns, is_available) {
            (true, true) => ("tikv", " Please check tidb_enable_tiflash_read_for_write_stmt."),
            (true, false) => ("tikv", " Please check tiflash replica."),
            (false, true) => ("tikv, tiflash", ""),
            (false, false) => ("tikv", ""),
        };
        Err(PlanError::Sql(NO_ACCESS_PATH.with(&[&table.info.name, &setting, &valid, &advice])))
    }
}

impl DataSource {
    /// Follows `READ_FROM_STORAGE`, or returns why that is impossible.
    pub(crate) fn restrict_to(&mut self, engine: Engine) -> Result<(), &'static str> {
        match engine {
            Engine::Rows if !self.storage.allows_rows => {
                return Err("tidb_isolation_read_engines or another hint excludes the row store");
            }
            Engine::Rows => _ = self.storage.obstacle.get_or_insert("a hint selects the row store"),
            Engine::Columns => {
                self.column_obstacle().map_or(Ok(()), Err)?;
                self.storage.allows_rows = false;
            }
        }
        Ok(())
    }

    /// Returns why the columnar replica cannot be read, or `None` if it can.
    pub(crate) fn column_obstacle(&self) -> Option<&'static str> {
        let is_vector_index =
            |name: &String| self.table.info.vector_indexes().any(|(index, ..)| index.name.matches(name));
        let wants_index = || {
            self.hints.merge == Some(true)
                || self
                    .hints
                    .only
                    .as_ref()
                    .is_some_and(|only| !only.is_empty() && !only.iter().any(is_vector_index))
        };
        match self.storage.obstacle {
            None if self.is_sample => Some("TABLESAMPLE reads the row store"),
            None if self.storage.allows_rows && wants_index() => Some("a hint selects an index"),
            obstacle => obstacle,
        }
    }

    pub(crate) fn allows_columns(&self) -> bool {
        self.column_obstacle().is_none()
    }

    /// What EXPLAIN says about a read of the rows, if the table has a replica.
    pub(crate) fn row_store_reason(&self) -> Option<&'static str> {
        let chosen = match self.locks_ranges {
            true => "the row store is cheaper or locks fewer rows",
            false => "the row store is cheaper",
        };
        self.storage.replica.as_ref().map(|_| self.column_obstacle().unwrap_or(chosen))
    }
}
