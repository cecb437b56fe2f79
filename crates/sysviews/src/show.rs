//! SHOW: every kind gives a small table; LIKE and WHERE then filter it.

mod catalog;
mod columns;
mod placement;
mod programs;
mod regions;
mod server;
mod stats;

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_accounts::like;
use tidewater_catalog::{DbInfo, InfoSchema, InfoSchemaBuilder, ProgramKind, TableInfo, VirtualKind};
use tidewater_codec::{DbId, TableId};
use tidewater_parser::ast::{self, Expr, Show, ShowFilter, ShowKind, VariableScope};
use tidewater_statement::error::unsupported;
use tidewater_statement::{ResultTable as Table, StatementContext, text, text_type};
use tidewater_sysvars::VariableId;
use tidewater_types::{Datum, SqlError};

use crate::{Node, Source};

/// Ids of the table a SHOW .. WHERE is planned over.
const SHOW_ID: i64 = (1 << 60) + 1_000_000;

/// What SHOW needs from the session that runs it.
pub trait ShowSession: Sync {
    /// Returns the newest schema with the session's temporary tables.
    fn schema(&self) -> Arc<InfoSchema>;

    /// Returns the value of a session variable, which may be computed.
    fn variable_text(&self, id: VariableId) -> String;

    /// Returns the result of SHOW BINDINGS.
    fn bindings(&self, scope: Option<VariableScope>) -> Table;
}

/// Runs a SHOW statement and applies its LIKE clause. For a WHERE clause, see [`where_query`].
pub fn show<'a>(
    node: &'a Arc<Node>,
    cx: &'a StatementContext,
    session: &'a dyn ShowSession,
    statement: &'a Show,
) -> BoxFuture<'a, Result<Table, SqlError>> {
    Box::pin(async move {
        let source = Source::new(node, cx, cx.schema());
        let mut table = compute(cx, session, &source, statement).await?;
        if let (ShowKind::Databases | ShowKind::Tables { .. }, Some(ShowFilter::Like(pattern))) =
            (&statement.kind, &statement.filter)
            && let Some((heading, _)) = table.columns.first_mut()
        {
            // MySQL names the pattern beside what it is for.
            *heading = format!("{heading} ({pattern})");
        }
        filter_like(&mut table, statement.filter.as_ref());
        Ok(table)
    })
}

/// `SHOW .. WHERE` is a SELECT over the computed table. Returns a schema that holds nothing else and the query, which
/// the caller runs with [`VirtualRows::Given`](crate::VirtualRows::Given).
pub fn where_query(table: &Table, condition: &Expr) -> (Arc<InfoSchema>, ast::Query) {
    let mut builder = InfoSchemaBuilder::new();
    let mut info = DbInfo::new(DbId(SHOW_ID), "show");
    info.is_virtual = true;
    builder.put_database(info);
    let mut description = TableInfo::new(TableId(SHOW_ID), "result");
    for (name, field_type) in &table.columns {
        description.add_column(name.as_str(), field_type.clone());
    }
    description.virtual_kind = Some(VirtualKind::System);
    builder.put_table(DbId(SHOW_ID), description);
    let schema = Arc::new(builder.build(0));
    let query = ast::Query::of(ast::QueryBody::Select(Box::new(ast::Select {
        items: vec![ast::SelectItem::Wildcard],
        from: vec![ast::TableRef::Table(Box::new(ast::TableFactor::new(ast::ObjectName {
            schema: Some("show".into()),
            name: "result".into(),
        })))],
        selection: Some(condition.clone()),
        ..ast::Select::default()
    })));
    (schema, query)
}

