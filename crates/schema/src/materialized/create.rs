//! CREATE MATERIALIZED VIEW, and the checks of a query that each refresh repeats.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::internal::{MaterializedView, RefreshSchedule};
use tidewater_catalog::{ColumnInfo, DbInfo, TableInfo};
use tidewater_codec::ColumnId;
use tidewater_ddl::StagedTable;
use tidewater_expr::internal::{Dependencies, record};
use tidewater_parser::ast::{
    CreateMaterializedView, Expr, IndexDef, Literal, ObjectName, Query, SelectItem, Statement,
    TableConstraint, Temporary,
};
use tidewater_parser::visit::{Visitor, walk};
use tidewater_planner::{OutputColumn, PhysicalPlan};
use tidewater_statement::error::{from_ddl, unsupported};
use tidewater_statement::{Planned, StatementContext};
use tidewater_txn::internal::is_tikv;
use tidewater_types::internal::{EVALUATION_SETTINGS, portable_name};
use tidewater_types::{Collation, ErrorCode, FieldType, SqlError, SqlMode, TypeCode, TypeFlags, deeper};

use super::RefreshHost;
use super::refresh::Method;
use super::shape::{HIDDEN_PREFIX, Role, Shape};
use super::sql::{KEY_BYTES_MAX, failure, is_plain_integer, parse, query};
use super::statements::{apply_options, check_timing, refresh_now};
use crate::create::{define_table, publish_staged_table};
use crate::host::SchemaHost;
use crate::jobs::number_table;
use crate::lookup::{check_right, writable_database};
use crate::program::chosen_definer;
use crate::selected::stored_type;
use crate::view_text::{Definition, check_name, check_variables, view_definition};

/// The functions that describe the calling session. That of a refresh is not the creator's.
const SESSION_FUNCTIONS: [&str; 9] = [
    "connection_id",
    "database",
    "found_rows",
    "last_insert_id",
    "row_count",
    "schema",
    "session_user",
    "system_user",
    "user",
];

pub(super) async fn create(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    refresher: &mut dyn RefreshHost,
    name: &ObjectName,
    create: &CreateMaterializedView,
    sql: &str,
) -> Result<(), SqlError> {
    let schema = cx.services.schema();
    let database = writable_database(cx, &schema, name.schema.as_deref())?;
    check_right(cx, &database, &name.name, Rights::CREATE_VIEW, "CREATE VIEW")?;
    check_right(cx, &database, &name.name, Rights::CREATE, "CREATE")?;
    check_name(&name.name, ErrorCode::WrongTableName)?;
    if schema.table(database.name.lower(), &name.name).is_some() {
        let exists = SqlError::with(ErrorCode::TableExistsError, &[&name.name.as_str()]);
        if !create.if_not_exists {
            return Err(exists);
        }
        cx.warnings.push_note(exists.code, exists.message);
        return Ok(());
    }
    let (view, columns) = define(cx, host, &database, create)?;
    let mut table = build_table(cx, &database, name, &view, columns, &create.indexes)?;
    number_table(cx, &mut table, Temporary::No).await?;
    let (ddl, id, table) = (&cx.services.ddl, table.id, Arc::new(table));
    let _staged = StagedTable::create(ddl, database.id, &table).await.map_err(from_ddl)?;
    let stored = ddl.with_meta(|meta| {
        let view = view.clone();
        Box::pin(async move { meta.put_materialized_view(id, &view) })
    });
    stored.await.map_err(from_ddl)?;
    refresh_now(cx, refresher, id, &view, Method::Staged(&database, &table)).await?;
    Box::pin(publish_staged_table(cx, host, &database, &table, sql)).await?;
    if let Some(reason) = &view.reason {
        let note = not_incremental(reason);
        cx.warnings.push_note(note.code, note.message);
    }
    Ok(())
}

