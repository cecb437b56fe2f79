//! The sessions of TTL jobs.

use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use tidewater_catalog::TableInfo;
use tidewater_chunk::Chunk;
use tidewater_schema::{TtlHost, TypedValues};
use tidewater_types::SqlError;

use crate::database::Database;
use crate::metadata_locks::RequiredTable;
use crate::prepared::Parameter;
use crate::result::StatementResult;
use crate::session::{Session, SessionOptions};

pub(crate) struct Host {
    database: Arc<Database>,
    /// The reader and the writer of the current job.
    sessions: Option<Box<[Session; 2]>>,
}

impl Host {
    pub(crate) fn new(database: &Arc<Database>) -> Self {
        Self { database: Arc::clone(database), sessions: None }
    }
}

#[async_trait]
impl TtlHost for Host {
    async fn scan(
        &mut self,
        sql: &str,
    ) -> Result<BoxStream<'static, Result<Vec<TypedValues>, SqlError>>, SqlError> {
        let sessions = Box::new([
            self.database.listed_internal_session()?,
            self.database.session(SessionOptions::default())?,
        ]);
        let [reader, writer] = &mut **self.sessions.insert(sessions);
        reader.env.vars.set_known("tidb_distsql_scan_concurrency", "1");
        reader.env.vars.set_known("max_execution_time", "0");
        writer.set_recorded(false);
        writer.env.vars.set_known("foreign_key_checks", "ON");
        writer.env.vars.set_known("autocommit", "ON");
        let StatementResult::Rows(rows) = reader.execute(sql).await? else {
            return Ok(stream::empty().boxed());
        };
        let types: Vec<_> = rows.fields().iter().map(|field| field.field_type.clone()).collect();
        let typed_rows = move |chunk: Chunk| -> Vec<TypedValues> {
            (0..chunk.num_rows())
                .map(|row| chunk.row(row, &types).into_iter().zip(types.clone()).collect())
                .collect()
        };
        Ok(rows.into_stream().map_ok(typed_rows).boxed())
    }

    async fn delete(&mut self, sql: &str, parameters: TypedValues) -> Result<u64, SqlError> {
        let [_, writer] = self.sessions.as_deref_mut().expect("a job scans before it deletes");
        let id = writer.prepare(sql).await?.id;
        let values =
            parameters.into_iter().map(|(value, field_type)| Parameter { value, field_type }).collect();
        let result = writer.execute_prepared(id, values).await;
        writer.close_prepared(id);
        match result? {
            StatementResult::Ok(ok) => Ok(ok.affected_rows),
            _ => Ok(0),
        }
    }

    async fn delete_if_unchanged(
        &mut self,
        database: &str,
        table: &TableInfo,
        sql: &str,
        parameters: TypedValues,
    ) -> Result<u64, SqlError> {
        let [_, writer] = self.sessions.as_deref_mut().expect("a job scans before it deletes");
        writer.transaction.metadata.required = Some(Box::new(RequiredTable {
            database: database.to_owned(),
            name: table.name.as_str().to_owned(),
            id: table.id,
            update_ts: table.update_ts,
        }));
        self.delete(sql, parameters).await
    }
}
