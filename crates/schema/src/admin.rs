//! The ADMIN statements that check and repair indexes, and control DDL jobs.

use futures::future::BoxFuture;
use tidewater_accounts::{Privileges, Rights};
use tidewater_parser::ast::Admin;
use tidewater_statement::error::{from_ddl, unsupported};
use tidewater_statement::{ResultTable, StatementContext, text};
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::maintain::check_indexes;
use crate::repair_index::{Repair, repair_index};

/// Runs an ADMIN statement, and returns its rows if it has any. ADMIN SHOW DDL and ADMIN SHOW DDL JOBS are system
/// views, which the caller lists after [`check_admin`].
pub fn run_admin<'a>(
    cx: &'a StatementContext,
    admin: &'a Admin,
) -> BoxFuture<'a, Result<Option<ResultTable>, SqlError>> {
    Box::pin(async move {
        check_admin(&cx.privileges)?;
        match admin {
            Admin::CheckTable(tables) => {
                let schema = cx.services.schema();
                for name in tables {
                    let (_, table) = cx.known_table(&schema, name)?;
                    check_indexes(cx, &table, None).await?;
                }
                Ok(None)
            }
            Admin::CheckIndex { table, index } => {
                let schema = cx.services.schema();
                let (_, table) = cx.known_table(&schema, table)?;
                let found = table.public_indices().find(|own| own.name.matches(index));
                let is_row_key = table.pk_is_handle && index.eq_ignore_ascii_case("PRIMARY");
                if found.is_none() && !is_row_key {
                    return Err(SqlError::with(ErrorCode::KeyDoesNotExist, &[index, &table.name]));
                }
                check_indexes(cx, &table, found.map(|found| found.id)).await?;
                Ok(None)
            }
            Admin::ShowDdlJobQueries(ids) => {
                let mut rows = Vec::new();
                for id in
                    std::collections::BTreeSet::from_iter(ids.iter().map(|id| *id as i64)).into_iter().rev()
                {
                    let job = cx.services.ddl.with_meta(move |meta| {
                        Box::pin(async move {
                            match meta.job(id).await? {
                                None => meta.finished_job(id).await,
                                running => Ok(running),
                            }
                        })
                    });
                    rows.extend(job.await.map_err(from_ddl)?.map(|job| vec![text(job.query)]));
                }
                Ok(Some(ResultTable::of_text(&["QUERY"], rows)))
            }
            Admin::CancelDdlJobs(ids) | Admin::PauseDdlJobs(ids) | Admin::ResumeDdlJobs(ids) => {
                let mut rows = Vec::new();
                for id in ids {
                    let asked = match admin {
                        Admin::CancelDdlJobs(_) => cx.services.ddl.cancel(*id as i64).await,
                        _ => {
                            cx.services
                                .ddl
                                .set_paused(*id as i64, matches!(admin, Admin::PauseDdlJobs(_)))
                                .await
                        }
                    };
                    let outcome = match asked {
                        Ok(()) => "successful".to_owned(),
                        Err(error) => format!("error: {}", from_ddl(error).message),
                    };
                    rows.push(vec![text(id.to_string()), text(outcome)]);
                }
                Ok(Some(ResultTable::of_text(&["JOB_ID", "RESULT"], rows)))
            }
            Admin::RecoverIndex { table, index } => {
                repair_index(cx, table, index, Repair::AddMissing).await.map(Some)
            }
            Admin::CleanupIndex { table, index } => {
                repair_index(cx, table, index, Repair::RemoveStray).await.map(Some)
            }
            Admin::ShowDdl
            | Admin::ShowDdlJobs { .. }
            | Admin::ChecksumTable(_)
            | Admin::ShowNextRowId(_) => Err(unsupported("this ADMIN statement")),
            Admin::Other(words) => {
                let message = format!("ADMIN {} has no effect in Tidewater", words.to_uppercase());
                cx.warnings.push(Warning::new(ErrorCode::NotSupportedYet, message));
                Ok(None)
            }
        }
    })
}

/// Fails unless the account may run ADMIN statements.
pub fn check_admin(privileges: &Privileges) -> Result<(), SqlError> {
    if privileges.has_global(Rights::SUPER) {
        return Ok(());
    }
    Err(SqlError::with(ErrorCode::PrivilegeCheckFail, &[&"Super"]))
}
