//! What a statement gives back: an OK, a stream of rows, or the wish for a file of the client.

use std::collections::VecDeque;
use std::sync::Arc;

use bitflags::bitflags;
use futures::stream::BoxStream;
use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, MemoryReservation};
use tidewater_statement::ResultTable;
use tidewater_types::{FieldType, SqlError};
use tokio::time::Instant;

use crate::error::from_exec;
use crate::infile::LocalInfile;
use crate::producer::Producer;
use crate::query_end::QueryEnd;
use crate::statement::{RunningStatement, metered};

/// What one statement answered.
#[derive(Debug)]
pub enum StatementResult {
    /// The statement changed something, or nothing; there are no rows.
    Ok(OkResult),
    /// The statement answers with rows, which are streamed.
    Rows(RecordSet),
    /// `LOAD DATA LOCAL`: the client must send this file; see [`LocalInfile`].
    LocalInfile(LocalInfile),
}

/// The content of an OK packet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OkResult {
    /// Rows changed (or found, when the client asked so).
    pub affected_rows: u64,
    /// The first AUTO_INCREMENT value the statement generated, or the argument of `LAST_INSERT_ID(n)`.
    pub last_insert_id: u64,
    /// Human readable details, such as `Records: 3  Duplicates: 0  Warnings: 0`.
    pub info: String,
    /// How many warnings `SHOW WARNINGS` would list.
    pub warnings: u16,
    /// Server status after the statement.
    pub status: StatusFlags,
}

bitflags! {
    /// The status flags of OK and EOF packets, with the numbers of the protocol.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    pub struct StatusFlags: u16 {
        /// A transaction is open.
        const IN_TRANS = 0x0001;
        /// Autocommit is on.
        const AUTOCOMMIT = 0x0002;
        /// Further results follow; set by the server, which knows the batch.
        const MORE_RESULTS_EXISTS = 0x0008;
        /// The statement used no good index.
        const NO_GOOD_INDEX_USED = 0x0010;
        /// The statement used no index.
        const NO_INDEX_USED = 0x0020;
        /// A cursor is open on the result.
        const CURSOR_EXISTS = 0x0040;
        /// The last row of the cursor was sent.
        const LAST_ROW_SENT = 0x0080;
        /// The default database was dropped.
        const DB_DROPPED = 0x0100;
        /// `NO_BACKSLASH_ESCAPES` is in the SQL mode.
        const NO_BACKSLASH_ESCAPES = 0x0200;
        /// Metadata changed on re-preparation.
        const METADATA_CHANGED = 0x0400;
        /// The statement took longer than `long_query_time`.
        const QUERY_WAS_SLOW = 0x0800;
        /// The rows are the OUT parameters of a prepared CALL.
        const PS_OUT_PARAMS = 0x1000;
        /// The open transaction is read only.
        const IN_TRANS_READONLY = 0x2000;
        /// Session state information follows.
        const SESSION_STATE_CHANGED = 0x4000;
    }
}

/// One column of a result, as column definition packets describe it.
#[derive(Debug, Clone, PartialEq)]
pub struct ResultField {
    /// Database of the table; empty for expressions.
    pub db: String,
    /// Table alias.
    pub table: String,
    /// Table name.
    pub org_table: String,
    /// Column alias: the name that clients show.
    pub name: String,
    /// Column name in its table.
    pub org_name: String,
    /// SQL type with length, decimals, flags and collation.
    pub field_type: FieldType,
}

impl ResultField {
    /// A column that belongs to no table.
    pub fn computed(name: impl Into<String>, field_type: FieldType) -> Self {
        Self {
            db: String::new(),
            table: String::new(),
            org_table: String::new(),
            name: name.into(),
            org_name: String::new(),
            field_type,
        }
    }
}

/// A stream of rows in chunks. It owns what it needs: the session may be asked other things between two chunks,
/// which is what cursors do.
pub struct RecordSet {
    fields: Arc<[ResultField]>,
    source: Source,
    end: Option<QueryEnd>,
    /// The statement that ends with the last of these rows.
    running: Option<Box<RunningStatement>>,
    /// What is left of a chunk that [`RecordSet::fetch`] cut.
    rest: Option<Chunk>,
    /// Where `max_execution_time` ends.
    deadline: Option<Instant>,
    /// Which rows the client gets of those that are counted.
    window: Option<Window>,
    /// In place of the flags that `end` knows.
    status: Option<StatusFlags>,
    /// The flags that describe the statement, not the session.
    statement_status: StatusFlags,
    /// The number of rows, if they were read into a buffer.
    buffered_rows: u64,
    /// The further results of a CALL.
    following: Vec<Result<StatementResult, SqlError>>,
}

impl std::fmt::Debug for RecordSet {
    /// The columns; rows are not read for it.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecordSet").field("fields", &self.fields).finish_non_exhaustive()
    }
}

/// The LIMIT of a statement with SQL_CALC_FOUND_ROWS: all rows are read, for FOUND_ROWS(), and some are shown.
struct Window {
    skip: u64,
    take: u64,
}

