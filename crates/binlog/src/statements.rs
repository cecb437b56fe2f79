//! The statements and the virtual tables of the binary log.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_codec::TimeStamp;
use tidewater_parser::ast::{BinlogCommand, Command, Show, ShowKind, Statement};
use tidewater_statement::error::{from_exec, unsupported};
use tidewater_statement::{ResultTable, Row, StatementContext, convert_context, optional, text, text_type};
use tidewater_sysviews::Column::{DateTime6, Double, Long, Text, UInt};
use tidewater_sysviews::{Columns, Privilege, Rows, Source, VirtualTable};
use tidewater_types::{Datum, ErrorDefinition, FieldType, SqlError, convert};

use crate::Binlog;
use crate::format::{FIRST_POSITION, describe, gtids_before};
use crate::reader::Reader;
use crate::request::check_privilege;
use crate::sequencer::{lag_seconds, setting};

const WRONG_ARGUMENTS: ErrorDefinition =
    ErrorDefinition::new(1210, b"HY000", "Incorrect arguments to PURGE LOGS BEFORE");
const SHOW_FAILED: ErrorDefinition =
    ErrorDefinition::new(1220, b"HY000", "Error when executing command SHOW BINLOG EVENTS: %s");
const UNKNOWN_TARGET: ErrorDefinition =
    ErrorDefinition::new(1373, b"HY000", "Target log not found in binlog index");
const EVENTS_RESULT_BYTES_MAX: usize = 64 << 20;

const STATUS: Columns = &[
    ("IS_WRITER", UInt),
    ("FILE", Text(64)),
    ("POSITION", UInt),
    ("EXECUTED_GTID_SET", Long),
    ("RESOLVED_TS", UInt),
    ("RESOLVED_TIME", DateTime6),
    ("LAG_SECONDS", Double),
    ("FILES", UInt),
    ("TOTAL_BYTES", UInt),
    ("LAST_ERROR", Long),
];
const CONSUMERS: Columns = &[
    ("SESSION_ID", UInt),
    ("SERVER_ID", UInt),
    ("FILE", Text(64)),
    ("POSITION", UInt),
    ("BYTES_BEHIND", UInt),
];

impl Binlog {
    /// Whether [`Self::run`] implements a command.
    pub fn handles(&self, command: &Command) -> bool {
        match command {
            Command::Statement(Statement::Show(show)) => {
                self.is_enabled() && matches!(show.kind, ShowKind::MasterStatus | ShowKind::BinaryLogs)
            }
            Command::Binlog(BinlogCommand::PurgeBefore(_)) => false,
            command => matches!(command, Command::Binlog(_) | Command::ShowReplicas),
        }
    }

