//! Stored generated columns that one server computes again while the other keeps them.
//!
//! MySQL computes all of them if it copies the table, under the settings of the statement, and otherwise
//! none. This server computes those whose inputs change. The results agree if computing a column gives the
//! values that it has.

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_ddl::define::build_field_type;
use tidewater_parser::ast::{
    AlterAction, ColumnDef, ColumnOption, Expr, IndexKind, TableConstraint, TableOption, TypeName,
};
use tidewater_portable::internal::{is_recollated_in_place, may_use_zone, with_inputs, zerofill_width};
use tidewater_types::{Charset, Collation, FieldType, SqlMode, TypeCode};

use super::Change;
use super::conversion::Class;
use crate::failure::Failure;
use crate::source::{identifier, literal};
use crate::statement::local::Local;
use crate::statement::probe::Probe;
use crate::statement::settings::truncates_times;
use crate::statement::tokens::Tokens;

/// `time_zone` is that of the statement. The source logs it only if the statement has used it.
pub(super) async fn check(change: &mut Change<'_>, time_zone: Option<&str>) -> Result<(), Failure> {
    let (local, table) = (change.local, change.table);
    let stored: Vec<&ColumnInfo> = table
        .public_columns()
        .filter(|column| column.generated_stored && !is_dropped(local, column))
        .collect();
    let forces_copy = forces_copy(change);
    if forces_copy || !local.actions().iter().all(keeps_rows) {
        for column in stored.iter().copied() {
            check_padding(change, column.name.as_str(), vec![column]).await?;
            check_current(change, column, time_zone).await?;
        }
    }
    if !forces_copy {
        for column in with_inputs(table, stored) {
            check_inputs(change, column).await?;
        }
    }
    for (column, old_name) in local.columns() {
        for option in &column.options {
            match option {
                ColumnOption::Default { value, .. } if old_name.is_none() => {
                    check_new(change, column.name.as_str(), value).await?;
                }
                ColumnOption::Generated { expr, stored: true, .. } => {
                    check_new(change, column.name.as_str(), expr).await?;
                }
                _ => {}
            }
        }
    }
    Ok(())
}

/// The local statement has lost its ALGORITHM clause.
fn forces_copy(change: &Change<'_>) -> bool {
    let mut tokens = Tokens::new(change.query, &change.query.sql);
    while tokens.seek(&["ALGORITHM"]).is_some() {
        tokens.eat(&["="]);
        if tokens.is_at(&["COPY"]) {
            return true;
        }
    }
    false
}

/// Whether both InnoDB and this server are known to perform an action without computing existing columns.
fn keeps_rows(action: &AlterAction) -> bool {
    use AlterAction as A;
    let is_plain = |column: &ColumnDef| {
        !column.options.iter().any(|option| {
            matches!(
                option,
                ColumnOption::Default { parenthesised: true, .. }
                    | ColumnOption::Generated { stored: true, .. }
                    | ColumnOption::AutoIncrement
                    | ColumnOption::PrimaryKey { .. }
                    | ColumnOption::Check(_)
            )
        })
    };
    match action {
        A::AddColumn { column, .. } => is_plain(column),
        A::AddConstraint(TableConstraint::Index(index)) => index.kind != IndexKind::Primary,
        A::Options(options) => options.iter().all(|option| match option {
            TableOption::Engine(name) => name.eq_ignore_ascii_case("InnoDB"),
            _ => true,
        }),
        A::DropColumn { .. }
        | A::DropIndex { .. }
        | A::DropForeignKey { .. }
        | A::DropCheck(_)
        | A::SetDefault { .. }
        | A::DropDefault(_)
        | A::AlterIndex { .. }
        | A::RenameColumn { .. }
        | A::RenameIndex { .. }
        | A::RenameTable(_)
        | A::Keys(_)
        | A::Force
        | A::AddPartitions(_)
        | A::DropPartitions { .. }
        | A::TruncatePartitions(_) => true,
        _ => false,
    }
}

/// Refuses values that their writers have computed under other settings than the statement's.
async fn check_current(
    change: &mut Change<'_>,
    column: &ColumnInfo,
    time_zone: Option<&str>,
) -> Result<(), Failure> {
    let (local, table) = (change.local, change.table);
    let involved = with_inputs(table, vec![column]);
    let mut zones: Vec<&str> = Vec::new();
    if may_use_zone(table, column) {
        zones.extend(time_zone);
        // After a change of an input, this server uses the zone in which the column was defined.
        if involved.iter().skip(1).any(|input| may_change(local, input)) {
            zones.push(column.generated_zone.as_deref().unwrap_or("+00:00"));
        }
    } else if !involved.iter().all(|own| is_number(&own.field_type)) {
        // Strings can be padded, and times rounded. Numbers are left out, because the mathematical functions of two
        // servers may differ in the last digit.
        zones.push("+00:00");
    }
    let mode = if truncates_times(change.query) { "TIME_TRUNCATE_FRACTIONAL" } else { "" };
    for zone in zones {
        let mut probe = Probe::new(change.cx)?;
        probe.run(&format!("SET sql_mode = '{mode}', time_zone = {}", literal(zone))).await?;
        if has_other_values(&mut probe, change, column).await? {
            return Err(change.refusal(&format!(
                "column '{}' has values from another time zone or sql_mode, which a copy replaces",
                column.name
            )));
        }
    }
    Ok(())
}

