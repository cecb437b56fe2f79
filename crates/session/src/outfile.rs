//! `SELECT .. INTO OUTFILE` and `INTO DUMPFILE`.

use tidewater_accounts::Rights;
use tidewater_delimited::Outfile;
use tidewater_parser::ast::SelectInto;
use tidewater_types::SqlError;

use crate::environment::Environment;
use crate::error::unsupported;
use crate::files::{self, OutputFormat};
use crate::result::{OkResult, RecordSet, StatementResult};
use crate::transaction::TransactionState;

/// Writes all rows. A statement that fails leaves no file.
pub(crate) async fn write(
    env: &Environment,
    transaction: &TransactionState,
    mut rows: RecordSet,
    into: &SelectInto,
) -> Result<StatementResult, SqlError> {
    env.privileges().check_global(Rights::FILE, "FILE")?;
    let affected_rows = if let Some((location, format)) = formatted(env, into)? {
        let columns =
            rows.fields().iter().map(|field| (field.name.clone(), field.field_type.clone())).collect();
        let (access, cx) = (files::access(env)?, env.context_with(env.eval_context(transaction)));
        let (mut file, mut written) = (access.create(&cx, location, &format, columns).await?, 0);
        while let Some(chunk) = rows.next().await? {
            written += chunk.num_rows() as u64;
            file.write(chunk).await?;
        }
        file.finish().await?;
        written
    } else {
        let mut file =
            Outfile::create(into, &env.db.global_variable("secure_file_priv").unwrap_or_default())?;
        let types: Vec<_> = rows.fields().iter().map(|field| field.field_type.clone()).collect();
        while let Some(chunk) = rows.next().await? {
            file.write(&chunk, &types)?;
        }
        file.finish()?
    };
    Ok(StatementResult::Ok(OkResult { affected_rows, ..env.ok() }))
}

/// Returns the location and format of a file, unless it is in the format of `LOAD DATA`.
fn formatted<'a>(
    env: &Environment,
    into: &'a SelectInto,
) -> Result<Option<(&'a str, OutputFormat)>, SqlError> {
    let SelectInto::Outfile { path, charset, fields, lines } = into else { return Ok(None) };
    let is_plain = charset.is_none() && *fields == Default::default() && *lines == Default::default();
    let is_url = path.starts_with("s3://");
    let name = if is_url { path.split('?').next().unwrap_or_default() } else { path.as_str() };
    match env.statement.execution.files.as_ref().and_then(|files| files.output.clone()) {
        Some(_) if !is_plain => Err(unsupported("FORMAT together with CHARACTER SET, FIELDS or LINES")),
        Some(format) => Ok(Some((path, format))),
        // MySQL's users write `.csv` and `.json` files in the default format, so only this name selects another.
        None if is_plain && name.to_ascii_lowercase().ends_with(".parquet") => {
            Ok(Some((path, OutputFormat { name: "parquet".to_owned(), options: Vec::new() })))
        }
        None if is_url => Err(unsupported("INTO OUTFILE to object storage without FORMAT")),
        None => Ok(None),
    }
}