    /// Checks the privileges for a command and runs it.
    pub fn run<'a>(
        &'a self,
        cx: &'a StatementContext,
        command: &'a Command,
    ) -> BoxFuture<'a, Result<Option<ResultTable>, SqlError>> {
        let work = Box::pin(async move {
            match command {
                Command::Statement(Statement::Show(show)) => return self.show(cx, show).await.map(Some),
                Command::ShowReplicas => return check_privilege(cx).map(|()| Some(self.replicas())),
                Command::Binlog(BinlogCommand::ShowEvents { file, position, offset, limit }) => {
                    check_privilege(cx)?;
                    let numbers = *offset..offset.saturating_add(limit.unwrap_or(u64::MAX));
                    let rows = self.events(file.as_deref(), position.unwrap_or(0), numbers).await?;
                    return Ok(Some(table(
                        &["Log_name", "Pos", "Event_type", "Server_id", "End_log_pos", "Info"],
                        &[1, 3, 4],
                        rows,
                    )));
                }
                Command::Binlog(BinlogCommand::PurgeTo(name)) => {
                    cx.require_admin("SUPER or BINLOG_ADMIN")?;
                    if self.is_enabled() {
                        let (head, files) = self.store.files().await?;
                        let first = files
                            .iter()
                            .find(|file| file.name() == *name)
                            .ok_or_else(|| UNKNOWN_TARGET.with(&[]))?;
                        self.store.purge(head.log, first.number).await?;
                    }
                }
                Command::Binlog(BinlogCommand::Reset) => {
                    cx.privileges.check_global(Rights::RELOAD, "RELOAD")?;
                    if self.is_enabled() {
                        self.create(Some(self.store.head().await?.log)).await?;
                    }
                }
                _ => return Err(unsupported("this command")),
            }
            Ok(None)
        });
        Box::pin(async move { cx.interrupt.interruptible(work).await.map_err(from_exec)? })
    }

    /// Runs `PURGE BINARY LOGS BEFORE` with the value of its expression.
    pub fn purge_before<'a>(
        &'a self,
        cx: &'a StatementContext,
        time: Datum,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            cx.require_admin("SUPER or BINLOG_ADMIN")?;
            let micros = match convert(&time, &FieldType::datetime(6), &convert_context(&cx.eval)) {
                Ok(Datum::Time(time)) if !time.has_zero_part() => cx.eval.time_zone.utc_micros(time).ok(),
                _ => None,
            };
            let millis = micros.ok_or_else(|| WRONG_ARGUMENTS.with(&[]))?.max(0).unsigned_abs() / 1000;
            if !self.is_enabled() {
                return Ok(());
            }
            let (head, files) = self.store.files().await?;
            let first = files.iter().find(|file| file.modified_ms >= millis).unwrap_or(&head.file).number;
            self.store.purge(head.log, first).await
        })
    }

    /// Returns `BINLOG_STATUS` and `BINLOG_CONSUMERS`, which read the log that `current` returns.
    pub fn tables(current: Arc<dyn Fn() -> Option<Arc<Self>> + Send + Sync>) -> [VirtualTable; 2] {
        type Read = for<'a> fn(&'a Binlog, Source) -> BoxFuture<'a, Result<Vec<Row>, SqlError>>;
        let tables: [(_, _, Read); 2] =
            [("BINLOG_STATUS", STATUS, Self::status), ("BINLOG_CONSUMERS", CONSUMERS, Self::readers)];
        tables.map(|(name, columns, read)| {
            let current = Arc::clone(&current);
            let rows = Rows::fetched(move |source| {
                let binlog = current().filter(|binlog| binlog.is_enabled());
                async move {
                    let Some(binlog) = binlog else { return Ok(Vec::new()) };
                    read(&binlog, source).await
                }
            });
            VirtualTable::new("information_schema", name, columns, rows)
                .requiring(Privilege::Process)
                .with_cluster_form()
        })
    }

    fn status(&self, source: Source) -> BoxFuture<'_, Result<Vec<Row>, SqlError>> {
        Box::pin(async move {
            let (head, files) = self.store.files().await?;
            let resolved = TimeStamp::new(head.resolved).max(*self.progress.resolved.lock());
            Ok(vec![vec![
                Datum::UInt(self.services.ddl.is_owner().into()),
                text(head.file.name()),
                Datum::UInt(head.file.size),
                text(gtids_before(head.uuid(), head.file.next_gtid)),
                Datum::UInt(resolved.into_inner()),
                source.precise_time(resolved.physical_ms() as i64 * 1000),
                Datum::Double(lag_seconds(&self.services, resolved)),
                Datum::UInt(files.len() as u64),
                Datum::UInt(files.iter().map(|file| file.size).sum()),
                optional(self.progress.error.lock().clone()),
            ]])
        })
    }

    fn readers(&self, _: Source) -> BoxFuture<'_, Result<Vec<Row>, SqlError>> {
        Box::pin(async move {
            let consumers = self.consumers.lock().clone();
            let (_, files) = self.store.files().await?;
            let rows = consumers.into_iter().map(|(id, consumer)| {
                let ahead: u64 = files
                    .iter()
                    .filter(|file| file.number >= consumer.file.number)
                    .map(|file| file.size)
                    .sum();
                let behind = ahead.saturating_sub(consumer.position);
                vec![
                    id.into(),
                    consumer.server_id.into(),
                    text(consumer.file.name()),
                    consumer.position.into(),
                    behind.into(),
                ]
            });
            Ok(rows.collect())
        })
    }

    async fn show(&self, cx: &StatementContext, show: &Show) -> Result<ResultTable, SqlError> {
        if !cx.privileges.has_global(Rights::SUPER) {
            cx.privileges.check_global(Rights::REPLICATION_CLIENT, "SUPER, REPLICATION CLIENT")?;
        }
        if show.kind == ShowKind::MasterStatus {
            let head = self.catch_up(0).await?;
            let row = vec![
                text(head.file.name()),
                head.file.size.into(),
                text(""),
                text(""),
                text(gtids_before(head.uuid(), head.file.next_gtid)),
            ];
            return Ok(table(
                &["File", "Position", "Binlog_Do_DB", "Binlog_Ignore_DB", "Executed_Gtid_Set"],
                &[1],
                vec![row],
            ));
        }
        let (_, files) = self.current_files().await?;
        let encrypted = if cx.services.variables.is_encrypted() { "Yes" } else { "No" };
        let rows = files.iter().map(|file| vec![text(file.name()), file.size.into(), text(encrypted)]);
        Ok(table(&["Log_name", "File_size", "Encrypted"], &[1], rows.collect()))
    }

    fn replicas(&self) -> ResultTable {
        let (consumers, source_id) = (self.consumers.lock().clone(), setting(&self.services, "server_id"));
        let rows = consumers.into_values().filter_map(|consumer| {
            let replica = consumer.replica?;
            Some(vec![
                consumer.server_id.into(),
                text(replica.host),
                replica.port.into(),
                source_id.into(),
                text(consumer.uuid),
            ])
        });
        table(&["Server_Id", "Host", "Port", "Source_Id", "Replica_UUID"], &[0, 2, 3], rows.collect())
    }

    async fn events(
        &self,
        name: Option<&str>,
        position: u64,
        numbers: std::ops::Range<u64>,
    ) -> Result<Vec<Row>, SqlError> {
        if !self.is_enabled() {
            return Ok(Vec::new());
        }
        let (head, files) = self.current_files().await?;
        let file = files.into_iter().find(|file| name.is_none_or(|name| file.name() == name));
        let file = file.ok_or_else(|| SHOW_FAILED.with(&[&"Could not find target log"]))?;
        let (mut reader, mut rows, mut bytes) =
            (Reader::new(self.store.clone(), head.log, file), Vec::new(), 0);
        reader.seek(position.max(FIRST_POSITION));
        for number in 0..numbers.end {
            tokio::task::consume_budget().await;
            let start = reader.position();
            let Some((header, event)) =
                reader.next().await.map_err(|error| SHOW_FAILED.with(&[&error.message]))?
            else {
                break;
            };
            if number >= numbers.start {
                let (kind, info) = describe(header, &event).unwrap_or(("Unknown", String::new()));
                bytes += info.len() + 8 * size_of::<Datum>();
                rows.push(vec![
                    text(file.name()),
                    start.into(),
                    text(kind),
                    u64::from(header.server_id).into(),
                    reader.position().into(),
                    text(info),
                ]);
            }
            if bytes > EVENTS_RESULT_BYTES_MAX {
                return Err(SHOW_FAILED.with(&[&"the result exceeds 64 MiB; add FROM or LIMIT"]));
            }
        }
        Ok(rows)
    }
}

fn table(names: &[&str], numeric: &[usize], rows: Vec<Row>) -> ResultTable {
    let column_type = |at| if numeric.contains(&at) { FieldType::uint() } else { text_type() };
    ResultTable::new(
        &names.iter().enumerate().map(|(at, name)| (*name, column_type(at))).collect::<Vec<_>>(),
        rows,
    )
}