/// Returns the record of a view, and its columns except for the key.
fn define(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    database: &DbInfo,
    create: &CreateMaterializedView,
) -> Result<(MaterializedView, Vec<ColumnInfo>), SqlError> {
    if create.query.into.is_some() {
        return Err(SqlError::with(ErrorCode::ViewSelectClause, &[&"INTO"]));
    }
    check_variables(&create.query)?;
    check_session_functions(&create.query)?;
    let planned = host.plan(&Statement::Query(Box::new(create.query.clone())), cx.eval.sql_mode)?;
    check_plan(&planned)?;
    // The statements of a dump have settings.
    if !create.settings.is_empty()
        && let Some(view) = planned.tables().find(|table| is_placeholder(table))
    {
        let name = &view.name;
        return Err(failure(format!(
            "View '{name}' is still the placeholder of a dump; create the materialized view after it"
        )));
    }
    if !create.columns.is_empty() && create.columns.len() != planned.plan.output.len() {
        return Err(SqlError::with(ErrorCode::ViewWrongList, &[]));
    }
    let home = cx.current_db.as_deref().unwrap_or(database.name.as_str());
    let Definition { select, columns: names } =
        view_definition(&planned.schema, &create.query, &planned.plan.output, &create.columns, home, false)?;
    if let Some(name) = names.iter().find(|name| name.to_lowercase().starts_with(HIDDEN_PREFIX)) {
        return Err(SqlError::with(ErrorCode::WrongColumnName, &[name]));
    }
    let mut view = new_view(cx, select);
    if cx.privileges.account.is_some() || create.definer.is_some() {
        view.definer = Some(chosen_definer(cx, host, create.definer.as_ref())?);
    }
    let mut types: Vec<FieldType> = planned.plan.output.iter().map(column_type).collect();
    let plan = &mut |query: &Statement| host.plan(query, cx.eval.sql_mode);
    match (create.options.is_fast != Some(false)).then(|| fast_shape(cx, plan, &view.select)) {
        Some(Ok((shape, all_types))) => {
            make_incremental(&mut view, shape);
            types = all_types;
        }
        Some(Err(reason)) if create.options.is_fast.is_some() => return Err(not_incremental(&reason)),
        Some(Err(reason)) => view.reason = Some(reason),
        None => {}
    }
    check_timing(&view, create.options)?;
    apply_options(&mut view, create.options);
    let column = |(at, own): (usize, FieldType)| {
        let name = names.get(at).cloned().unwrap_or_else(|| format!("{HIDDEN_PREFIX}{}", at + 1));
        ColumnInfo { invisible: at >= names.len(), ..ColumnInfo::new(ColumnId(0), name.as_str(), 0, own) }
    };
    Ok((view, types.into_iter().enumerate().map(column).collect()))
}

/// Whether a view is `SELECT 1 AS a, 1 AS b`, which `mysqldump` creates for each view before it defines any.
fn is_placeholder(table: &TableInfo) -> bool {
    let Some(Ok(Statement::Query(query))) = table.view.as_ref().map(|view| parse(&view.select)) else {
        return false;
    };
    let is_dummy = |item: &SelectItem| {
        matches!(item, SelectItem::Expr { expr: Expr::Literal(Literal::Int(1) | Literal::Null), .. })
    };
    query.as_select().is_some_and(|select| select.from.is_empty() && select.items.iter().all(is_dummy))
}

/// Plans a query in the session.
type PlanQuery<'a> = dyn FnMut(&Statement) -> Result<Planned, SqlError> + 'a;

/// Returns the record and the column types that a view would get, if it can be refreshed incrementally. The tables of
/// `select` must be qualified.
pub fn proposed_view(
    cx: &StatementContext,
    plan: &mut PlanQuery<'_>,
    select: &str,
) -> Option<(MaterializedView, Vec<FieldType>)> {
    let (shape, types) = fast_shape(cx, plan, select).ok()?;
    let mut view = new_view(cx, select.to_owned());
    make_incremental(&mut view, shape);
    Some((view, types))
}

