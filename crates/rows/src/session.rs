//! What a statement that writes needs from its session.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::TableId;
use tidewater_executor::ExecError;
use tidewater_expr::{EvalContext, Expr, SequenceCall};
use tidewater_planner::TableSource;
use tidewater_statement::error::tidb_error;
use tidewater_statement::{Interrupt, Planned};
use tidewater_sysvars::SessionVariables;
use tidewater_table::{AutoId, AutoIdKind};
use tidewater_txn::Snapshot;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};

use crate::calls::{Call, Host};
use crate::error::DmlError;
use crate::operators::{Hooks, Operators};
use crate::row::RowMaker;
use crate::row_locks::ExclusiveTables;
use crate::transaction::WriteTransaction;

/// The session of a statement that writes or locks. Triggers and stored functions run statements in the same
/// transaction, so the statement borrows that from the session only between their calls.
pub trait WriteSession: Send + Sync + 'static {
    /// Returns the open transaction.
    fn transaction(&mut self) -> Option<&mut WriteTransaction>;
    /// Returns the session's variables.
    fn vars(&self) -> &SessionVariables;
    /// Returns what KILL raises.
    fn interrupt(&self) -> &Interrupt;
    /// Returns the statement's schema without temporary tables, in which foreign keys are resolved.
    fn shared_schema(&self) -> Arc<InfoSchema>;
    /// Fails if the rows just read may be newer than the definitions of their tables.
    fn check_definitions(&self, planned: &Planned) -> Result<(), DmlError>;
    /// Fails with error 1442 if a calling statement uses the table.
    fn check_unused(&self, table: &TableInfo) -> Result<(), SqlError>;
    /// Records that a write is repeated after a conflict.
    fn note_conflict(&mut self);
    /// Undoes what the triggers, functions and sequence calls of a discarded attempt have changed in the session.
    #[doc(hidden)]
    fn undo_calls(&mut self) {}
    /// Changes `@@insert_id`. [`Self::undo_calls`] restores it.
    #[doc(hidden)]
    fn set_insert_id(&mut self, _value: u64) {}
    /// Returns a table's counter of AUTO_INCREMENT values or row ids.
    fn counter_of(&self, table: &TableSource, kind: AutoIdKind) -> Result<Arc<AutoId>, SqlError>;
    /// Returns a builder of operators that read `snapshot` and the transaction's own rows.
    fn operators(
        &self,
        planned: &Planned,
        context: &WriteContext<'_>,
        snapshot: Snapshot,
        hooks: Hooks,
    ) -> Box<dyn Operators>;
    /// Plans the condition of a view if it has subqueries. The number is the working table that holds the row.
    fn plan_view_check(
        &self,
        condition: &Expr,
        context: &WriteContext<'_>,
    ) -> Result<Option<(Planned, u64)>, SqlError>;
    /// Like [`Self::plan_view_check`], for all conditions of a view of one table.
    #[doc(hidden)]
    fn plan_view_filter(&self, _view: TableId, _: &WriteContext<'_>) -> Result<(Planned, u64), SqlError> {
        Err(SqlError::with(ErrorCode::NotSupportedYet, &[&"REPLACE into a view"]))
    }
    /// Runs the triggers of a moment such as `BEFORE INSERT`, at which one of the rows may be empty. Returns the
    /// columns of `new` that they changed.
    fn run_triggers<'a>(
        &'a mut self,
        table: &'a TableInfo,
        firing: &'a str,
        old: &'a [Datum],
        new: &'a mut [Datum],
    ) -> BoxFuture<'a, Result<Vec<usize>, DmlError>>;
    /// Runs a stored function, which must not change the `used` tables.
    fn call_function<'a>(
        &'a mut self,
        call: Call,
        host: Host,
        used: &'a [TableId],
    ) -> BoxFuture<'a, Result<Datum, DmlError>>;
    /// Reads or advances a sequence, named with its database. Within a `view`, its definer's privileges apply.
    fn call_sequence<'a>(
        &'a mut self,
        name: (&'a str, &'a str),
        call: SequenceCall,
        arguments: &'a [(Datum, FieldType)],
        view: Option<TableId>,
    ) -> BoxFuture<'a, Result<Datum, SqlError>>;
}