/// Whether computing a column under the settings of the probe would change one of its values.
///
/// No cast converts as an assignment does, so the results are assigned to a temporary column of the same type.
async fn has_other_values(
    probe: &mut Probe,
    change: &Change<'_>,
    column: &ColumnInfo,
) -> Result<bool, Failure> {
    let (table, stored) = (change.qualified_name(), identifier(column.name.as_str()));
    // A temporary table would hide a stored one of the same name.
    let name = if change.table.name.matches("pairs") { "other_pairs" } else { "pairs" };
    let pairs = format!("{}.{name}", identifier(change.database));
    let computed = format!("({})", column.generated_expr);
    probe.run("SET sql_require_primary_key = 0, autocommit = 1").await?;
    probe
        .run(&format!(
            "CREATE TEMPORARY TABLE {pairs} SELECT {stored} AS a, {stored} AS b FROM {table} LIMIT 0"
        ))
        .await?;
    let candidates = format!("SELECT {stored}, {computed} FROM {table} WHERE {}", differ(&stored, &computed));
    probe.run(&format!("INSERT INTO {pairs} (a, b) {candidates}")).await?;
    Ok(probe.has_rows(&format!("SELECT 1 FROM {pairs} WHERE {} LIMIT 1", differ("a", "b"))).await?)
}

/// A comparison alone follows the collation, and the text of a FLOAT has only six digits.
fn differ(one: &str, other: &str) -> String {
    format!("NOT (CAST({one} AS BINARY) <=> CAST({other} AS BINARY) AND {one} <=> {other})")
}

/// Refuses a change of an input that the source makes in place, if the column gets other values by it.
async fn check_inputs(change: &mut Change<'_>, column: &ColumnInfo) -> Result<(), Failure> {
    let (local, table) = (change.local, change.table);
    let problem = |what: &str| {
        format!("the source may keep the values of column '{}' although an input changes {what}", column.name)
    };
    let (mut selected, mut is_recollated) = (Vec::new(), false);
    for input in direct_inputs(table, column) {
        let (name, from) = (identifier(input.name.as_str()), &input.field_type);
        if let Some(ColumnDef { data_type, .. }) = redefinition(local, input)
            && let Ok(to) = build_field_type(input.name.as_str(), data_type, table.default_collation())
            && zerofill_width(from) != zerofill_width(&to)
        {
            change.refuse_if(&format!("{name} IS NOT NULL"), &problem("its ZEROFILL")).await?;
        }
        match new_collation(change, input).filter(|to| is_recollated_in_place(from.collation, *to)) {
            Some(to) => {
                let [charset, collation] = [to.charset().name(), to.name()].map(identifier);
                selected.push(format!("CONVERT({name} USING {charset}) COLLATE {collation} AS {name}"));
                is_recollated = true;
            }
            None => selected.push(name),
        }
    }
    if !is_recollated {
        return Ok(());
    }
    // No input has the column's own name.
    let (name, value) =
        (identifier(column.name.as_str()), format!("CAST(({}) AS BINARY)", column.generated_expr));
    let rows = format!("SELECT {}, {value} AS {name} FROM {}", selected.join(", "), change.qualified_name());
    let question = format!("SELECT 1 FROM ({rows}) t WHERE NOT ({name} <=> {value}) LIMIT 1");
    if change.probe.has_rows(&question).await? {
        Err(change.refusal(&problem("its collation")))
    } else {
        Ok(())
    }
}

fn direct_inputs<'t>(table: &'t TableInfo, column: &ColumnInfo) -> Vec<&'t ColumnInfo> {
    let names = column.dependencies.iter().flatten().filter(|_| column.is_generated());
    names.filter_map(|(name, _)| table.column(name)).collect()
}

