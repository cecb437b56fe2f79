//! `SELECT .. INTO OUTFILE` and `INTO DUMPFILE`: rows into a new file on the server, in the form that LOAD DATA reads.

use std::fs::{File, OpenOptions};
use std::io::{BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use tidewater_chunk::Chunk;
use tidewater_disk::internal::sync_output_name;
use tidewater_expr::write_datum;
use tidewater_parser::ast::{FieldsFormat, LinesFormat, SelectInto};
use tidewater_statement::error::{sql_error, unsupported};
use tidewater_types::{Charset, Datum, ErrorCode, FieldType, SqlError, TypeCode};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::decoder::charset_of_file;
use crate::files::{cannot_create, statement_file};

/// The file that a query writes. It is removed again unless it is finished.
pub struct Outfile {
    file: NewFile,
    form: Form,
    written: u64,
}

impl Outfile {
    /// Creates the file, which must not exist, subject to `secure_file_priv`.
    pub fn create(into: &SelectInto, secure_file_priv: &str) -> Result<Self, SqlError> {
        let (path, form) = match into {
            SelectInto::Outfile { path, charset, fields, lines } => {
                (path, Form::Lines(LineForm::new(fields, lines, charset.as_deref())?))
            }
            SelectInto::Dumpfile(path) => (path, Form::Dump),
            SelectInto::Variables(_) | SelectInto::Targets(_) => {
                return Err(unsupported("a file of variables"));
            }
        };
        Ok(Self { file: NewFile::create(&statement_file(secure_file_priv, path)?)?, form, written: 0 })
    }

    /// Appends the rows of a chunk.
    pub fn write(&mut self, chunk: &Chunk, types: &[FieldType]) -> Result<(), SqlError> {
        let mut line = Vec::new();
        for row in 0..chunk.num_rows() {
            let values = chunk.row(row, types);
            match &self.form {
                Form::Lines(form) => form.write(&values, types, &mut line),
                Form::Dump if self.written > 0 => {
                    return Err(sql_error(ErrorCode::TooManyRows, "Result consisted of more than one row"));
                }
                Form::Dump => values
                    .iter()
                    .zip(types)
                    .filter(|(value, _)| !value.is_null())
                    .for_each(|(value, field_type)| line.extend(encoded(value, field_type, None).0)),
            }
            self.file.write(&line)?;
            line.clear();
            self.written += 1;
        }
        Ok(())
    }

    /// Syncs and keeps the file. Returns the number of rows.
    pub fn finish(self) -> Result<u64, SqlError> {
        // A sync can take seconds, so the worker hands its other tasks over. A runtime with one thread, as in the
        // simulator, cannot do that.
        match Handle::try_current()
            .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
        {
            true => tokio::task::block_in_place(|| self.file.finish())?,
            false => self.file.finish()?,
        }
        Ok(self.written)
    }
}

enum Form {
    Lines(LineForm),
    /// The values of one row and nothing else.
    Dump,
}

/// FIELDS and LINES.
struct LineForm {
    field_end: Vec<u8>,
    enclosed: Option<u8>,
    /// Only texts are enclosed.
    optionally: bool,
    escape: Option<u8>,
    line_start: Vec<u8>,
    line_end: Vec<u8>,
    /// Without one, each value keeps its own.
    charset: Option<Charset>,
}

impl LineForm {
    fn new(fields: &FieldsFormat, lines: &LinesFormat, charset: Option<&str>) -> Result<Self, SqlError> {
        let bytes =
            |text: &Option<String>, default: &str| text.as_deref().unwrap_or(default).as_bytes().to_vec();
        for one in [&fields.enclosed, &fields.escaped].into_iter().flatten() {
            if one.chars().count() > 1 {
                return Err(sql_error(
                    ErrorCode::WrongFieldTerminators,
                    "Field separator argument is not what is expected; check the manual",
                ));
            }
        }
        let mut form = Self {
            field_end: bytes(&fields.terminated, "\t"),
            enclosed: fields.enclosed.as_ref().and_then(|text| text.bytes().next()),
            optionally: fields.optionally,
            escape: bytes(&fields.escaped, "\\").first().copied(),
            line_start: bytes(&lines.starting, ""),
            line_end: bytes(&lines.terminated, "\n"),
            charset: charset.map(charset_of_file).transpose()?.filter(|charset| *charset != Charset::Binary),
        };
        if form.field_end.is_empty() && form.enclosed.is_none() {
            return Err(unsupported("fixed-size INTO OUTFILE"));
        }
        if form.line_end.is_empty() {
            form.line_end.clone_from(&form.field_end);
        }
        Ok(form)
    }

    fn write(&self, values: &[Datum], types: &[FieldType], line: &mut Vec<u8>) {
        line.extend_from_slice(&self.line_start);
        for (position, (value, field_type)) in values.iter().zip(types).enumerate() {
            if position > 0 {
                line.extend_from_slice(&self.field_end);
            }
            match (value, self.escape) {
                (Datum::Null, Some(escape)) => line.extend([escape, b'N']),
                (Datum::Null, None) => line.extend_from_slice(b"NULL"),
                _ => self.write_value(value, field_type, line),
            }
        }
        line.extend_from_slice(&self.line_end);
    }

    fn write_value(&self, value: &Datum, field_type: &FieldType, line: &mut Vec<u8>) {
        let (text, charset) = encoded(value, field_type, self.charset);
        let is_number = matches!(
            value,
            Datum::Int(_) | Datum::UInt(_) | Datum::Float(_) | Datum::Double(_) | Datum::Decimal(_)
        );
        let is_named =
            matches!(field_type.code, tidewater_types::TypeCode::Enum | tidewater_types::TypeCode::Set);
        let enclosed = self.enclosed.filter(|_| !self.optionally || !is_number || is_named);
        line.extend(enclosed);
        // What begins the end of a field matters only where no character encloses it.
        let ends_field = enclosed.or_else(|| self.field_end.first().copied());
        let mut rest = &text[..];
        while let Some(&byte) = rest.first() {
            // The second byte of such a character may look like a backslash, and LOAD DATA does not take it for one.
            let is_long = !byte.is_ascii() && !charset.is_utf8() && !charset.is_wide();
            let code;
            (code, rest) = rest.split_at(if is_long { charset.code_length(rest) } else { 1 });
            let means_something = byte == 0
                || Some(byte) == self.escape
                || Some(byte) == ends_field
                || Some(&byte) == self.line_end.first();
            match self.escape.filter(|_| means_something) {
                Some(escape) => line.extend([escape, if byte == 0 { b'0' } else { byte }]),
                None => line.push(byte),
            }
            line.extend_from_slice(&code[1..]);
        }
        line.extend(enclosed);
    }
}

/// Returns the bytes of a value and their character set, which is `wanted` unless the value is binary.
fn encoded(value: &Datum, field_type: &FieldType, wanted: Option<Charset>) -> (Vec<u8>, Charset) {
    let mut text = Vec::new();
    write_datum(value, field_type, &mut text);
    let is_bytes =
        field_type.is_binary_string() || matches!(field_type.code, TypeCode::Bit | TypeCode::Geometry);
    let charset = if is_bytes { Charset::Binary } else { wanted.unwrap_or(field_type.charset()) };
    (charset.encode(&text).into_owned(), charset)
}

/// A file that is removed again unless it is finished.
struct NewFile {
    path: PathBuf,
    file: BufWriter<File>,
    is_finished: bool,
}

impl NewFile {
    fn create(path: &Path) -> Result<Self, SqlError> {
        match OpenOptions::new().write(true).create_new(true).open(path) {
            Ok(file) => Ok(Self { path: path.to_owned(), file: BufWriter::new(file), is_finished: false }),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                Err(SqlError::with(ErrorCode::FileExistsError, &[&path.display()]))
            }
            Err(error) => Err(cannot_create(path, &error)),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), SqlError> {
        self.file.write_all(bytes).map_err(|error| self.failed(&error))
    }

    fn finish(mut self) -> Result<(), SqlError> {
        let synced = self.file.flush().and_then(|()| self.file.get_ref().sync_all());
        synced.and_then(|()| sync_output_name(&self.path)).map_err(|error| self.failed(&error))?;
        self.is_finished = true;
        Ok(())
    }

    fn failed(&self, error: &std::io::Error) -> SqlError {
        let message = format!(
            "Error writing file '{}' (errno: {} - {error})",
            self.path.display(),
            error.raw_os_error().unwrap_or(0)
        );
        sql_error(ErrorCode::ErrorOnWrite, message)
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if !self.is_finished
            && let Err(error) = std::fs::remove_file(&self.path)
        {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "failed to delete the output file of a failed statement"
            );
        }
    }
}