/// What stays the same for all attempts of a statement.
#[non_exhaustive]
pub struct WriteContext<'a> {
    /// The context for expressions.
    pub eval: &'a EvalContext,
    /// The types of the parameters.
    pub param_types: &'a [FieldType],
    /// False with SQL_NO_CACHE.
    pub uses_result_cache: bool,
    /// EXPLAIN ANALYZE wants the statistics of each operator.
    pub is_analyzed: bool,
    /// The shortcuts of the node.
    #[doc(hidden)]
    pub shortcuts: Shortcuts,
    /// The tables that the function or trigger around the statement writes.
    #[doc(hidden)]
    pub exclusive_tables: ExclusiveTables,
    pub(crate) scope: Scope,
}

/// A [`WriteContext`] that borrows nothing.
pub(crate) struct KeptContext {
    eval: EvalContext,
    param_types: Vec<FieldType>,
    uses_result_cache: bool,
    is_analyzed: bool,
    shortcuts: Shortcuts,
    exclusive_tables: ExclusiveTables,
    scope: Scope,
}

impl KeptContext {
    pub(crate) fn of(context: &WriteContext<'_>) -> Self {
        let WriteContext { eval, param_types, uses_result_cache, is_analyzed, shortcuts, scope, .. } =
            *context;
        let (eval, param_types) = (eval.clone(), param_types.to_vec());
        let exclusive_tables = context.exclusive_tables.clone();
        Self { eval, param_types, uses_result_cache, is_analyzed, shortcuts, exclusive_tables, scope }
    }

    pub(crate) fn get(&self) -> WriteContext<'_> {
        let Self { ref eval, ref param_types, uses_result_cache, is_analyzed, shortcuts, scope, .. } = *self;
        let exclusive_tables = self.exclusive_tables.clone();
        WriteContext { eval, param_types, uses_result_cache, is_analyzed, shortcuts, exclusive_tables, scope }
    }
}

/// How a statement relates to its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scope {
    /// The transaction ends with the statement.
    Autocommit,
    /// The transaction outlasts the statement.
    Transaction,
    /// The statement runs inside another one that writes or locks, which chooses the timestamp and handles conflicts.
    Nested,
}

impl<'a> WriteContext<'a> {
    /// Creates the context of a statement.
    pub fn new(eval: &'a EvalContext, param_types: &'a [FieldType], scope: Scope) -> Self {
        Self {
            eval,
            param_types,
            uses_result_cache: true,
            is_analyzed: false,
            shortcuts: Shortcuts::ALL,
            exclusive_tables: ExclusiveTables::default(),
            scope,
        }
    }

    /// Whether a row may be looked up by its key without operators.
    pub(crate) fn allows_key_lookups(&self) -> bool {
        !self.is_analyzed && self.shortcuts.has(Shortcut::KeyLookups)
    }

    pub(crate) fn is_autocommit(&self) -> bool {
        self.scope == Scope::Autocommit
    }

    pub(crate) fn is_nested(&self) -> bool {
        self.scope == Scope::Nested
    }
}

impl dyn WriteSession {
    pub(crate) fn writing(&mut self) -> Result<&mut WriteTransaction, SqlError> {
        self.transaction().ok_or_else(|| tidb_error(1105, "no transaction is open"))
    }

    /// Makes an optimistic autocommit statement pessimistic, and returns whether it was one.
    pub(crate) fn start_locking(&mut self, context: &WriteContext<'_>) -> bool {
        context.is_autocommit()
            && self
                .transaction()
                .is_some_and(|open| !open.is_pessimistic() && open.txn.try_make_pessimistic())
    }

    /// Between two batches of rows: whether the statement may go on, and what its transaction holds by now.
    pub(crate) fn check_writer(&mut self) -> Result<(), ExecError> {
        self.interrupt().check()?;
        self.transaction().map_or(Ok(()), WriteTransaction::charge_writes)
    }

    /// Like [`WriteSession::run_triggers`], but without an allocation for a table that has none.
    pub(crate) async fn fire(
        &mut self,
        table: &TableInfo,
        firing: &str,
        old: &[Datum],
        new: &mut [Datum],
    ) -> Result<Vec<usize>, DmlError> {
        if table.triggers.is_empty() {
            return Ok(Vec::new());
        }
        self.run_triggers(table, firing, old, new).await
    }

    /// Gives a column its default, which may be the next value of a sequence.
    pub(crate) async fn assign_default(
        &mut self,
        maker: &RowMaker,
        row: &mut [Datum],
        offset: usize,
    ) -> Result<(), DmlError> {
        let Some((database, name)) = maker.table.columns[offset].default_sequence.as_deref() else {
            return maker.assign_default(row, offset);
        };
        let value =
            self.call_sequence((database.as_str(), name.as_str()), SequenceCall::Next, &[], None).await?;
        maker.assign(row, offset, &value, &FieldType::int())
    }
}
