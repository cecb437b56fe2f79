//! The state of one statement.

mod running;

use std::sync::Arc;

use tidewater_codec::TableId;
use tidewater_expr::SessionInfo;
use tidewater_observe::TableWrites;
use tidewater_parser::ast::{Expr, QueryBody, SelectItem, ShowKind, Statement, VariableScope};
use tidewater_rows::{Host, RowChanges, TableChanges};
use tidewater_statement::WarningList;
use tidewater_tuning::HintedVariables;

use crate::prepared::Parameter;
use crate::programs::locked_tables::Caller;
use crate::session::attempts::BeforeCalls;
use crate::stale_read::StaleRead;
use tidewater_rows::internal::ExclusiveTables;

pub(crate) use running::{Execution, Observers, Request, RunningStatement, metered};

/// What belongs to the running statement, and what the next statement can ask about it. A function or trigger runs on
/// a state of its own, so that it leaves that of its host unchanged.
pub(crate) struct StatementState {
    pub(crate) warnings: WarningList,
    /// The values of `?` in a statement that has no plan of its own, such as SET or CREATE TABLE .. AS SELECT.
    pub(crate) arguments: Vec<Parameter>,
    /// The values that hints replaced.
    pub(crate) hinted: HintedVariables,
    /// The time that the statement reads at, if it does not read the present.
    pub(crate) stale_read: Option<StaleRead>,
    /// The time of the AS OF query that has called this function.
    pub(crate) callers_read: Option<StaleRead>,
    /// Planning has met an AS OF TIMESTAMP whose time is not chosen yet.
    pub(crate) wants_as_of: bool,
    /// The query that is being planned stands for an expression outside of any query, and InnoDB would lock what its
    /// subqueries read.
    pub(crate) plans_locking_expression: bool,
    /// The outermost caller of any running function or trigger.
    pub(crate) caller: Caller,
    /// The tables that the running function or trigger writes.
    pub(crate) exclusive_tables: ExclusiveTables,
    /// `LAST_INSERT_ID()`.
    pub(crate) last_insert_id: u64,
    /// `ROW_COUNT()`.
    pub(crate) row_count: i64,
    /// The results of the information functions, cached until one changes.
    pub(crate) session_info: Option<Arc<SessionInfo>>,
    /// The kind of statement that called the function or trigger to which this one belongs.
    pub(crate) host: Option<Host>,
    /// What to restore if the statement runs again.
    pub(crate) before_calls: Option<Box<BeforeCalls>>,
    /// The tables of a multi-table UPDATE, which would overwrite what its triggers write to them.
    pub(crate) updated_tables: Vec<TableId>,
    /// Whether CPU time and store requests are measured.
    pub(crate) is_metered: bool,
    pub(crate) execution: Execution,
}

impl Default for StatementState {
    fn default() -> Self {
        Self {
            warnings: WarningList::default(),
            arguments: Vec::new(),
            hinted: HintedVariables::default(),
            stale_read: None,
            callers_read: None,
            wants_as_of: false,
            plans_locking_expression: false,
            caller: Caller::default(),
            exclusive_tables: ExclusiveTables::default(),
            last_insert_id: 0,
            row_count: -1,
            session_info: None,
            host: None,
            before_calls: None,
            updated_tables: Vec::new(),
            is_metered: false,
            execution: Execution::default(),
        }
    }
}

impl StatementState {
    /// Begins the nesting level of a function or trigger, and returns the state to restore afterwards.
    pub(crate) fn nest(&mut self) -> Self {
        let Self { last_insert_id, row_count, host, caller, .. } = *self;
        // The host keeps the argument of its `LAST_INSERT_ID(n)` until it ends, because it may run again.
        let pending_id = self.session_info.as_ref().and_then(|info| *info.next_last_insert_id.lock());
        let inner = Self {
            warnings: self.warnings.clone(),
            callers_read: self
                .stale_read
                .iter()
                .find(|past| past.is_as_of())
                .or(self.callers_read.as_ref())
                .map(StaleRead::for_callee),
            last_insert_id: pending_id.unwrap_or(last_insert_id),
            row_count,
            host,
            caller,
            ..Self::default()
        };
        std::mem::replace(self, inner)
    }

    pub(crate) fn count_writes(&mut self, changes: &RowChanges) {
        let writes = &mut self.execution.writes;
        for &TableChanges { table, inserted, updated, deleted, .. } in changes.tables() {
            match writes.iter_mut().find(|known| known.table == table) {
                Some(known) => {
                    known.inserted += inserted;
                    known.updated += updated;
                    known.deleted += deleted;
                }
                None => writes.push(TableWrites { table, inserted, updated, deleted }),
            }
        }
    }

    /// Names the caller of the functions and triggers that follow, unless one is running already.
    pub(crate) fn set_caller(&mut self, caller: Caller) {
        if self.host.is_none() {
            self.caller = caller;
        }
    }

    pub(crate) fn is_within_writer(&self) -> bool {
        self.host == Some(Host::Writer)
    }
}

/// Statements that ask about the warnings of the one before, and must not sweep them away.
pub(crate) fn keeps_diagnostics(statement: &Statement) -> bool {
    fn counts(expr: &Expr) -> bool {
        match expr {
            Expr::SystemVariable(variable) => {
                matches!(variable.name.as_str(), "warning_count" | "error_count")
                    && variable.scope != Some(VariableScope::Global)
            }
            _ => expr.children().into_iter().any(|child| tidewater_types::deeper(|| counts(child))),
        }
    }
    match statement {
        Statement::GetDiagnostics(_) => true,
        Statement::Show(show) => matches!(
            show.kind,
            ShowKind::Warnings { .. }
                | ShowKind::Errors { .. }
                | ShowKind::WarningCount
                | ShowKind::ErrorCount
        ),
        Statement::Query(query) => match &query.body {
            QueryBody::Select(select) if select.from.is_empty() => {
                select.items.iter().any(|item| matches!(item, SelectItem::Expr { expr, .. } if counts(expr)))
            }
            _ => false,
        },
        _ => false,
    }
}
