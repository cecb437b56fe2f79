//! Materialized views: read-only tables that hold the result of a query at one timestamp.
//!
//! A refresh locks the view's [`RefreshState`](tidewater_catalog::internal::RefreshState), takes a timestamp, and
//! commits that together with the rows. Any node can therefore refresh a view at any time, and a crash loses nothing.
//! All values come from SQL queries; this module only adds and subtracts aggregates.
//!
//! `shape` decides whether a query can be maintained incrementally, `delta` finds the rows that have changed, `groups`
//! merges them into aggregates, and `refresh` writes the result.

mod check;
mod create;
mod delta;
mod groups;
mod refresh;
mod shape;
mod sql;
mod statements;

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use tidewater_catalog::internal::MaterializedView;
use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::feed::Change;
use tidewater_codec::{DbId, Key, StartTs, TableId, TimeStamp};
use tidewater_ddl::Meta;
use tidewater_parser::ast::Statement;
use tidewater_statement::error::{from_ddl, from_txn};
use tidewater_statement::{Planned, Row, Services};
use tidewater_txn::Snapshot;
use tidewater_types::SqlError;

pub use self::create::proposed_view;
pub(crate) use self::delta::is_same_row;
pub use self::refresh::Maintainer;
pub use self::statements::{create_text, run_materialized_view, schedule_text};
use crate::TypedValues;

/// The result of a query, in batches.
pub type RowStream = BoxStream<'static, Result<Vec<Row>, SqlError>>;

/// The sessions and the change feed through which one view is refreshed.
#[async_trait]
pub trait RefreshHost: Send {
    /// Opens a reading and a writing session with the view's settings, in place of any earlier ones. If the view's
    /// table is `staged`, the writer sees it.
    fn open(
        &mut self,
        id: TableId,
        view: &MaterializedView,
        staged: Option<(DbId, Arc<TableInfo>)>,
    ) -> Result<(), SqlError>;

    /// Plans a query, and checks the definer's privileges for it.
    fn plan(&mut self, at: &Moment, query: &Statement) -> Result<Planned, SqlError>;

    /// Runs a query without checking privileges.
    async fn query(
        &mut self,
        at: &Moment,
        query: &Statement,
        values: TypedValues,
    ) -> Result<RowStream, SqlError>;

    /// Like [`Self::query`], for the query and values of the previous call. An unchanged schema needs no new plan.
    async fn repeat_query(
        &mut self,
        at: &Moment,
        query: &Statement,
        values: TypedValues,
    ) -> Result<RowStream, SqlError>;

    /// Returns the writer's pessimistic transaction, which begins if none is open.
    async fn meta(&mut self) -> Result<Meta<'_>, SqlError>;

    /// Changes the view's rows in that transaction.
    async fn write(&mut self, statement: &Statement, values: TypedValues) -> Result<(), SqlError>;

    /// Commits that transaction.
    async fn commit(&mut self) -> Result<(), SqlError>;

    /// Rolls it back, if it is open.
    async fn rollback(&mut self);

    /// Passes changes to `visit` while it returns true. Returns whether it has accepted all of them.
    async fn changes(&mut self, request: FeedRequest, visit: &mut VisitChange<'_>) -> Result<bool, SqlError>;
}

/// The callback of [`RefreshHost::changes`].
pub type VisitChange<'a> = dyn for<'c> FnMut(Change<'c>) -> Result<bool, SqlError> + Send + 'a;

/// Asks for the commits in `(after, until]`.
pub struct FeedRequest {
    /// The name of the subscription.
    pub consumer: String,
    /// Sorted and disjoint ranges.
    pub ranges: Vec<Range<Key>>,
    /// The stores may forget the commits up to here.
    pub checkpoint: TimeStamp,
    /// The exclusive lower bound.
    pub after: TimeStamp,
    /// The inclusive upper bound.
    pub until: TimeStamp,
    /// Whether the replaced values are needed.
    pub needs_old_values: bool,
}

/// The database at one timestamp. Its versions are kept from garbage collection while this exists.
#[derive(Clone)]
pub struct Moment {
    /// The rows.
    pub snapshot: Snapshot,
    /// The schema with which to read them.
    pub schema: Arc<InfoSchema>,
}

impl Moment {
    async fn now(services: &Services) -> Result<Self, SqlError> {
        Self::at(services, services.current_ts().await?).await
    }

    /// Fails with error 9006 if garbage collection has passed `ts`.
    async fn at(services: &Services, ts: TimeStamp) -> Result<Self, SqlError> {
        let snapshot = services.client.snapshot(StartTs(ts));
        if !snapshot.is_claimed() {
            crate::claim_versions(services).await.map_err(|error| from_txn(&error))?;
            snapshot.check_kept().await.map_err(|error| from_txn(&error))?;
        }
        let schema = services.ddl.schema_at(StartTs(ts)).await.map_err(from_ddl)?;
        Ok(Self { snapshot, schema })
    }

    fn ts(&self) -> TimeStamp {
        self.snapshot.ts().0
    }
}
