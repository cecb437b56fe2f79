//! The rows that an import leaves out, up to the user's limit.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use tidewater_accounts::Rights;
use tidewater_delimited::statement_file;
use tidewater_disk::internal::sync_output_name;
use tidewater_session::extensions::ImportHost;
use tidewater_statement::{ResultTable, Row, StatementContext, text};
use tidewater_tabular::{Batch, Format, OutputType, Writer};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, Warning};

use crate::files::Input;
use crate::{blocking, failure};

/// The session keeps the rows in memory.
const BYTES_MAX: usize = 64 << 20;
const COLUMNS: [(&str, OutputType); 4] = [
    ("File", OutputType::Text),
    ("Line", OutputType::UInt),
    ("Error", OutputType::Text),
    ("Record", OutputType::Text),
];

pub(crate) struct Reject {
    pub(crate) line: u64,
    pub(crate) error: SqlError,
    pub(crate) record: String,
}

impl Reject {
    /// The record is the text of the file or, for Parquet, a JSON array of the fields.
    pub(crate) fn of_row(batch: &Batch, index: usize, line: u64, error: SqlError) -> Self {
        let record =
            batch.raw(index).map(|raw| String::from_utf8_lossy(raw).into_owned()).unwrap_or_else(|| {
                let fields = batch.rows().nth(index).into_iter().flat_map(|(_, fields)| fields);
                serde_json::Value::from_iter(fields.map(|field| field.map(String::from_utf8_lossy)))
                    .to_string()
            });
        Self { line, error, record }
    }
}

pub(crate) struct Rejects {
    /// Absent if no row may be rejected.
    limit: Option<usize>,
    rows: Vec<Row>,
    bytes: usize,
    first: Option<String>,
}

impl Rejects {
    pub(crate) fn new(limit: Option<usize>) -> Self {
        Self { limit, rows: Vec::new(), bytes: 0, first: None }
    }

    /// Checks that the account may write this new file on the server.
    pub(crate) fn place(cx: &StatementContext, path: &str) -> Result<PathBuf, SqlError> {
        cx.privileges.check_global(Rights::FILE, "FILE")?;
        let place =
            statement_file(&cx.services.global_variable("secure_file_priv").unwrap_or_default(), path)?;
        if place.symlink_metadata().is_ok() {
            return Err(unwritable(&place, io::Error::from(io::ErrorKind::AlreadyExists)));
        }
        match Path::new(".").join(&place).parent().is_some_and(Path::is_dir) {
            true => Ok(place),
            false => Err(unwritable(&place, "its directory does not exist")),
        }
    }

    /// Keeps a row, and fails if that exceeds a limit.
    pub(crate) fn add(&mut self, input: &Input, reject: Reject) -> Result<(), SqlError> {
        let (Reject { line, error, record }, file) = (reject, input.name().to_string());
        self.bytes += file.len() + error.message.len() + record.len();
        self.rows.push(vec![text(file), Datum::UInt(line), text(error.message.as_str()), text(record)]);
        let mut error = input.at_line(line, error);
        self.first.get_or_insert_with(|| error.message.clone());
        let limit = self.limit.unwrap_or(0);
        if self.rows.len() > limit {
            error.message =
                format!("The rejected rows exceed max_rejected_rows = {limit} at {}", error.message);
        } else if self.bytes > BYTES_MAX {
            error.message = format!("The rejected rows exceed {} MiB at {}", BYTES_MAX >> 20, error.message);
        } else {
            return Ok(());
        }
        Err(error)
    }

    /// Returns the part of the statement's message that counts the rows.
    pub(crate) fn summary(&self) -> String {
        self.limit.map(|_| format!("  Rejected: {}", self.rows.len())).unwrap_or_default()
    }

    /// Gives the rows to the session, and writes them to the file if there are any. This precedes the commit, so that
    /// no import succeeds without its file.
    pub(crate) async fn report(
        self,
        cx: &StatementContext,
        host: &mut dyn ImportHost,
        file: Option<PathBuf>,
    ) -> Result<(), SqlError> {
        if self.limit.is_none() {
            return Ok(());
        }
        let mut rows = self.rows;
        if let Some(first) = self.first {
            let message =
                format!("Rejected rows: {} (see SHOW IMPORT ERRORS). The first is {first}", rows.len());
            cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
            if let Some(path) = file {
                rows = blocking(move || write(&path, &rows).map(|()| rows)).await?;
            }
        }
        let columns = COLUMNS.map(|(name, kind)| {
            (name, if kind == OutputType::UInt { FieldType::uint() } else { FieldType::string() })
        });
        host.keep_errors(ResultTable::new(&columns, rows));
        Ok(())
    }
}

fn write(path: &Path, rows: &[Row]) -> Result<(), SqlError> {
    let file = File::create_new(path).map_err(|error| unwritable(path, error))?;
    let fill = || -> Result<(), tidewater_tabular::Error> {
        let columns = COLUMNS.map(|(name, kind)| (name.to_owned(), kind)).to_vec();
        let mut writer = Writer::new(Box::new(file.try_clone()?), Format::Csv, columns)?;
        for row in rows {
            writer.write(&Vec::from_iter(row.iter().map(|value| Some(value.to_text().into_owned()))))?;
        }
        writer.finish()?;
        file.sync_all()?;
        Ok(sync_output_name(path)?)
    };
    fill().map_err(|error| {
        _ = std::fs::remove_file(path);
        unwritable(path, error)
    })
}

fn unwritable(path: &Path, reason: impl std::fmt::Display) -> SqlError {
    failure(format!("Cannot write the rejected rows to '{}': {reason}", path.display()))
}
