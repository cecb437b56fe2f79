//! The statements on materialized views.

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_catalog::internal::{MaterializedView, RefreshSchedule};
use tidewater_catalog::{JobKind, TableInfo, quote_identifier, show_create_table};
use tidewater_codec::TableId;
use tidewater_ddl::internal::alter_materialized_view;
use tidewater_parser::ast::{
    IndexKind, MaterializedViewAction as Action, MaterializedViewCommand, MaterializedViewOptions,
    RefreshTiming, Statement, TableConstraint,
};
use tidewater_statement::error::{from_ddl, from_exec, no_such_table, unsupported, wrong_object};
use tidewater_statement::{ResultTable, StatementContext, text};
use tidewater_types::{ErrorCode, SqlError};

use super::RefreshHost;
use super::check::check;
use super::create::{create, not_incremental};
use super::refresh::{Method, refresh};
use super::sql::parse;
use crate::host::SchemaHost;
use crate::jobs::run_job;

/// Checks the privileges for a statement and runs it. The caller has done the implicit commit.
pub fn run_materialized_view<'a>(
    cx: &'a StatementContext,
    host: &'a mut dyn SchemaHost,
    refresher: &'a mut dyn RefreshHost,
    command: &'a MaterializedViewCommand,
    sql: &'a str,
) -> BoxFuture<'a, Result<Option<ResultTable>, SqlError>> {
    Box::pin(async move {
        let name = &command.name;
        let (right, verb) = match &command.action {
            Action::Create(clauses) => {
                return create(cx, host, refresher, name, clauses, sql).await.map(|()| None);
            }
            Action::Drop { .. } => (Rights::DROP, "DROP"),
            Action::ShowCreate => (Rights::SHOW_VIEW, "SHOW VIEW"),
            Action::Check => (Rights::SELECT, "SELECT"),
            _ => (Rights::ALTER, "ALTER"),
        };
        let (schema, home) = (cx.services.schema(), cx.database_name(name.schema.as_deref())?);
        cx.privileges.check_table(&home.to_lowercase(), &name.name.lower(), right, verb)?;
        let Some((database, table)) = schema.database(&home).zip(schema.table(&home, &name.name)) else {
            let missing = no_such_table(&home, &name.name);
            if command.action != (Action::Drop { if_exists: true }) {
                return Err(missing);
            }
            cx.warnings.push_note(missing.code, missing.message);
            return Ok(None);
        };
        let Some(view) = schema.materialized_view(table.id) else {
            return Err(wrong_object(format!("'{}.{}' is not MATERIALIZED VIEW", database.name, table.name)));
        };
        match command.action {
            Action::Drop { .. } => run_job(cx, host, JobKind::DropTable, database, Some(table), sql).await?,
            Action::ShowCreate => {
                let row = vec![text(table.name.as_str()), text(create_text(table, view)?)];
                let names = ["Materialized View", "Create Materialized View"];
                return Ok(Some(ResultTable::of_text(&names, vec![row])));
            }
            Action::Check => {
                let checked = check(&cx.services, refresher, table.id, view);
                cx.interrupt.interruptible(Box::pin(checked)).await.map_err(from_exec)??
            }
            Action::Refresh { is_complete } => {
                let method = if is_complete { Method::Complete } else { Method::Cheapest };
                refresh_now(cx, refresher, table.id, view, method).await?
            }
            Action::Alter(options)
                if options.is_fast.is_none_or(|is_fast| is_fast == view.fast_select.is_some()) =>
            {
                check_timing(view, options)?;
                let change = move |view: &mut MaterializedView| apply_options(view, options);
                alter_materialized_view(&cx.services.ddl, database.id, table.id, change)
                    .await
                    .map_err(from_ddl)?
            }
            _ => return Err(unsupported("changing the refresh method of a materialized view")),
        }
        Ok(None)
    })
}

/// Refreshes a view unless the statement is killed first.
pub(super) async fn refresh_now(
    cx: &StatementContext,
    host: &mut dyn RefreshHost,
    id: TableId,
    view: &MaterializedView,
    method: Method<'_>,
) -> Result<(), SqlError> {
    cx.interrupt
        .interruptible(Box::pin(refresh(&cx.services, host, id, view, method)))
        .await
        .map_err(from_exec)?
        .map(drop)
}

pub(super) fn check_timing(
    view: &MaterializedView,
    options: MaterializedViewOptions,
) -> Result<(), SqlError> {
    match &view.reason {
        _ if view.fast_select.is_some() || options.timing != Some(RefreshTiming::Continuous) => Ok(()),
        Some(reason) => Err(not_incremental(reason)),
        None => Err(SqlError::new(
            ErrorCode::NotSupportedYet,
            "A complete refresh cannot be CONTINUOUS; use EVERY",
        )),
    }
}

pub(super) fn apply_options(view: &mut MaterializedView, options: MaterializedViewOptions) {
    view.allows_rewrite = options.allows_rewrite.unwrap_or(view.allows_rewrite);
    view.schedule = match options.timing {
        None => view.schedule,
        Some(RefreshTiming::Continuous) => RefreshSchedule::Continuous,
        Some(RefreshTiming::Every(secs)) => RefreshSchedule::Every(secs),
        Some(_) => RefreshSchedule::OnDemand,
    };
}

/// Returns a schedule as it is written in SQL.
pub fn schedule_text(schedule: RefreshSchedule) -> String {
    match schedule {
        RefreshSchedule::Continuous => "CONTINUOUS".to_owned(),
        RefreshSchedule::OnDemand => "ON DEMAND".to_owned(),
        RefreshSchedule::Every(secs) => {
            let mut units = [(86_400, "DAY"), (3600, "HOUR"), (60, "MINUTE")].into_iter();
            let (unit_secs, unit) =
                units.find(|(unit_secs, _)| secs % unit_secs == 0).unwrap_or((1, "SECOND"));
            format!("EVERY {} {unit}", secs / unit_secs)
        }
    }
}

/// Returns the statement that creates a view with its settings and indexes. A dump encloses it in a version comment,
/// so it contains no comment itself.
pub fn create_text(table: &TableInfo, view: &MaterializedView) -> Result<String, SqlError> {
    let quoted = |name: &str| quote_identifier(name, '`');
    let definer =
        view.definer.as_ref().map(|own| format!("DEFINER={}@{} ", quoted(&own.user), quoted(&own.host)));
    let mut elements: Vec<String> =
        table.visible_columns().map(|column| quoted(column.name.as_str())).collect();
    let as_table = show_create_table(table, Default::default(), &Default::default());
    if table.public_indices().any(|index| !index.primary)
        && let Statement::CreateTable(create) = parse(&as_table)?
    {
        elements.extend(create.constraints.iter().filter_map(|constraint| match constraint {
            TableConstraint::Index(index) if index.kind != IndexKind::Primary && !index.is_vector() => {
                Some(index.to_string())
            }
            _ => None,
        }));
    }
    let setting = |(name, value): (&String, &String)| format!("{name}={}", quote_identifier(value, '\''));
    Ok(format!(
        "CREATE {}MATERIALIZED VIEW {} ({}) REFRESH {} {} {} QUERY REWRITE SETTINGS ({}) AS {}",
        definer.unwrap_or_default(),
        quoted(table.name.as_str()),
        elements.join(","),
        if view.fast_select.is_some() { "FAST" } else { "COMPLETE" },
        schedule_text(view.schedule),
        if view.allows_rewrite { "ENABLE" } else { "DISABLE" },
        view.settings.iter().map(setting).collect::<Vec<_>>().join(","),
        view.select
    ))
}