/// Returns the collation that the statement gives to a text column, unless that ceases to be a string.
fn new_collation(change: &Change<'_>, column: &ColumnInfo) -> Option<Collation> {
    if !matches!(Class::of_column(&column.field_type), Class::Text | Class::Members) {
        return None;
    }
    let utf8mb4 = change.query.utf8mb4_collation.and_then(Collation::from_id);
    let named = |charset: Option<&str>, collation: Option<&str>| {
        let default =
            |own: Charset| own.default_collation_with(utf8mb4.unwrap_or(Collation::Utf8mb4GeneralCi));
        collation.and_then(Collation::from_name).or(charset.and_then(Charset::from_name).map(default))
    };
    let (mut charset, mut collation) = (None, None);
    for action in change.local.actions() {
        match action {
            AlterAction::ConvertCharset { charset: to, collation: rules } => {
                let schema = change.cx.db.info_schema();
                let inherited = schema.database(change.database).map(|home| home.default_collation());
                return named(to.as_deref(), rules.as_deref()).or(inherited);
            }
            AlterAction::Options(options) => {
                for option in options {
                    match option {
                        TableOption::Charset(name) => charset = Some(name.as_str()),
                        TableOption::Collate(name) => collation = Some(name.as_str()),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
    let to = &redefinition(change.local, column)?.data_type;
    match Class::of_definition(to) {
        Class::Binary => Some(Charset::Binary.default_collation()),
        Class::Text | Class::Members => {
            let own = named(to.charset.as_deref(), to.collation.as_deref()).or(named(charset, collation));
            let own = own.unwrap_or_else(|| change.table.default_collation());
            Some(if to.binary { own.charset().bin_collation() } else { own })
        }
        _ => None,
    }
}

/// Refuses an expression that is computed for the existing rows if it needs a mode that a backfill ignores.
async fn check_new(change: &mut Change<'_>, name: &str, expr: &Expr) -> Result<(), Failure> {
    let table = change.table;
    let (mut pending, mut casts_time) = (vec![expr], false);
    let mut inputs: Vec<&ColumnInfo> = Vec::new();
    while let Some(part) = pending.pop() {
        match part {
            Expr::Column(input) => inputs.extend(table.column(input.name.as_str())),
            Expr::Cast { to, .. } => casts_time |= matches!(to.name, TypeName::DateTime | TypeName::Time),
            _ => {}
        }
        pending.extend(part.children());
    }
    if casts_time && truncates_times(change.query) {
        let problem = format!("a cast in column '{name}' truncates fractional seconds only on the source");
        for input in inputs.iter().copied() {
            if input.field_type.fsp() > 0 {
                let condition = format!("MICROSECOND({}) <> 0", identifier(input.name.as_str()));
                change.refuse_if(&condition, &problem).await?;
            }
        }
    }
    check_padding(change, name, inputs).await
}

/// This server never pads the inputs of a column.
async fn check_padding(change: &mut Change<'_>, name: &str, read: Vec<&ColumnInfo>) -> Result<(), Failure> {
    if !change.local.sql_mode.contains(SqlMode::PAD_CHAR_TO_FULL_LENGTH) {
        return Ok(());
    }
    let (table, problem) =
        (change.table, format!("the values of column '{name}' depend on PAD_CHAR_TO_FULL_LENGTH"));
    for input in with_inputs(table, read) {
        if is_char(&input.field_type) {
            let condition =
                format!("CHAR_LENGTH({}) < {}", identifier(input.name.as_str()), input.field_type.length);
            change.refuse_if(&condition, &problem).await?;
        }
    }
    Ok(())
}

fn is_number(column: &FieldType) -> bool {
    matches!(Class::of_column(column), Class::Integer | Class::Decimal | Class::Float | Class::Double)
}

fn is_char(column: &FieldType) -> bool {
    column.code == TypeCode::String && column.is_text()
}

fn is_dropped(local: &Local, column: &ColumnInfo) -> bool {
    local.actions().iter().any(|action| match action {
        AlterAction::DropColumn { name, .. } => column.name.matches(name.as_str()),
        _ => false,
    })
}

/// Whether the statement redefines a column, other than an ordinary TIMESTAMP that keeps its values.
fn may_change(local: &Local, column: &ColumnInfo) -> bool {
    let Some(new) = redefinition(local, column) else { return false };
    let (from, to) = (&column.field_type, &new.data_type);
    let replaces_values = |option: &ColumnOption| match option {
        ColumnOption::NotNull | ColumnOption::PrimaryKey { .. } => !from.is_not_null(),
        ColumnOption::Generated { .. } => true,
        _ => false,
    };
    from.code != TypeCode::Timestamp
        || to.name != TypeName::Timestamp
        || to.length.unwrap_or(0) != u32::from(from.fsp())
        || column.is_generated()
        || new.options.iter().any(replaces_values)
}

fn redefinition<'l>(local: &'l Local, column: &ColumnInfo) -> Option<&'l ColumnDef> {
    let mut defined = local.columns().into_iter();
    defined.find(|(_, old_name)| old_name.is_some_and(|name| column.name.matches(name))).map(|(new, _)| new)
}
