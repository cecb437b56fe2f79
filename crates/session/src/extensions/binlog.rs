//! Connects the binary log to a node and its sessions.

use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use tidewater_binlog::Binlog;
use tidewater_parser::ast::{BinlogCommand, Command, ShowKind, Statement};
use tidewater_types::SqlError;

use super::{CommandHandler, Effect, Extensions, ResultTable, Service, StatementContext};
use crate::database::Database;
use crate::environment::Environment;
use crate::error::from_exec;
use crate::transaction::TransactionState;

#[derive(Default)]
struct Adapter(OnceLock<Weak<Binlog>>);

pub(super) fn register(extensions: &mut Extensions) {
    let adapter = Arc::new(Adapter::default());
    extensions.add_service(adapter.clone()).add_commands(adapter.clone());
    for table in Binlog::tables(Arc::new(move || adapter.binlog())) {
        extensions.add_table(table);
    }
}

/// Whether a statement may read the GTID variables, which are brought up to date only on demand.
pub(crate) fn reads_gtids(statement: &Statement, sql: &str) -> bool {
    let names = |prefix: &str| {
        sql.as_bytes().windows(prefix.len()).any(|word| word.eq_ignore_ascii_case(prefix.as_bytes()))
    };
    match statement {
        Statement::Show(show) => matches!(show.kind, ShowKind::Variables { .. }) && names("gtid"),
        Statement::Query(_) | Statement::Set(_) => {
            sql.contains('_') && (names("gtid_executed") || names("gtid_purged"))
        }
        _ => false,
    }
}

pub(crate) async fn synchronize(
    env: &mut Environment,
    transaction: &mut TransactionState,
) -> Result<(), SqlError> {
    let interrupt = env.context(transaction).interrupt;
    let synchronized = env.db.binlog().synchronize();
    interrupt.interruptible(synchronized).await.map_err(from_exec)?
}

impl Adapter {
    fn binlog(&self) -> Option<Arc<Binlog>> {
        self.0.get()?.upgrade()
    }
}

#[async_trait]
impl Service for Adapter {
    async fn reload(&self, db: &Arc<Database>) -> Result<(), SqlError> {
        self.0.get_or_init(|| {
            tidewater_binlog::internal::set_extension_functions(db.binlog(), db.extensions.functions.clone());
            Arc::downgrade(db.binlog())
        });
        db.binlog().reload().await
    }

    async fn stop(&self) {
        if let Some(binlog) = self.binlog() {
            binlog.stop().await;
        }
    }
}

#[async_trait]
impl CommandHandler for Adapter {
    fn effect(&self, command: &Command) -> Option<Effect> {
        let commits = matches!(command, Command::Binlog(BinlogCommand::Reset));
        self.binlog()?.handles(command).then_some(if commits { Effect::Commit } else { Effect::Read })
    }

    async fn run(
        &self,
        db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        db.binlog().run(cx, command).await
    }
}