fn new_view(cx: &StatementContext, select: String) -> MaterializedView {
    let mut view = MaterializedView::default();
    (view.format, view.select, view.allows_rewrite) = (MaterializedView::FORMAT, select, true);
    view.settings =
        EVALUATION_SETTINGS.map(|name| (name.to_owned(), cx.vars.by_name(name).to_owned())).into();
    // SYSTEM may be another zone on the node that refreshes the view.
    view.settings.insert("time_zone".to_owned(), portable_name(cx.eval.time_zone()));
    view
}

fn make_incremental(view: &mut MaterializedView, shape: Shape) {
    view.sources = shape.sources.iter().map(|own| (own.database.clone(), own.table.name.clone())).collect();
    view.fast_select = Some(query(shape.select).to_string());
    view.schedule = RefreshSchedule::Continuous;
}

/// Returns the shape of a query with the types of its columns, or why it has none.
fn fast_shape(
    cx: &StatementContext,
    plan: &mut PlanQuery<'_>,
    select: &str,
) -> Result<(Shape, Vec<FieldType>), String> {
    if is_tikv(&cx.services.client) {
        return Err("TiKV stores have no change feed".to_owned());
    }
    if cx.eval.sql_mode.contains(SqlMode::PAD_CHAR_TO_FULL_LENGTH) {
        return Err("the SQL mode PAD_CHAR_TO_FULL_LENGTH is set".to_owned());
    }
    let unplannable =
        |error: SqlError| format!("its parts cannot be evaluated separately: {}", error.message);
    let mut statement = parse(select).map_err(unplannable)?;
    // An appended key can need further items, depending on its type.
    let (shape, mut types) = loop {
        let planned = plan(&statement).map_err(unplannable)?;
        let types: Vec<FieldType> = planned.plan.output.iter().map(column_type).collect();
        let shape = Shape::of(&statement, &types, &planned.schema)?;
        if shape.select.items.len() == types.len() {
            break (shape, types);
        }
        statement = query(shape.select);
    };
    for (role, own) in shape.roles.iter().zip(&mut types) {
        if matches!(role, Role::LowSpelling | Role::HighSpelling { .. }) {
            *own = FieldType::new(TypeCode::LongBlob).with_collation(Collation::Binary);
        }
    }
    let (planned, reads) = record(&cx.eval, || plan(&query(shape.scalar_expressions())));
    if reads.dependencies().contains(Dependencies::DATE)
        || reads_date(&planned.map_err(unplannable)?.plan.root)
    {
        return Err("it depends on the current date".to_owned());
    }
    Ok((shape, types))
}

/// A conversion from TIME to a date uses the current date, although no function in the query shows that.
fn reads_date(plan: &PhysicalPlan) -> bool {
    let exprs = if let PhysicalPlan::Projection(node) = plan { &node.exprs[..] } else { &[] };
    exprs.iter().any(|expr| Dependencies::of(expr).contains(Dependencies::DATE))
        || plan.children().into_iter().any(|child| deeper(|| reads_date(child)))
}

fn build_table(
    cx: &StatementContext,
    database: &DbInfo,
    name: &ObjectName,
    view: &MaterializedView,
    mut columns: Vec<ColumnInfo>,
    indexes: &[IndexDef],
) -> Result<TableInfo, SqlError> {
    if indexes.iter().any(IndexDef::is_vector) {
        return Err(unsupported("a vector index in CREATE MATERIALIZED VIEW"));
    }
    let mut definition = String::new();
    if view.fast_select.is_some() {
        let key = MaterializedView::KEY_COLUMN;
        definition =
            format!("({key} VARBINARY({KEY_BYTES_MAX}) NOT NULL INVISIBLE, PRIMARY KEY ({key}) CLUSTERED)");
        // This only gives the key its position.
        columns.push(ColumnInfo::new(ColumnId(0), key, 0, FieldType::binary_string()));
    }
    let Statement::CreateTable(mut create) = parse(&format!("CREATE TABLE t {definition} AS SELECT 1"))?
    else {
        unreachable!("the statement creates a table")
    };
    create.name = name.clone();
    create.constraints.extend(indexes.iter().cloned().map(TableConstraint::Index));
    let mut table = define_table(cx, database, &create, &columns)?;
    table.placement_policy.clone_from(&database.placement_policy);
    Ok(table)
}

