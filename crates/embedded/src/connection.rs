//! A connection: statements with parameters, and results as Rust types.

use std::collections::HashMap;
use std::fs::File;
use std::io::Read;

use bytes::Bytes;
use tidewater_session::internal::abandon_load;
use tidewater_session::{LocalInfile, OkResult, Parameter, Session, StatementResult, on_growing_stack};

use crate::parameters::{Parameters, bind};
use crate::rows::Rows;
use crate::transaction::Transaction;
use crate::values::FromRow;
use crate::{Error, SqlError};

/// Prepared statements that a connection keeps. A program that builds the texts of its statements has no use of them.
const STATEMENTS_MAX: usize = 256;

/// How much of a file goes to the session at once.
const FILE_PIECE_BYTES: usize = 1 << 20;

/// One client of the database, with its own variables, default database and transaction.
///
/// Its results are Rust types; [`session`](Self::session) gives the layer below, which speaks in chunks.
#[derive(Debug)]
pub struct Connection {
    session: Session,
    /// Ids of prepared statements by text.
    statements: HashMap<Box<str>, u32>,
}

impl Connection {
    pub(crate) fn new(session: Session) -> Self {
        Self { session, statements: HashMap::new() }
    }

    /// Runs a statement to its end. Without parameters the text may have several statements: all run, up to the first
    /// that fails, and the result is that of the last.
    ///
    /// `LOAD DATA LOCAL INFILE` reads the file in this process.
    pub async fn execute(&mut self, sql: &str, parameters: impl Parameters) -> Result<OkResult, Error> {
        match self.run(sql, bind(&parameters)).await? {
            StatementResult::Ok(ok) => Ok(ok),
            StatementResult::LocalInfile(infile) => self.load_file(infile).await,
            StatementResult::Rows(mut records) => {
                while records.next().await?.is_some() {}
                Ok(OkResult { warnings: records.warnings(), status: records.status(), ..OkResult::default() })
            }
        }
    }

    /// Runs a query. A statement without rows gives none.
    pub async fn query(&mut self, sql: &str, parameters: impl Parameters) -> Result<Rows, Error> {
        match self.run(sql, bind(&parameters)).await? {
            StatementResult::Rows(records) => Ok(Rows::new(records)),
            StatementResult::Ok(_) => Ok(Rows::empty()),
            StatementResult::LocalInfile(infile) => self.load_file(infile).await.map(|_| Rows::empty()),
        }
    }

    /// The first row of a query; [`Error::NoRow`] if there is none.
    pub async fn query_one<T: FromRow>(
        &mut self,
        sql: &str,
        parameters: impl Parameters,
    ) -> Result<T, Error> {
        self.query(sql, parameters).await?.next().await?.ok_or(Error::NoRow)?.get()
    }

    /// Begins a transaction. It is rolled back if it is dropped without [`Transaction::commit`].
    pub async fn transaction(&mut self) -> Result<Transaction<'_>, Error> {
        self.execute("BEGIN", ()).await?;
        Ok(Transaction::new(self))
    }

    /// The layer below: results in chunks, prepared statements by id, the state of the connection.
    pub fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    async fn run(&mut self, sql: &str, parameters: Vec<Parameter>) -> Result<StatementResult, SqlError> {
        if parameters.is_empty() {
            return on_growing_stack(Box::pin(self.session.execute(sql))).await;
        }
        let id = match self.statements.get(sql) {
            Some(id) => *id,
            None => self.prepare(sql).await?,
        };
        on_growing_stack(Box::pin(self.session.execute_prepared(id, parameters))).await
    }

    async fn prepare(&mut self, sql: &str) -> Result<u32, SqlError> {
        if self.statements.len() >= STATEMENTS_MAX {
            for (_, id) in self.statements.drain() {
                self.session.close_prepared(id);
            }
        }
        let id = on_growing_stack(Box::pin(self.session.prepare(sql))).await?.id;
        self.statements.insert(sql.into(), id);
        Ok(id)
    }

    async fn load_file(&mut self, infile: LocalInfile) -> Result<OkResult, Error> {
        self.feed_file(infile).await.inspect_err(|_| abandon_load(&mut self.session))
    }

    /// Feeds the file of a `LOAD DATA LOCAL`, read beside the runtime.
    async fn feed_file(&mut self, mut infile: LocalInfile) -> Result<OkResult, Error> {
        let path = infile.file_name().to_owned();
        let failed = |source| Error::File { path: path.clone().into(), source };
        let mut file = File::open(&path).map_err(failed)?;
        loop {
            let read = tokio::task::spawn_blocking(move || {
                let mut piece = Vec::with_capacity(FILE_PIECE_BYTES);
                let result = (&mut file).take(FILE_PIECE_BYTES as u64).read_to_end(&mut piece);
                (file, result.map(|_| piece))
            });
            let (reopened, piece) = read.await.map_err(|error| failed(std::io::Error::other(error)))?;
            let piece = piece.map_err(failed)?;
            if piece.is_empty() {
                return Ok(on_growing_stack(self.session.infile_finish(infile)).await?);
            }
            on_growing_stack(self.session.infile_data(&mut infile, Bytes::from(piece))).await?;
            file = reopened;
        }
    }
}
