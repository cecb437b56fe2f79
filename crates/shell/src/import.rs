//! `tidewater import`: sends a file to `IMPORT INTO`.

use clap::Parser;
use mysql_async::Value;
use tidewater_parser::ast::Ident;
use tokio::runtime::Builder;

use crate::ShellError;
use crate::options::Connection;
use crate::output::{Layout, Style};

/// Load a CSV or Parquet file into an empty or new table.
#[derive(Parser)]
#[command(disable_help_flag = true)]
pub struct ImportOptions {
    /// The table, as DATABASE.TABLE.
    table: String,
    /// The file. Its format, encoding, separator and header are detected.
    file: String,
    /// Create the table from the file if it does not exist.
    #[arg(long)]
    create: bool,
    /// The column of each field, whatever the header says; @ skips a field.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    columns: Vec<String>,
    /// An option of IMPORT INTO, such as date_order=dmy or character_set=gbk. Can be repeated.
    #[arg(long, value_name = "OPTION=VALUE")]
    with: Vec<String>,
    /// The time zone of TIMESTAMP values in the file.
    #[arg(long, value_name = "ZONE", default_value = "+00:00", allow_hyphen_values = true)]
    time_zone: String,
    #[command(flatten)]
    connection: Connection,
}

/// Imports the file, and prints what was detected.
pub fn import(options: &ImportOptions) -> Result<(), ShellError> {
    // The protocol cannot tell a read error from the end of the file.
    if !std::fs::File::open(&options.file).and_then(|file| file.metadata()).is_ok_and(|found| found.is_file())
    {
        return Err(ShellError::Usage(format!("{} is not a readable file", options.file)));
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut client = crate::shell::connect(&runtime, &options.connection, None)?;
    let literal = |text: &str| Value::from(text).as_sql(!client.has_backslash_escapes());
    // The keys of an export must stay as they are, even 0.
    let setup = format!(
        "SET time_zone = {}, sql_mode = CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'NO_AUTO_VALUE_ON_ZERO')",
        literal(&options.time_zone)
    );
    let mut sql = format!("IMPORT INTO {}", table_name(&options.table));
    if !options.columns.is_empty() {
        let target = |name: &String| {
            if name.starts_with('@') { "@skipped".to_owned() } else { Ident::new(name.trim()).to_string() }
        };
        sql += &format!(" ({})", Vec::from_iter(options.columns.iter().map(target)).join(", "));
    }
    sql += &format!(" FROM LOCAL {} WITH create_table = {}", literal(&options.file), options.create);
    for option in &options.with {
        let (name, value) = option.split_once('=').unwrap_or((option, "true"));
        sql +=
            &format!(", {} = {}", literal(name.trim()), literal(if value == r"\t" { "\t" } else { value }));
    }
    let style = Style { layout: Layout::Tabs, has_header: false, has_summary: true, is_terminal: false };
    runtime.block_on(async {
        client.execute(setup.into_bytes(), Style { has_summary: false, ..style }).await?;
        let outcome = client.execute_interruptibly(sql.into_bytes(), style).await;
        client.close().await;
        outcome
    })
}

pub(crate) fn table_name(name: &str) -> String {
    Vec::from_iter(name.splitn(2, '.').map(|part| Ident::new(part).to_string())).join(".")
}
