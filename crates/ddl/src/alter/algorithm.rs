//! The ALGORITHM and LOCK clauses. They select nothing, because each change has one implementation. They make the
//! statement fail if it costs more than its author expects.

use tidewater_catalog::{ColumnInfo, JobKind, TableInfo};
use tidewater_parser::ast::AlterAction;
use tidewater_types::{Charset, ErrorCode};

use super::{AlterStep, Planned};
use crate::codes;
use crate::define::refuse;
use crate::error::{DdlError, raise};
use crate::reorg::{changes_values, rewrites};

/// Checks the clauses against the steps that turn `old` into `new`.
pub(super) fn check(
    actions: &[AlterAction],
    old: &TableInfo,
    new: &TableInfo,
    steps: &[Planned],
) -> Result<(), DdlError> {
    let (algorithm, lock) = requested(actions)?;
    let (clause, alternative) = match (algorithm, lock) {
        ("INSTANT", _) => ("ALGORITHM=INSTANT", "ALGORITHM=COPY/INPLACE"),
        ("INPLACE" | "NOCOPY", _) => ("ALGORITHM=INPLACE", "ALGORITHM=COPY"),
        (_, "NONE") => ("LOCK=NONE", "LOCK=SHARED"),
        _ => return Ok(()),
    };
    let because = |reason: &str| {
        Err(refuse(ErrorCode::AlterOperationNotSupportedReason, &[&clause, &reason, &alternative]))
    };
    let columns = || new.public_columns().map(|column| (old.column_by_id(column.id), column));
    let repartitions = actions.iter().any(super::partition::replaces_partitioning);
    if algorithm == "COPY" || (repartitions && algorithm == "DEFAULT") {
        return because("COPY algorithm requires a lock");
    }
    if columns().any(|(before, column)| before.is_some_and(|before| is_converted(before, column))) {
        return because("Cannot change column type INPLACE");
    }
    if old.is_clustered() && new.primary_key_columns().is_empty() {
        return because("Dropping a primary key is not allowed without also adding a new primary key");
    }
    let computes_rows = columns().any(|(before, column)| {
        column.generated_stored && before.is_none_or(|before| before.generated_expr != column.generated_expr)
    });
    if repartitions
        || computes_rows
        || (algorithm == "INSTANT" && steps.iter().any(|step| reads_rows(old, step)))
    {
        return Err(refuse(ErrorCode::AlterOperationNotSupported, &[&clause, &alternative]));
    }
    if lock == "NONE" && columns().any(|(before, column)| before.is_none() && column.is_auto_increment()) {
        let reason = "Adding an auto-increment column requires a lock";
        return Err(refuse(
            ErrorCode::AlterOperationNotSupportedReason,
            &[&"LOCK=NONE", &reason, &"LOCK=SHARED"],
        ));
    }
    Ok(())
}

/// The last ALGORITHM and the last LOCK of the statement.
pub(super) fn requested(actions: &[AlterAction]) -> Result<(&str, &str), DdlError> {
    let (mut algorithm, mut lock) = ("DEFAULT", "DEFAULT");
    for action in actions {
        let AlterAction::Online(online) = action else { continue };
        algorithm = online.algorithm.as_deref().unwrap_or(algorithm);
        lock = online.lock.as_deref().unwrap_or(lock);
        if !["DEFAULT", "INSTANT", "INPLACE", "NOCOPY", "COPY"].contains(&algorithm) {
            return Err(raise(codes::UNKNOWN_ALGORITHM, &[&algorithm]));
        }
        if !["DEFAULT", "NONE", "SHARED", "EXCLUSIVE"].contains(&lock) {
            return Err(raise(codes::UNKNOWN_LOCK, &[&lock]));
        }
    }
    if algorithm == "INSTANT" && lock != "DEFAULT" {
        return Err(refuse(ErrorCode::WrongUsage, &[&"ALGORITHM=INSTANT", &"LOCK=NONE/SHARED/EXCLUSIVE"]));
    }
    Ok((algorithm, lock))
}

/// Whether the stored values of a column are converted. A collation with a compatible encoding leaves them as they are.
fn is_converted(old: &ColumnInfo, new: &ColumnInfo) -> bool {
    let (mut from, to) = (old.field_type.clone(), &new.field_type);
    if from.charset() == to.charset() || (from.charset(), to.charset()) == (Charset::Utf8, Charset::Utf8mb4) {
        from.collation = to.collation;
    } else if to.charset() == Charset::Binary && from.code == to.code {
        if from.is_string() && !from.is_blob() {
            from.length = from.length.saturating_mul(from.charset().max_bytes() as i32);
        }
        from.collation = to.collation;
    }
    (!new.is_virtual_generated() && changes_values(&from, to))
        || (new.is_auto_increment() && !old.is_auto_increment())
}

/// Whether a step reads every row.
fn reads_rows(table: &TableInfo, step: &Planned) -> bool {
    match step {
        Planned::Change(change) => match &change.kind {
            JobKind::AddIndex { .. } | JobKind::MoveRows { .. } => true,
            JobKind::ModifyColumn { column, .. } => {
                table.column_by_id(column.id).is_some_and(|old| rewrites(table, old, column))
            }
            _ => false,
        },
        Planned::Other(step) => {
            matches!(step, AlterStep::VerifyCheck { .. } | AlterStep::Job(JobKind::RebuildTable { .. }))
        }
    }
}
