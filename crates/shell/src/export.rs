//! `tidewater export`: writes a table or the result of a query to a file.

use std::fs::Permissions;
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use mysql_async::consts::{ColumnFlags, ColumnType};
use mysql_async::prelude::{Protocol, Queryable};
use mysql_async::{Column, QueryResult, Value};
use tempfile::NamedTempFile;
use tidewater_disk::internal::sync_output_name;
use tidewater_tabular::internal::WriterOptions;
use tidewater_tabular::{Format, OutputType, Writer};
use tokio::runtime::Builder;

use crate::ShellError;
use crate::import::{split_option, table_name};
use crate::options::{Given, Settings, Transfer};

const BINARY_COLLATION: u16 = 63;
const SETUP: &str =
    "SET time_zone = '+00:00', sql_select_limit = 18446744073709551615, SESSION transaction_read_only = ON";
/// That of any new file; the umask restricts it.
const FILE_MODE: u32 = 0o666;

/// Write a table or the result of a query to a CSV, JSON Lines or Parquet file.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub struct ExportOptions {
    /// The table, as DATABASE.TABLE; or a query, with --query.
    source: String,
    /// The file, which must not exist, or - for standard output.
    file: PathBuf,
    /// The source is a query.
    #[arg(long)]
    query: bool,
    /// The format. By default it follows from the file's extension, and is CSV if there is none.
    #[arg(long, value_parser = ["csv", "jsonl", "parquet"])]
    format: Option<String>,
    /// An option for CSV: fields_defined_null_by, fields_terminated_by or header. Can be repeated.
    #[arg(long, value_name = "OPTION=VALUE")]
    with: Vec<String>,
    #[command(flatten)]
    connection: Given<Transfer>,
}

