//! `tidewater import`: sends a file to `IMPORT INTO`.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use clap::Args;
use futures::StreamExt;
use mysql_async::Value;
use mysql_async::prelude::Queryable;
use tidewater_parser::ast::Ident;
use tidewater_tabular::Format;
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio_util::io::ReaderStream;

use crate::ShellError;
use crate::client::{Client, UPLOAD_BYTES};
use crate::export::{Destination, copy};
use crate::options::{Given, Settings, Transfer};
use crate::output::{Column, Layout, Printer, Style, printable};
use crate::screen::Screen;

/// The server's default for a file of rejected rows.
const REJECTED_ROWS_DEFAULT: u64 = 1000;

/// Load a CSV, JSON Lines or Parquet file into a table.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub struct ImportOptions {
    /// The table, as DATABASE.TABLE.
    table: String,
    /// The file, or - for standard input. Its format, compression, encoding, separator and header are detected.
    file: String,
    /// Create the table from the file if it does not exist.
    #[arg(long)]
    create: bool,
    /// Add the rows to those that the table has, in one transaction.
    #[arg(long)]
    append: bool,
    /// Show the format, the column types, the guesses and the first rows, and import nothing.
    #[arg(long)]
    preview: bool,
    /// The type of a column of the new table, such as zip=VARCHAR(10). Can be repeated.
    #[arg(long = "type", value_name = "NAME=TYPE", requires = "create")]
    types: Vec<String>,
    /// Create all other columns as text.
    #[arg(long, requires = "create")]
    all_text: bool,
    /// The column of each field, whatever the header says; @ skips a field.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    columns: Vec<String>,
    /// Leave out up to this many bad rows instead of failing; 1000 if only --rejected is given.
    #[arg(long, value_name = "ROWS")]
    max_rejected: Option<u64>,
    /// Write the rows that were left out, with the reasons, to this new CSV file.
    #[arg(long, value_name = "FILE", conflicts_with = "preview")]
    rejected: Option<PathBuf>,
    /// An option of IMPORT INTO, such as date_order=dmy or character_set=gbk. Can be repeated.
    #[arg(long, value_name = "OPTION=VALUE")]
    with: Vec<String>,
    /// The time zone of TIMESTAMP values in the file.
    #[arg(long, value_name = "ZONE", default_value = "+00:00", allow_hyphen_values = true)]
    time_zone: String,
    #[command(flatten)]
    connection: Given<Transfer>,
}

/// Imports the file, and prints what was detected.
pub fn import(options: &ImportOptions) -> Result<(), ShellError> {
    let input = open(&options.file)?;
    let rejected = options.rejected.as_deref().map(Destination::create).transpose()?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let client = crate::login::connect(&runtime, &Settings::load(&options.connection, None)?)?;
    let outcome = runtime.block_on(run(client, options, input, rejected));
    // A read of standard input may never return.
    runtime.shutdown_background();
    outcome
}

fn open(name: &str) -> Result<File, ShellError> {
    if name == "-" && io::stdin().is_terminal() {
        return Err(ShellError::Usage(
            "standard input is a terminal; redirect a file or a pipe to it".to_owned(),
        ));
    }
    let file =
        if name == "-" { io::stdin().as_fd().try_clone_to_owned().map(File::from) } else { File::open(name) };
    let file = file.ok().filter(|file| file.metadata().is_ok_and(|found| !found.is_dir()));
    file.ok_or_else(|| ShellError::Usage(format!("{name} is not a readable file")))
}

async fn run(
    mut client: Client,
    options: &ImportOptions,
    input: File,
    rejected: Option<Destination>,
) -> Result<(), ShellError> {
    let has_escapes = client.has_backslash_escapes();
    let literal = |text: &str| Value::from(text).as_sql(!has_escapes);
    // The keys of an export must stay as they are, even 0.
    let setup = format!(
        "SET time_zone = {}, sql_mode = CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'NO_AUTO_VALUE_ON_ZERO')",
        literal(&options.time_zone)
    );
    client.connection.query_drop(setup).await?;
    let (failures, mut failure) = mpsc::unbounded_channel();
    client.connection.set_infile_handler(async move {
        let pieces = ReaderStream::with_capacity(tokio::fs::File::from_std(input), UPLOAD_BYTES);
        // After an error the driver would send the end of the file, and the server would import a part of it.
        let pieces = pieces.then(move |piece| {
            let failures = failures.clone();
            async move {
                match piece {
                    Ok(bytes) => Ok(bytes),
                    Err(error) => {
                        _ = failures.send(error);
                        std::future::pending().await
                    }
                }
            }
        });
        Ok(pieces.boxed())
    });
    let style = Style { has_summary: !options.preview, has_warnings: !options.preview, ..Style::QUIET };
    let (sql, screen) = (statement(options, &literal), Screen::default());
    let mut outcome = tokio::select! {
        outcome = client.execute_interruptibly(sql.into_bytes(), style, screen) => outcome,
        Some(error) = failure.recv() => {
            return Err(ShellError::Usage(format!("cannot read {}: {error}", options.file)));
        }
    };
    if options.preview && outcome.is_ok() {
        outcome = print_preview(&mut client).await;
    } else if options.max_rejected.is_some() || rejected.is_some() {
        let reported = match (&outcome, rejected) {
            (Ok(()) | Err(ShellError::Server { .. }), Some(file)) => save_rejected(&mut client, file).await,
            (Ok(()), None) => print_rejected(&mut client).await,
            _ => Ok(()),
        };
        let unsaved = |error| {
            ShellError::Usage(format!("the import succeeded, but its rejected rows are lost: {error}"))
        };
        outcome = outcome.and(reported.map_err(unsaved));
    }
    client.close().await;
    outcome
}