impl Window {
    /// The part of a chunk that lies in the window, which moves behind it.
    fn cut(&mut self, chunk: &Chunk) -> Chunk {
        let rows = chunk.num_rows() as u64;
        let skipped = self.skip.min(rows);
        let taken = self.take.min(rows - skipped);
        self.skip -= skipped;
        self.take -= taken;
        chunk.slice(skipped as usize, taken as usize)
    }
}

/// Where the chunks come from.
pub(crate) enum Source {
    /// All chunks are there.
    Chunks(VecDeque<Chunk>),
    /// All chunks are there, and are many: the session is charged for them.
    Held { chunks: VecDeque<Chunk>, _memory: Option<MemoryReservation> },
    /// Operators run on the caller's task.
    Inline(BoxedOperator),
    /// Operators run on the compute runtime.
    Task(Producer),
    /// Nothing more.
    Done,
}

impl RecordSet {
    pub(crate) fn new(fields: Arc<[ResultField]>, source: Source, end: Option<QueryEnd>) -> Self {
        Self {
            fields,
            source,
            end,
            running: None,
            rest: None,
            deadline: None,
            window: None,
            status: None,
            statement_status: StatusFlags::empty(),
            buffered_rows: 0,
            following: Vec::new(),
        }
    }

    pub(crate) fn into_stream(self) -> BoxStream<'static, Result<Chunk, SqlError>> {
        Box::pin(futures::stream::try_unfold(self, |mut rows| async move {
            Ok(rows.next().await?.map(|chunk| (chunk, rows)))
        }))
    }

    pub(crate) fn from_table(table: ResultTable) -> Self {
        let chunks = table.chunks();
        let fields =
            table.columns.into_iter().map(|(name, field_type)| ResultField::computed(name, field_type));
        Self::from_chunks(fields.collect(), chunks, None)
    }

    /// No rows, and no columns.
    pub fn empty() -> Self {
        Self::from_chunks(Vec::new(), Vec::new(), None)
    }

    pub(crate) fn from_chunks(fields: Vec<ResultField>, chunks: Vec<Chunk>, end: Option<QueryEnd>) -> Self {
        Self::new(fields.into(), Source::Chunks(chunks.into()), end)
    }

    /// Ends the statement with error 3024 when it still has rows to give then.
    pub(crate) fn set_deadline(&mut self, deadline: Instant) {
        self.deadline = Some(deadline);
    }

    /// Counts all rows, and gives only `take` after the first `skip`.
    pub(crate) fn show(&mut self, skip: u64, take: u64) {
        self.window = Some(Window { skip, take });
    }

    /// FOUND_ROWS() includes the rows before the offset of a LIMIT.
    pub(crate) fn count_skipped(&mut self, offset: u64) {
        if let Some(end) = &mut self.end {
            end.offset = offset;
        }
    }

    pub(crate) fn ending(self, end: QueryEnd) -> Self {
        Self { end: Some(end), ..self }
    }

    /// Makes these rows the result of a statement.
    pub(crate) fn complete_with(&mut self, mut running: Box<RunningStatement>) {
        self.statement_status = running.execution.status;
        match self.following.last() {
            // A CALL has already run to its end.
            Some(outcome) => {
                let rows = |result: &_| {
                    if let Ok(StatementResult::Rows(rows)) = result { rows.buffered_rows } else { 0 }
                };
                running.execution.cost.rows_sent =
                    self.buffered_rows + self.following.iter().map(rows).sum::<u64>();
                running.finish(outcome.as_ref().err());
            }
            None => {
                running.succeed_by_default();
                self.running = Some(running);
            }
        }
    }

    pub(crate) fn with_buffered_rows(self, buffered_rows: u64) -> Self {
        Self { buffered_rows, ..self }
    }

    pub(crate) fn with_status(self, status: StatusFlags) -> Self {
        Self { status: Some(self.status.unwrap_or_default() | status), ..self }
    }

    /// As the first result set of a CALL.
    pub(crate) fn followed_by(
        mut self,
        others: impl Iterator<Item = Self>,
        outcome: Result<OkResult, SqlError>,
        status: StatusFlags,
    ) -> Self {
        self.following = others
            .map(|rows| Ok(StatementResult::Rows(rows.with_status(status))))
            .chain([outcome.map(StatementResult::Ok)])
            .collect();
        self.with_status(status)
    }

    /// What a CALL answers after these rows: further result sets, and last its OK or its error. If that error is not
    /// taken, [`next`](Self::next) gives it in place of the end.
    pub fn take_following(&mut self) -> Vec<Result<StatementResult, SqlError>> {
        std::mem::take(&mut self.following)
    }

    /// The columns.
    pub fn fields(&self) -> &Arc<[ResultField]> {
        &self.fields
    }

    /// Whether it is the first result of a CALL, and the others have not been taken.
    pub fn is_followed(&self) -> bool {
        !self.following.is_empty()
    }

    /// The next chunk with at least one row, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Chunk>, SqlError> {
        if let Some(rest) = self.rest.take() {
            return Ok(Some(rest));
        }
        loop {
            let next = self.next_counted().await?;
            match (next, &mut self.window) {
                (Some(chunk), Some(window)) => {
                    let shown = window.cut(&chunk);
                    if shown.num_rows() > 0 {
                        return Ok(Some(self.count_sent(shown)));
                    }
                }
                (None, _) => return self.following.pop_if(|last| last.is_err()).transpose().map(|_| None),
                (Some(chunk), None) => return Ok(Some(self.count_sent(chunk))),
            }
        }
    }

    /// Whether rows are still to be computed.
    #[doc(hidden)]
    pub fn is_streaming(&self) -> bool {
        matches!(self.source, Source::Inline(_) | Source::Task(_))
    }

    fn count_sent(&mut self, chunk: Chunk) -> Chunk {
        if let Some(running) = &mut self.running {
            running.execution.cost.rows_sent += chunk.num_rows() as u64;
        }
        chunk
    }

    async fn next_counted(&mut self) -> Result<Option<Chunk>, SqlError> {
        let may_wait = self.is_streaming();
        let next = match self.end.as_ref().filter(|_| may_wait).map(|end| Arc::clone(end.process())) {
            None => self.pull().await,
            Some(process) => {
                // Between two chunks of a cursor other statements run: the limit is not one for them.
                let _limit = self.deadline.map(|deadline| process.time_limit(deadline));
                let pulled = process
                    .interrupt
                    .interruptible(self.pull())
                    .await
                    .unwrap_or_else(|error| Err(from_exec(error)));
                let pulled =
                    pulled.and_then(|chunk| process.group.check_limit(&process.meter).map(|()| chunk));
                pulled.map_err(|error| process.why_interrupted(error))
            }
        };
        match &next {
            Ok(Some(chunk)) => {
                if let Some(end) = &mut self.end {
                    end.count_rows(chunk.num_rows() as u64);
                }
            }
            Ok(None) => self.finish(None),
            Err(error) => self.finish(Some(error)),
        }
        next
    }

    async fn pull(&mut self) -> Result<Option<Chunk>, SqlError> {
        loop {
            let chunk = match &mut self.source {
                Source::Done => None,
                Source::Chunks(chunks) | Source::Held { chunks, .. } => chunks.pop_front(),
                Source::Inline(operator) => {
                    let meter = self.running.as_ref().and_then(|running| running.meter());
                    metered(meter, operator.next()).await.map_err(from_exec)?
                }
                Source::Task(producer) => producer.next().await?,
            };
            match chunk {
                Some(chunk) if chunk.num_rows() == 0 => continue,
                chunk => return Ok(chunk),
            }
        }
    }

    /// At most `rows` further rows; the flag says that nothing is left behind them. For `COM_STMT_FETCH`.
    pub async fn fetch(&mut self, rows: usize) -> Result<(Vec<Chunk>, bool), SqlError> {
        let mut chunks = Vec::new();
        let mut wanted = rows;
        while let Some(chunk) = self.next().await? {
            if wanted == 0 {
                self.rest = Some(chunk);
                return Ok((chunks, false));
            }
            if chunk.num_rows() > wanted {
                self.rest = Some(chunk.slice(wanted, chunk.num_rows() - wanted));
                chunks.push(chunk.slice(0, wanted));
                return Ok((chunks, false));
            }
            wanted -= chunk.num_rows();
            chunks.push(chunk);
        }
        Ok((chunks, true))
    }

    /// Keeps the remaining rows as a cursor, while other statements may run.
    #[doc(hidden)]
    pub fn suspend(&mut self) {
        self.end.iter_mut().for_each(QueryEnd::suspend);
    }

    /// Continues a cursor. The pause does not count toward its time limit, and a KILL during it was not meant for it.
    #[doc(hidden)]
    pub fn resume(&mut self) {
        let pause = self.end.as_ref().map(QueryEnd::resume).unwrap_or_default();
        self.deadline = self.deadline.map(|deadline| deadline + pause);
    }

    /// Ends the statement early: operators are dropped, later calls of `next` answer `None`.
    pub async fn close(&mut self) {
        self.rest = None;
        if let Source::Inline(operator) = &mut self.source {
            operator.close().await;
        }
        self.finish(None);
    }

    /// Ends the statement with an error while nobody is asking for its rows, and frees its operators.
    #[doc(hidden)]
    pub fn fail(&mut self, error: &SqlError) {
        self.rest = None;
        self.finish(Some(error));
    }

    /// Warnings of the statement so far; complete after the last chunk.
    pub fn warnings(&self) -> u16 {
        self.end.as_ref().map_or(0, QueryEnd::warnings)
    }

    /// Server status for the packet that ends the rows.
    pub fn status(&self) -> StatusFlags {
        self.status.or(self.end.as_ref().map(QueryEnd::status)).unwrap_or(StatusFlags::AUTOCOMMIT)
            | self.statement_status
    }

    fn finish(&mut self, error: Option<&SqlError>) {
        self.source = Source::Done;
        if let Some(end) = &mut self.end {
            end.finish(error);
        }
        if let Some(running) = self.running.take() {
            self.statement_status = running.status();
            running.finish(error);
        }
    }
}