/// Exports one snapshot of the rows. The file appears only when it is complete.
pub fn export(options: &ExportOptions) -> Result<(), ShellError> {
    let destination = Destination::create(&options.file)?;
    let extension = options.file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let format = match options.format.as_deref().unwrap_or(&extension) {
        "csv" | "" => Format::Csv,
        "jsonl" | "ndjson" => Format::JsonLines,
        "parquet" if destination.file.is_none() && io::stdout().is_terminal() => {
            return Err(ShellError::Usage("cannot write Parquet to a terminal".to_owned()));
        }
        "parquet" => Format::Parquet,
        _ => {
            return Err(unwritable(
                &options.file,
                "the name must end in .csv, .jsonl or .parquet, or give --format",
            ));
        }
    };
    let mut settings = WriterOptions::default();
    for (name, value) in options.with.iter().map(|option| split_option(option)) {
        settings.set(name, value).map_err(|error| ShellError::Usage(error.to_string()))?;
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut client = crate::login::connect(&runtime, &Settings::load(&options.connection, None)?)?;
    let query = if options.query {
        options.source.clone()
    } else {
        format!("SELECT * FROM {}", table_name(&options.source))
    };
    let copying = async {
        client.connection.query_drop(SETUP).await?;
        // The text protocol would round FLOAT to six digits.
        copy(client.connection.exec_iter(query, ()).await?, destination.output()?, format, &settings).await
    };
    let rows = runtime.block_on(async {
        tokio::select! {
            rows = copying => rows,
            _ = tokio::signal::ctrl_c() => Err(io::Error::from(io::ErrorKind::Interrupted).into()),
        }
    });
    runtime.block_on(client.close());
    if let (rows, Some(path)) = (rows?, destination.keep()?) {
        eprintln!("Exported {rows} rows to {}", path.display());
    }
    Ok(())
}

/// Standard output, or a new file that is removed unless it is kept.
pub(crate) struct Destination {
    file: Option<(NamedTempFile, PathBuf)>,
}

impl Destination {
    pub(crate) fn create(path: &Path) -> Result<Self, ShellError> {
        if path == Path::new("-") {
            return Ok(Self { file: None });
        }
        if path.symlink_metadata().is_ok() {
            return Err(unwritable(path, io::Error::from(io::ErrorKind::AlreadyExists)));
        }
        let directory = Path::new(".").join(path.parent().unwrap_or(path));
        let file =
            tempfile::Builder::new().permissions(Permissions::from_mode(FILE_MODE)).tempfile_in(directory);
        Ok(Self { file: Some((file.map_err(|error| unwritable(path, error))?, path.to_owned())) })
    }

    pub(crate) fn output(&self) -> io::Result<Box<dyn Write + Send>> {
        Ok(match &self.file {
            Some((file, _)) => Box::new(file.as_file().try_clone()?),
            None => Box::new(io::stdout()),
        })
    }

    /// Gives the file its name, and returns that.
    pub(crate) fn keep(self) -> Result<Option<PathBuf>, ShellError> {
        let Some((file, path)) = self.file else { return Ok(None) };
        file.as_file().sync_all()?;
        file.persist_noclobber(&path).map_err(|failed| unwritable(&path, failed.error))?;
        sync_output_name(&path).map_err(|error| unwritable(&path, error))?;
        Ok(Some(path))
    }
}

fn unwritable(path: &Path, reason: impl std::fmt::Display) -> ShellError {
    ShellError::Usage(format!("cannot write {}: {reason}", path.display()))
}

/// Writes a result, and returns its number of rows.
pub(crate) async fn copy<P: Protocol>(
    mut result: QueryResult<'_, 'static, P>,
    output: Box<dyn Write + Send>,
    format: Format,
    settings: &WriterOptions,
) -> Result<u64, ShellError> {
    let columns = result.columns().filter(|columns| !columns.is_empty());
    let columns = columns.ok_or_else(|| ShellError::Usage("the statement is not a query".to_owned()))?;
    let types = columns.iter().map(|column| (column.name_str().into_owned(), output_type(column))).collect();
    let (mut writer, mut rows) =
        (Writer::with_options(output, format, types, settings).map_err(io::Error::other)?, 0);
    while let Some(row) = result.next().await? {
        let values: Vec<_> =
            columns.iter().zip(row.unwrap()).map(|(column, value)| text(column, value)).collect();
        writer.write(&values).map_err(io::Error::other)?;
        rows += 1;
    }
    result.drop_result().await?;
    writer.finish().map_err(io::Error::other)?;
    Ok(rows)
}

pub(crate) fn output_type(column: &Column) -> OutputType {
    use ColumnType::*;
    let is_unsigned = column.flags().contains(ColumnFlags::UNSIGNED_FLAG);
    match column.column_type() {
        MYSQL_TYPE_BIT => OutputType::UInt,
        MYSQL_TYPE_LONGLONG if is_unsigned => OutputType::UInt,
        MYSQL_TYPE_TINY | MYSQL_TYPE_SHORT | MYSQL_TYPE_INT24 | MYSQL_TYPE_LONG | MYSQL_TYPE_LONGLONG
        | MYSQL_TYPE_YEAR => OutputType::Int,
        MYSQL_TYPE_FLOAT => OutputType::Float,
        MYSQL_TYPE_DOUBLE => OutputType::Double,
        MYSQL_TYPE_NEWDECIMAL | MYSQL_TYPE_DECIMAL => {
            let punctuation = u32::from(column.decimals() > 0) + u32::from(!is_unsigned);
            let precision = column.column_length().saturating_sub(punctuation).clamp(1, 65) as u8;
            OutputType::Decimal(precision.max(column.decimals()), column.decimals())
        }
        MYSQL_TYPE_DATE => OutputType::Date,
        MYSQL_TYPE_DATETIME => OutputType::DateTime,
        MYSQL_TYPE_TIMESTAMP => OutputType::UtcTimestamp,
        MYSQL_TYPE_JSON => OutputType::Json,
        // Parquet's TIME cannot be negative or exceed a day.
        MYSQL_TYPE_TIME => OutputType::Text,
        _ if column.character_set() == BINARY_COLLATION => OutputType::Binary,
        _ => OutputType::Text,
    }
}

pub(crate) fn text(column: &Column, value: Value) -> Option<Vec<u8>> {
    // The digits of the fraction show the column's precision to an import that creates its table.
    let clock = |hours: u32, minutes: u8, seconds: u8, micros: u32| {
        let fraction = format!("{micros:06}");
        match fraction.trim_end_matches('0').len().max(column.decimals().min(6).into()) {
            0 => format!("{hours:02}:{minutes:02}:{seconds:02}"),
            digits => format!("{hours:02}:{minutes:02}:{seconds:02}.{}", &fraction[..digits]),
        }
    };
    let text = match (value, column.column_type()) {
        (Value::NULL, _) => return None,
        (Value::Bytes(bits), ColumnType::MYSQL_TYPE_BIT) => {
            bits.iter().fold(0, |high, low| high << 8 | u64::from(*low)).to_string()
        }
        (Value::Bytes(bytes), _) => return Some(bytes),
        (Value::Int(number), _) => number.to_string(),
        (Value::UInt(number), _) => number.to_string(),
        (Value::Float(number), _) => format!("{number:?}"),
        (Value::Double(number), _) => format!("{number:?}"),
        (Value::Date(year, month, day, ..), ColumnType::MYSQL_TYPE_DATE) => {
            format!("{year:04}-{month:02}-{day:02}")
        }
        (Value::Date(year, month, day, hours, minutes, seconds, micros), _) => {
            format!("{year:04}-{month:02}-{day:02} {}", clock(hours.into(), minutes, seconds, micros))
        }
        (Value::Time(is_negative, days, hours, minutes, seconds, micros), _) => {
            format!(
                "{}{}",
                if is_negative { "-" } else { "" },
                clock(days * 24 + u32::from(hours), minutes, seconds, micros)
            )
        }
    };
    Some(text.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_kept_in_a_directory_that_is_not_readable() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::set_permissions(folder.path(), Permissions::from_mode(0o300)).unwrap();
        let path = folder.path().join("rows.csv");
        let kept = Destination::create(&path).and_then(Destination::keep);
        std::fs::set_permissions(folder.path(), Permissions::from_mode(0o700)).unwrap();
        assert!(path.exists());
        assert_eq!(kept.unwrap(), Some(path));
    }
}