fn statement(options: &ImportOptions, literal: &dyn Fn(&str) -> String) -> String {
    let mut sql = format!("IMPORT INTO {}", table_name(&options.table));
    if !options.columns.is_empty() {
        let target = |name: &String| {
            if name.starts_with('@') { "@skipped".to_owned() } else { Ident::new(name.trim()).to_string() }
        };
        sql += &format!(" ({})", Vec::from_iter(options.columns.iter().map(target)).join(", "));
    }
    let name = if options.file == "-" { "stdin" } else { &options.file };
    sql += &format!(" FROM LOCAL {} WITH create_table = {}", literal(name), options.create);
    for (name, is_set) in
        [("append", options.append), ("preview", options.preview), ("all_text", options.all_text)]
    {
        if is_set {
            sql += &format!(", {name}");
        }
    }
    for column in &options.types {
        sql += &format!(", column_types = {}", literal(column));
    }
    if let Some(rows) = options.max_rejected.or(options.rejected.as_ref().map(|_| REJECTED_ROWS_DEFAULT)) {
        sql += &format!(", max_rejected_rows = {rows}");
    }
    for (name, value) in options.with.iter().map(|option| split_option(option)) {
        sql += &format!(", {} = {}", literal(name), literal(value));
    }
    sql
}

/// Splits an argument of `--with` into its name and value.
pub(crate) fn split_option(option: &str) -> (&str, &str) {
    let (name, value) = option.split_once('=').unwrap_or((option, "true"));
    (name.trim(), if value == r"\t" { "\t" } else { value })
}

async fn print_preview(client: &mut Client) -> Result<(), ShellError> {
    let items: Vec<(String, Option<String>, String)> = client.connection.query("SHOW IMPORT PREVIEW").await?;
    let of = |kind: &'static str| {
        let items = items.iter().filter(move |(item, ..)| item == kind);
        items.map(|(_, name, value)| (name.as_deref().unwrap_or_default(), value.as_str()))
    };
    for (_, format) in of("format") {
        writeln!(io::stdout(), "Format: {}", printable(format.as_bytes()))?;
    }
    print_table(["Column", "Type"], of("column").map(|(name, kind)| vec![name.to_owned(), kind.to_owned()]))?;
    let row = |(line, values): (&str, &str)| {
        let values: Vec<Option<String>> = serde_json::from_str(values).unwrap_or_default();
        let values = values.into_iter().map(|value| value.unwrap_or_else(|| "NULL".to_owned()));
        std::iter::once(line.to_owned()).chain(values).collect()
    };
    print_table(std::iter::once("Line").chain(of("column").map(|(name, _)| name)), of("row").map(row))?;
    for (line, reason) in of("error") {
        writeln!(io::stdout(), "Error: line {}", printable(format!("{line}: {reason}").as_bytes()))?;
    }
    for (_, warning) in of("warning") {
        writeln!(io::stdout(), "Warning: {}", printable(warning.as_bytes()))?;
    }
    Ok(writeln!(io::stdout(), "Nothing was imported.")?)
}

fn print_table<'a>(
    names: impl IntoIterator<Item = &'a str>,
    rows: impl Iterator<Item = Vec<String>>,
) -> io::Result<()> {
    let columns = Vec::from_iter(names.into_iter().map(|name| Column {
        name: name.into(),
        is_number: false,
        is_binary: false,
    }));
    let (style, width) = (Style { layout: Layout::Table, has_header: true, ..Style::QUIET }, columns.len());
    let mut printer = Printer::new(io::stdout(), style, columns, None);
    for mut row in rows {
        row.resize(width, String::new());
        printer.row(&Vec::from_iter(row.into_iter().map(String::into_bytes)))?;
    }
    printer.finish()
}

async fn print_rejected(client: &mut Client) -> Result<(), ShellError> {
    let rows: Vec<(String, u64, Vec<u8>, Vec<u8>)> = client.connection.query("SHOW IMPORT ERRORS").await?;
    for (_, line, reason, _) in rows {
        writeln!(io::stdout(), "Rejected line {line}: {}", printable(&reason))?;
    }
    Ok(())
}

async fn save_rejected(client: &mut Client, file: Destination) -> Result<(), ShellError> {
    let result = client.connection.query_iter("SHOW IMPORT ERRORS").await?;
    let rows = copy(result, file.output()?, Format::Csv, &Default::default()).await?;
    if rows > 0 {
        let path = file.keep()?;
        eprintln!("Wrote {rows} rejected rows to {}", path.as_deref().unwrap_or(Path::new("-")).display());
    }
    Ok(())
}

pub(crate) fn table_name(name: &str) -> String {
    Vec::from_iter(name.splitn(2, '.').map(|part| Ident::new(part).to_string())).join(".")
}
