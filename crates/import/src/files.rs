//! The input files and the temporary files of an import.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use tidewater_accounts::Rights;
use tidewater_delimited::statement_file;
use tidewater_disk::internal::encryption::FileCursor;
use tidewater_statement::error::from_exec;
use tidewater_statement::{Interrupt, StatementContext};
use tidewater_tabular::{Expected, Options, Reader};
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::failure;

/// A file on the server, or one that the client has sent.
#[derive(Clone)]
pub(crate) struct Input {
    pub(crate) path: PathBuf,
    pub(crate) upload: Option<FileCursor>,
}

impl Input {
    /// Returns the files that match a path, in which the file name can have one `*`.
    pub(crate) fn matching(cx: &StatementContext, pattern: &str) -> Result<Vec<Self>, SqlError> {
        cx.privileges.check_global(Rights::FILE, "FILE")?;
        if pattern.contains("://") {
            return Err(tidewater_statement::error::unsupported("IMPORT INTO from a URL"));
        }
        let allowed = cx.services.global_variable("secure_file_priv").unwrap_or_default();
        let path = Path::new(".").join(statement_file(&allowed, pattern)?);
        let parts = path.file_name().and_then(|name| name.to_str()?.split_once('*'));
        let Some(((prefix, suffix), directory)) = parts.zip(path.parent()) else {
            return Ok(vec![Self { path, upload: None }]);
        };
        let mut inputs = Vec::new();
        for entry in directory.read_dir().map_err(|error| not_found(directory, error))? {
            let entry = entry.map_err(|error| not_found(directory, error))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if !name.starts_with('.') && name.strip_prefix(prefix).is_some_and(|rest| rest.ends_with(suffix))
            {
                inputs.push(Self {
                    path: statement_file(&allowed, &entry.path().to_string_lossy())?,
                    upload: None,
                });
            }
        }
        inputs.sort_by(|one, other| one.path.cmp(&other.path));
        if inputs.is_empty() { Err(not_found(&path, "no file matches")) } else { Ok(inputs) }
    }

    pub(crate) fn open(
        &self,
        options: &Options,
        expected: Expected<'_>,
        interrupt: &Interrupt,
    ) -> Result<Reader, SqlError> {
        let file = match &self.upload {
            Some(file) => Ok(file.at(0)),
            // Opening a pipe could block forever.
            None if self.path.exists() && !self.path.is_file() => Err(io::Error::other("not a regular file")),
            None => File::open(&self.path).map(FileCursor::plain),
        };
        let file = file.map_err(|error| not_found(&self.path, error))?;
        let reader = Reader::open_cancellable(file, options, expected, &|| interrupt.check().is_err());
        interrupt.check().map_err(from_exec)?;
        reader.map_err(|error| self.invalid(&error))
    }

    /// Returns 0 for a file that cannot be opened.
    pub(crate) fn size(&self) -> u64 {
        self.upload
            .as_ref()
            .map_or_else(|| self.path.metadata().map(|found| found.len()), FileCursor::size)
            .unwrap_or(0)
    }

    pub(crate) fn name(&self) -> impl std::fmt::Display {
        self.path.file_name().unwrap_or_default().display()
    }

    pub(crate) fn invalid(&self, error: &tidewater_tabular::Error) -> SqlError {
        failure(format!("{}: {error}", self.name()))
    }

    pub(crate) fn warning(&self, text: &str) -> Warning {
        Warning::new(ErrorCode::UnknownError, format!("{}: {text}", self.name()))
    }

    pub(crate) fn at_line(&self, line: u64, error: SqlError) -> SqlError {
        SqlError { message: format!("{}: line {line}: {}", self.name(), error.message), ..error }
    }
}

fn not_found(path: &Path, reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(ErrorCode::FileNotFound, format!("Can't find file '{}' ({reason})", path.display()))
}

/// A temporary file that is subject to the quota for spilling.
pub(crate) struct Scratch {
    pub(crate) file: FileCursor,
    pub(crate) length: u64,
    pub(crate) quota: u64,
}

impl Scratch {
    pub(crate) fn new(cx: &StatementContext) -> Result<Self, SqlError> {
        let (directory, quota) =
            cx.services.variables.spilling().unwrap_or((std::env::temp_dir().into(), u64::MAX));
        let file = std::fs::create_dir_all(&directory).and_then(|()| tempfile::tempfile_in(&directory));
        Ok(Self { file: file.and_then(FileCursor::temporary).map_err(scratch_error)?, length: 0, quota })
    }

    pub(crate) fn append(&mut self, data: &[u8]) -> Result<(), SqlError> {
        self.length += data.len() as u64;
        if self.length > self.quota {
            return Err(scratch_error(io::ErrorKind::QuotaExceeded.into()));
        }
        self.file.write_all(data).map_err(scratch_error)
    }
}

pub(crate) fn scratch_error(error: io::Error) -> SqlError {
    failure(format!("Cannot use a temporary file for the import: {error}"))
}
