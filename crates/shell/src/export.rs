//! `tidewater export`: writes a table or the result of a query to a file.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Parser;
use mysql_async::consts::{ColumnFlags, ColumnType};
use mysql_async::prelude::Queryable;
use mysql_async::{Column, Conn, Value};
use tidewater_tabular::{Format, OutputType, Writer};
use tokio::runtime::Builder;

use crate::ShellError;
use crate::options::Connection;

const BINARY_COLLATION: u16 = 63;
const SETUP: &str =
    "SET time_zone = '+00:00', sql_select_limit = 18446744073709551615, SESSION transaction_read_only = ON";

/// Write a table or the result of a query to a CSV or Parquet file.
#[derive(Parser)]
#[command(disable_help_flag = true)]
pub struct ExportOptions {
    /// The table, as DATABASE.TABLE; or a query, with --query.
    source: String,
    /// The file, which must not exist. A name that ends in .parquet selects Parquet; - writes CSV to standard output.
    file: PathBuf,
    /// The source is a query.
    #[arg(long)]
    query: bool,
    #[command(flatten)]
    connection: Connection,
}

/// Exports one snapshot of the rows. The file appears only when it is complete.
pub fn export(options: &ExportOptions) -> Result<(), ShellError> {
    let path = &options.file;
    let unwritable =
        |error: io::Error| ShellError::Usage(format!("cannot write {}: {error}", path.display()));
    let format = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        _ if path.exists() => return Err(unwritable(io::ErrorKind::AlreadyExists.into())),
        Some("parquet") => Format::Parquet,
        Some("csv" | "") => Format::Csv,
        _ => return Err(unwritable(io::Error::other("the name must end in .csv or .parquet"))),
    };
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut client = crate::shell::connect(&runtime, &options.connection, None)?;
    let query = if options.query {
        options.source.clone()
    } else {
        format!("SELECT * FROM {}", crate::import::table_name(&options.source))
    };
    let directory = path.parent().filter(|_| path != Path::new("-"));
    let file = directory
        .map(|directory| tempfile::NamedTempFile::new_in(Path::new(".").join(directory)))
        .transpose()
        .map_err(unwritable)?;
    let output: Box<dyn Write + Send> = match &file {
        Some(file) => Box::new(file.as_file().try_clone()?),
        None => Box::new(io::stdout()),
    };
    let rows = runtime.block_on(async {
        tokio::select! {
            rows = copy(&mut client.connection, query, output, format) => rows,
            _ = tokio::signal::ctrl_c() => Err(io::Error::from(io::ErrorKind::Interrupted).into()),
        }
    });
    runtime.block_on(client.close());
    if let (rows, Some(file)) = (rows?, file) {
        file.as_file().sync_all()?;
        file.persist_noclobber(path).map_err(|failed| unwritable(failed.error))?;
        eprintln!("Exported {rows} rows to {}", path.display());
    }
    Ok(())
}

async fn copy(
    connection: &mut Conn,
    query: String,
    output: Box<dyn Write + Send>,
    format: Format,
) -> Result<u64, ShellError> {
    connection.query_drop(SETUP).await?;
    // The text protocol would round FLOAT to six digits.
    let mut result = connection.exec_iter(query, ()).await?;
    let columns = result.columns().filter(|columns| !columns.is_empty());
    let columns = columns.ok_or_else(|| ShellError::Usage("the statement is not a query".to_owned()))?;
    let types = columns.iter().map(|column| (column.name_str().into_owned(), output_type(column))).collect();
    let (mut writer, mut rows) = (Writer::new(output, format, types).map_err(io::Error::other)?, 0);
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

fn output_type(column: &Column) -> OutputType {
    use ColumnType::*;
    let is_unsigned = column.flags().contains(ColumnFlags::UNSIGNED_FLAG);
    match column.column_type() {
        MYSQL_TYPE_BIT => OutputType::UInt,
        MYSQL_TYPE_LONGLONG if is_unsigned => OutputType::UInt,
        MYSQL_TYPE_TINY | MYSQL_TYPE_SHORT | MYSQL_TYPE_INT24 | MYSQL_TYPE_LONG | MYSQL_TYPE_LONGLONG
        | MYSQL_TYPE_YEAR => OutputType::Int,
        MYSQL_TYPE_FLOAT => OutputType::Float,
        MYSQL_TYPE_DOUBLE => OutputType::Double,
        MYSQL_TYPE_NEWDECIMAL => {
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

fn text(column: &Column, value: Value) -> Option<Vec<u8>> {
    let clock = |hours: u32, minutes: u8, seconds: u8, micros: u32| match micros {
        0 => format!("{hours:02}:{minutes:02}:{seconds:02}"),
        _ => format!("{hours:02}:{minutes:02}:{seconds:02}.{micros:06}"),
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