fn column_type(field: &OutputColumn) -> FieldType {
    let mut own = stored_type(&field.field_type);
    own.flags.remove(TypeFlags::NOT_NULL | TypeFlags::ON_UPDATE_NOW | TypeFlags::NO_DEFAULT_VALUE);
    if own.code == TypeCode::String && field.org_table.is_empty() {
        // CHAR would pad or trim a computed value.
        own.code = TypeCode::VarChar;
    }
    own
}

/// Refuses a query that has effects, or whose tables have no snapshots.
pub(super) fn check_plan(planned: &Planned) -> Result<(), SqlError> {
    if let Some(table) = planned.tables().find(|table| table.id.is_temporary() || table.id.is_of_session()) {
        return Err(SqlError::with(ErrorCode::ViewSelectTmptable, &[&table.name]));
    }
    let traits = &planned.plan.traits;
    let refused = [
        (traits.takes_locks, "lock rows"),
        (traits.calls_functions, "call stored functions"),
        (traits.reads_virtual_tables, "read system views or files"),
    ];
    refused.iter().find(|(is_used, _)| *is_used).map_or(Ok(()), |(_, what)| {
        Err(SqlError::new(
            ErrorCode::NotSupportedYet,
            format!("The query of a materialized view cannot {what}"),
        ))
    })
}

fn check_session_functions(view: &Query) -> Result<(), SqlError> {
    struct Search(Option<String>);
    impl Visitor for Search {
        fn expression(&mut self, expr: &Expr) {
            if let Expr::Function(call) = expr
                && call.schema.is_none()
                && SESSION_FUNCTIONS.contains(&call.name.as_str())
            {
                self.0 = Some(call.name.to_uppercase());
            }
        }
    }
    let mut search = Search(None);
    walk(&mut Statement::Query(Box::new(view.clone())), &mut search);
    search.0.map_or(Ok(()), |name| {
        let message = format!("The query of a materialized view cannot call {name}()");
        Err(SqlError::new(ErrorCode::NotSupportedYet, message))
    })
}

/// Fails if storing the result of a query would convert it. A value that is merely too large fails when it is stored.
pub(super) fn check_columns(table: &TableInfo, planned: &Planned, count: usize) -> Result<(), SqlError> {
    const ADVICE: &str = "drop the materialized view and create it again";
    if planned.plan.output.len() != count {
        return Err(failure(format!("The query returns another number of columns; {ADVICE}")));
    }
    for (column, field) in table.public_columns().zip(&planned.plan.output) {
        let (old, new) = (&column.field_type, &column_type(field));
        let pads =
            |own: &FieldType| (own.code == TypeCode::String && own.is_binary_string()).then_some(own.length);
        let width = |own: &FieldType| {
            (own.code == TypeCode::Bit || own.flags.contains(TypeFlags::ZEROFILL)).then_some(own.length)
        };
        let fits = match old.is_string() && new.is_string() {
            _ if width(old).zip(width(new)).is_some_and(|(old, new)| old != new) => false,
            true => {
                old.collation == new.collation
                    && (old.code != TypeCode::String || (new.code == old.code && pads(old) == pads(new)))
            }
            false if is_plain_integer(old) && is_plain_integer(new) => old.is_unsigned() == new.is_unsigned(),
            false => (old.code, old.decimals, &old.elements) == (new.code, new.decimals, &new.elements),
        };
        if !fits {
            let (name, old, new) = (&column.name, old.to_sql(), new.to_sql());
            return Err(failure(format!(
                "The type or collation of column '{name}' has changed ({old} to {new}); {ADVICE}"
            )));
        }
    }
    Ok(())
}

pub(super) fn not_incremental(reason: &str) -> SqlError {
    let message = format!("The materialized view cannot be refreshed incrementally because {reason}");
    SqlError::new(ErrorCode::NotSupportedYet, message)
}
