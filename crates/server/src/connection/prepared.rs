//! Prepared statements of the binary protocol, and their cursors.

use std::borrow::Cow;
use std::pin::pin;

use tidewater_session::internal::settle_cursor;
use tidewater_session::{Parameter, RecordSet, StatementResult, StatusFlags};
use tidewater_types::{Charset, Collation, Datum, ErrorCode, ErrorDefinition, SqlError};

use super::{Connection, attended, text_of};
use crate::error::ConnectionError;
use crate::packets;
use crate::parameters::Bindings;
use crate::rows::RowFormat;

const NO_OPEN_CURSOR: ErrorDefinition =
    ErrorDefinition::new(1421, b"HY000", "The statement (%s) has no open cursor.");

/// The rows of a cursor that are held at a time.
const FETCH_ROWS_MAX: usize = 64;

/// What the server keeps for a prepared statement.
#[derive(Default)]
pub(super) struct Statement {
    parameter_count: usize,
    pub(super) bindings: Bindings,
    cursor: Option<RecordSet>,
}

impl Connection {
    pub(super) async fn prepare(&mut self, text: &[u8]) -> Result<(), ConnectionError> {
        let text = self.session.statement_text(text);
        let prepared = match text_of(&text) {
            Ok(text) => self.session.prepare(text).await,
            Err(error) => Err(error),
        };
        let info = match prepared {
            Ok(info) => info,
            Err(error) => return self.send_error(&error),
        };
        packets::prepared(&mut self.payload, &info);
        self.stream.queue(&self.payload)?;
        let status = self.session.status_flags();
        for fields in [&info.params[..], &info.columns[..]] {
            self.send_definitions(fields)?;
            if !fields.is_empty() && !packets::deprecates_eof(self.capabilities) {
                packets::eof(&mut self.payload, 0, status);
                self.stream.queue(&self.payload)?;
            }
        }
        self.statements
            .insert(info.id, Statement { parameter_count: info.params.len(), ..Statement::default() });
        Ok(())
    }

    pub(super) async fn execute_prepared(
        &mut self,
        id: u32,
        cursor: bool,
        parameters: &[u8],
    ) -> Result<(), ConnectionError> {
        let Some(statement) = self.statements.get_mut(&id) else {
            return self.send_error(&unknown_statement(id, "mysqld_stmt_execute"));
        };
        // Executing again closes the cursor of the last time.
        if let Some(mut rows) = statement.cursor.take() {
            rows.close().await;
        }
        let result = match statement.bindings.bind(parameters, statement.parameter_count) {
            Ok(mut values) => {
                values.iter_mut().for_each(|value| read_as(value, self.session.client_charset()));
                attended(&mut self.stream, &self.process, pin!(self.session.execute_prepared(id, values)))
                    .await
            }
            Err(error) => Err(error),
        };
        match result {
            Ok(StatementResult::Rows(rows)) if cursor && !rows.is_followed() => {
                let fields = rows.fields().clone();
                let settling = settle_cursor(&mut self.session, id, rows);
                let settled = attended(&mut self.stream, &self.process, pin!(settling)).await;
                match settled {
                    Ok(rows) => self.open_cursor(id, rows),
                    Err(error) => {
                        // As in MySQL, the columns come first. Only then does Connector/J report its own timeout.
                        self.send_columns(&fields)?;
                        self.send_error(&error)
                    }
                }
            }
            Ok(result) => self.send_result(result, RowFormat::Binary, false).await.map(drop),
            Err(error) => self.send_error(&error),
        }
    }

    /// Sends the columns and keeps the rows for `COM_STMT_FETCH`.
    fn open_cursor(&mut self, id: u32, mut rows: RecordSet) -> Result<(), ConnectionError> {
        self.session.process().release_query_locks();
        self.send_columns(rows.fields())?;
        self.send_end_of_rows(rows.warnings(), rows.status() | StatusFlags::CURSOR_EXISTS)?;
        if let Some(statement) = self.statements.get_mut(&id) {
            rows.suspend();
            statement.cursor = Some(rows);
        }
        Ok(())
    }

    pub(super) async fn fetch(&mut self, id: u32, wanted: u32) -> Result<(), ConnectionError> {
        let Some(statement) = self.statements.get_mut(&id) else {
            return self.send_error(&unknown_statement(id, "mysqld_stmt_fetch"));
        };
        let Some(mut cursor) = statement.cursor.take() else {
            return self.send_error(&NO_OPEN_CURSOR.with(&[&id]));
        };
        cursor.resume();
        let (fields, mut wanted) = (cursor.fields().clone(), wanted as usize);
        let last = loop {
            // A client may ask for all rows at once, so they are sent as they come.
            let fetching = cursor.fetch(wanted.min(FETCH_ROWS_MAX));
            let fetched = attended(&mut self.stream, &self.process, pin!(fetching)).await;
            let (chunks, is_end) = match fetched {
                Ok(fetched) => fetched,
                Err(error) => {
                    cursor.close().await;
                    return self.send_error(&error);
                }
            };
            for chunk in chunks {
                if !self.send_chunk(&mut cursor, RowFormat::Binary, &fields, chunk, None).await? {
                    return Ok(());
                }
            }
            wanted = wanted.saturating_sub(FETCH_ROWS_MAX);
            if is_end || wanted == 0 {
                break is_end;
            }
        };
        let end = if last { StatusFlags::LAST_ROW_SENT } else { StatusFlags::CURSOR_EXISTS };
        self.send_end_of_rows(cursor.warnings(), cursor.status() | end)?;
        if !last && let Some(statement) = self.statements.get_mut(&id) {
            cursor.suspend();
            statement.cursor = Some(cursor);
        }
        Ok(())
    }

    pub(super) async fn reset_statement(&mut self, id: u32) -> Result<(), ConnectionError> {
        let Some(statement) = self.statements.get_mut(&id) else {
            return self.send_error(&unknown_statement(id, "mysqld_stmt_reset"));
        };
        self.long_data.remove(&id);
        if let Some(mut rows) = statement.cursor.take() {
            rows.close().await;
        }
        let status = self.session.status_flags();
        self.finish(Ok(tidewater_session::OkResult { status, ..Default::default() }))
    }

    pub(super) async fn close_statement(&mut self, id: u32) {
        if let Some(statement) = self.statements.remove(&id) {
            self.long_data.remove(&id);
            if let Some(mut rows) = statement.cursor {
                rows.close().await;
            }
            self.session.close_prepared(id);
        }
    }

    pub(super) async fn close_statements(&mut self) {
        while let Some((&id, _)) = self.statements.first_key_value() {
            self.close_statement(id).await;
        }
    }
}

/// A text parameter comes in `character_set_client`.
fn read_as(parameter: &mut Parameter, charset: Charset) {
    if charset.is_utf8() || !parameter.field_type.is_text() {
        return;
    }
    let Datum::Bytes(bytes) = &mut parameter.value else { return };
    let collation = match charset.decode(bytes) {
        Ok(text) => {
            if let Cow::Owned(text) = text {
                *bytes = text;
            }
            // In a binary column the client's bytes are wanted back.
            charset.default_collation()
        }
        // Drivers send binary values as strings, too.
        Err(_) => Collation::Binary,
    };
    parameter.field_type = parameter.field_type.clone().with_collation(collation);
}

fn unknown_statement(id: u32, command: &str) -> SqlError {
    SqlError::new(
        ErrorCode::UnknownStmtHandler,
        format!("Unknown prepared statement handler ({id}) given to {command}"),
    )
}
