//! `SELECT .. INTO OUTFILE` and `INTO DUMPFILE`.

use tidewater_accounts::Rights;
use tidewater_delimited::Outfile;
use tidewater_parser::ast::SelectInto;
use tidewater_types::SqlError;

use crate::environment::Environment;
use crate::result::{OkResult, RecordSet, StatementResult};

/// Writes all rows. A statement that fails leaves no file.
pub(crate) async fn write(
    env: &Environment,
    mut rows: RecordSet,
    into: &SelectInto,
) -> Result<StatementResult, SqlError> {
    env.privileges().check_global(Rights::FILE, "FILE")?;
    let mut file = Outfile::create(into, &env.db.global_variable("secure_file_priv").unwrap_or_default())?;
    let types: Vec<_> = rows.fields().iter().map(|field| field.field_type.clone()).collect();
    while let Some(chunk) = rows.next().await? {
        file.write(&chunk, &types)?;
    }
    Ok(StatementResult::Ok(OkResult { affected_rows: file.finish()?, ..env.ok() }))
}