/// Computes an answer that the caller still has to filter.
async fn compute(
    cx: &StatementContext,
    session: &dyn ShowSession,
    source: &Source,
    Show { kind, filter }: &Show,
) -> Result<Table, SqlError> {
    let recorder = || source.recorder().ok_or_else(|| unsupported("profiles in an internal session"));
    match kind {
        ShowKind::Databases => Ok(catalog::databases(source)),
        ShowKind::Tables { full, schema } => catalog::tables(cx, source, schema.as_deref(), *full),
        ShowKind::OpenTables { .. } => Ok(Table::empty(&["Database", "Table", "In_use", "Name_locked"])),
        ShowKind::TableStatus { schema } => {
            // A dump asks for each table in turn, and a row is expensive.
            let is_wanted =
                |name: &str| !matches!(filter, Some(ShowFilter::Like(pattern)) if !like(name, pattern));
            catalog::table_status(cx, source, schema.as_deref(), is_wanted).await
        }
        ShowKind::Columns { full, table, .. } => columns::columns(cx, &session.schema(), table, *full),
        ShowKind::Indexes { table, .. } => columns::indexes(cx, source, &session.schema(), table),
        ShowKind::CreateTable(name) => catalog::create_table(cx, &session.schema(), name).await,
        ShowKind::CreateView(name) => catalog::create_view(cx, name),
        ShowKind::CreateDatabase { if_not_exists, name } => {
            cx.require_database(&name.to_lowercase())?;
            catalog::create_database(source, name, *if_not_exists)
        }
        ShowKind::CreateUser(user) => {
            let (column, statement) = cx.privileges.show_create_user(user)?;
            Ok(Table::of_text(&[&column], vec![vec![text(statement)]]))
        }
        ShowKind::CreateProcedure(name) => programs::create(cx, source, ProgramKind::Procedure, name),
        ShowKind::CreateFunction(name) => programs::create(cx, source, ProgramKind::Function, name),
        ShowKind::CreateTrigger(name) => programs::create(cx, source, ProgramKind::Trigger, name),
        ShowKind::CreateEvent(name) => programs::create(cx, source, ProgramKind::Event, name),
        ShowKind::CreateSequence(name) => catalog::create_sequence(cx, name),
        ShowKind::CreatePlacementPolicy(name) => placement::create(source, name),
        ShowKind::Variables { scope } => Ok(server::variables(session, source, *scope)),
        ShowKind::Status { scope } => Ok(server::status(source, *scope)),
        ShowKind::Warnings { limit } => server::warnings(cx, limit.as_ref(), false),
        ShowKind::Errors { limit } => server::warnings(cx, limit.as_ref(), true),
        ShowKind::WarningCount => Ok(server::warning_count(cx, "@@session.warning_count", false)),
        ShowKind::ErrorCount => Ok(server::warning_count(cx, "@@session.error_count", true)),
        ShowKind::Engines => Ok(server::engines()),
        ShowKind::Engine { name, what } => crate::engine_status::show(source, name, what).await,
        ShowKind::Charset => Ok(server::charsets(&cx.vars)),
        ShowKind::Collation => Ok(server::collations(&cx.vars)),
        ShowKind::ProcessList { full } => Ok(server::processlist(source, *full)),
        ShowKind::Grants { user, using } => {
            let (column, lines) = cx.privileges.show_grants(user.as_ref(), using)?;
            Ok(Table::of_text(&[&column], lines.into_iter().map(|line| vec![text(line)]).collect()))
        }
        ShowKind::Privileges => Ok(server::privileges()),
        ShowKind::Plugins => Ok(server::plugins(source)),
        ShowKind::Triggers { schema } => {
            programs::list(cx, source, ProgramKind::Trigger, schema.as_deref()).await
        }
        ShowKind::Events { schema } => {
            programs::list(cx, source, ProgramKind::Event, schema.as_deref()).await
        }
        ShowKind::ProcedureStatus => programs::list(cx, source, ProgramKind::Procedure, None).await,
        ShowKind::FunctionStatus => programs::list(cx, source, ProgramKind::Function, None).await,
        ShowKind::Profiles => Ok(crate::show_profiles(&*recorder()?)),
        ShowKind::Profile => Ok(crate::show_profile(&*recorder()?, &Default::default())),
        ShowKind::MasterStatus => {
            Ok(Table::empty(&["File", "Position", "Binlog_Do_DB", "Binlog_Ignore_DB", "Executed_Gtid_Set"]))
        }
        ShowKind::BinaryLogs => Ok(Table::empty(&["Log_name", "File_size", "Encrypted"])),
        ShowKind::ReplicaStatus => Ok(Table::empty(&["Slave_IO_State", "Master_Host", "Master_User"])),
        ShowKind::Builtins => Ok(Table::empty(&["Supported_builtin_functions"])),
        ShowKind::TableRegions { table, partitions, index } => {
            regions::table_regions(cx, table, partitions, index.as_ref()).await
        }
        ShowKind::Stats(what) => stats::stats(source, what),
        ShowKind::Config => Box::pin(crate::config::show(source)).await,
        ShowKind::Placement => placement::all(source).await,
        ShowKind::PlacementLabels => placement::labels(source).await,
        ShowKind::PlacementOfDatabase(name) => placement::of_database(cx, source, name).await,
        ShowKind::PlacementOfTable { table, partition } => {
            placement::of_table(cx, source, table, partition.as_ref()).await
        }
        ShowKind::Bindings { scope } => Ok(session.bindings(*scope)),
    }
}

/// Applies LIKE; WHERE is the session's, which can plan expressions.
pub fn filter_like(table: &mut Table, filter: Option<&ShowFilter>) {
    let Some(ShowFilter::Like(pattern)) = filter else { return };
    let column = table.like_column;
    table.rows.retain(|row| match row.get(column) {
        Some(Datum::Bytes(value)) => like(&String::from_utf8_lossy(value), pattern),
        Some(Datum::Null) | None => false,
        Some(_) => true,
    });
}

/// A number in the LIMIT of SHOW WARNINGS.
fn literal_u64(expr: &Expr) -> Option<u64> {
    match expr {
        Expr::Literal(ast::Literal::Int(value)) => u64::try_from(*value).ok(),
        Expr::Literal(ast::Literal::UInt(value)) => Some(*value),
        _ => None,
    }
}
