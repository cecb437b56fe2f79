//! SHOW: every kind gives a small table; LIKE and WHERE then filter it.

mod catalog;
mod columns;
mod placement;
mod programs;
mod server;
mod stats;

use tidewater_catalog::ProgramKind;
use tidewater_expr::EvalContext;
use tidewater_parser::ast::{ShowFilter, ShowKind};
use tidewater_types::{Datum, SqlError};

use crate::infoschema::Source;
use crate::session::Session;

pub(crate) use tidewater_accounts::like;
pub(crate) use tidewater_statement::{ResultTable as Table, text_type};

/// Computes the unfiltered answer.
pub(crate) async fn compute(
    session: &mut Session,
    source: &Source,
    kind: &ShowKind,
) -> Result<Table, SqlError> {
    match kind {
        ShowKind::Databases => Ok(catalog::databases(source)),
        ShowKind::Tables { full, schema } => catalog::tables(session, source, schema.as_deref(), *full),
        ShowKind::OpenTables { .. } => Ok(Table::empty(&["Database", "Table", "In_use", "Name_locked"])),
        ShowKind::TableStatus { schema } => catalog::table_status(session, source, schema.as_deref()).await,
        ShowKind::Columns { full, table, .. } => columns::columns(session, table, *full),
        ShowKind::Indexes { table, .. } => columns::indexes(session, source, table),
        ShowKind::CreateTable(name) => catalog::create_table(session, name).await,
        ShowKind::CreateView(name) => catalog::create_view(session, name),
        ShowKind::CreateDatabase { if_not_exists, name } => {
            catalog::create_database(source, name, *if_not_exists)
        }
        ShowKind::CreateUser(user) => crate::statements::accounts::show_create_user(session, user),
        ShowKind::CreateProcedure(name) => programs::create(session, source, ProgramKind::Procedure, name),
        ShowKind::CreateFunction(name) => programs::create(session, source, ProgramKind::Function, name),
        ShowKind::CreateTrigger(name) => programs::create(session, source, ProgramKind::Trigger, name),
        ShowKind::CreateEvent(name) => programs::create(session, source, ProgramKind::Event, name),
        ShowKind::CreateSequence(name) => catalog::create_sequence(session, name),
        ShowKind::CreatePlacementPolicy(name) => placement::create(source, name),
        ShowKind::Variables { scope } => Ok(server::variables(session, source, *scope)),
        ShowKind::Status { .. } => Ok(server::status(source)),
        ShowKind::Warnings { limit } => server::warnings(session, limit.as_ref(), false),
        ShowKind::Errors { limit } => server::warnings(session, limit.as_ref(), true),
        ShowKind::WarningCount => Ok(server::warning_count(session, "@@session.warning_count", false)),
        ShowKind::ErrorCount => Ok(server::warning_count(session, "@@session.error_count", true)),
        ShowKind::Engines => Ok(server::engines()),
        ShowKind::Engine { name, what } => Ok(Table::of_text(
            &["Type", "Name", "Status"],
            vec![vec![
                crate::infoschema::text(name.as_str()),
                crate::infoschema::text(""),
                crate::infoschema::text(format!("no {what} here")),
            ]],
        )),
        ShowKind::Charset => Ok(server::charsets(&session.env.vars)),
        ShowKind::Collation => Ok(server::collations(&session.env.vars)),
        ShowKind::ProcessList { full } => Ok(server::processlist(source, *full)),
        ShowKind::Grants { user, using } => {
            crate::statements::accounts::show_grants(session, user.as_ref(), using)
        }
        ShowKind::Privileges => Ok(server::privileges()),
        ShowKind::Plugins => Ok(server::plugins()),
        ShowKind::Triggers { schema } => {
            programs::list(session, source, ProgramKind::Trigger, schema.as_deref()).await
        }
        ShowKind::Events { schema } => {
            programs::list(session, source, ProgramKind::Event, schema.as_deref()).await
        }
        ShowKind::ProcedureStatus => programs::list(session, source, ProgramKind::Procedure, None).await,
        ShowKind::FunctionStatus => programs::list(session, source, ProgramKind::Function, None).await,
        ShowKind::Profiles => Ok(Table::empty(&["Query_ID", "Duration", "Query"])),
        ShowKind::Profile => Ok(Table::empty(&["Status", "Duration"])),
        ShowKind::MasterStatus => {
            Ok(Table::empty(&["File", "Position", "Binlog_Do_DB", "Binlog_Ignore_DB", "Executed_Gtid_Set"]))
        }
        ShowKind::BinaryLogs => Ok(Table::empty(&["Log_name", "File_size", "Encrypted"])),
        ShowKind::ReplicaStatus => Ok(Table::empty(&["Slave_IO_State", "Master_Host", "Master_User"])),
        ShowKind::Builtins => Ok(Table::empty(&["Supported_builtin_functions"])),
        ShowKind::TableRegions { table, partitions, index } => {
            session.table_regions(table, partitions, index.as_ref()).await
        }
        ShowKind::Stats(what) => stats::stats(session, source, what),
        ShowKind::Config => Ok(Table::empty(&["Type", "Instance", "Name", "Value"])),
        ShowKind::Placement => placement::all(session, source).await,
        ShowKind::PlacementLabels => placement::labels(session, source).await,
        ShowKind::PlacementOfDatabase(name) => placement::of_database(session, source, name).await,
        ShowKind::PlacementOfTable { table, partition } => {
            placement::of_table(session, source, table, partition.as_ref()).await
        }
        ShowKind::Bindings { scope } => Ok(session.show_bindings(*scope)),
    }
}

/// Applies LIKE; WHERE is the session's, which can plan expressions.
pub(crate) fn filter_like(table: &mut Table, filter: Option<&ShowFilter>) {
    let Some(ShowFilter::Like(pattern)) = filter else { return };
    let column = table.like_column;
    table.rows.retain(|row| match row.get(column) {
        Some(Datum::Bytes(value)) => like(&String::from_utf8_lossy(value), pattern),
        Some(Datum::Null) | None => false,
        Some(_) => true,
    });
}

/// An evaluation context for pieces of SHOW (LIMIT of SHOW WARNINGS).
pub(crate) fn literal_u64(expr: &tidewater_parser::ast::Expr, _eval: &EvalContext) -> Option<u64> {
    match expr {
        tidewater_parser::ast::Expr::Literal(tidewater_parser::ast::Literal::Int(value)) => {
            u64::try_from(*value).ok()
        }
        tidewater_parser::ast::Expr::Literal(tidewater_parser::ast::Literal::UInt(value)) => Some(*value),
        _ => None,
    }
}
