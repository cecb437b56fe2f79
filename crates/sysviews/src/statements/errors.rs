//! Failed statements with their errors.

use tidewater_accounts::Rights;
use tidewater_observe::internal::{Failure, failures};

use super::layout::Layout;
use crate::{INFORMATION_SCHEMA, VirtualTable};

pub(super) fn table() -> VirtualTable {
    Layout::<Failure>::new()
        .name("SCHEMA_NAME", |failure| &failure.database)
        .name("DIGEST", |failure| &failure.digest)
        .text("DIGEST_TEXT", |failure| &failure.digest_text)
        .name("USER", |failure| &failure.user)
        .number("ERROR_NUMBER", |failure| failure.code.into())
        .name("SQL_STATE", |failure| &failure.sqlstate)
        .number("ERROR_COUNT", |failure| failure.count)
        .precise_time("FIRST_SEEN", |failure| failure.first_micros)
        .precise_time("LAST_SEEN", |failure| failure.last_micros)
        .text("SAMPLE_MESSAGE", |failure| &failure.message)
        .text("QUERY_SAMPLE_TEXT", |failure| &failure.text)
        .table(INFORMATION_SCHEMA, "STATEMENT_ERRORS", |source| {
            let (privileges, mut all) = (&source.privileges, failures(&source.node.recorders));
            all.retain(|failure| {
                privileges.has_global(Rights::PROCESS) || privileges.sees_process(&failure.user)
            });
            all
        })
        .with_cluster_form()
}
