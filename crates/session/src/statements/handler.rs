//! HANDLER: each READ is a query for the rows behind the last one that was read, in the order of an index and of the
//! rows' own keys. So it sees what its transaction sees, and holds nothing between two statements.

use std::collections::BTreeMap;

use tidewater_accounts::Rights;
use tidewater_catalog::{InfoSchema, TableInfo, quote_identifier};
use tidewater_checks::{SessionView, calls_stored_function, check_scalar, is_strict};
use tidewater_codec::TableId;
use tidewater_executor::MemoryReservation;
use tidewater_parser::ast::{BinaryOp, Expr, HandlerPosition, HandlerRead, Ident, ObjectName, Statement};
use tidewater_parser::parse_one;
use tidewater_statement::Names;
use tidewater_types::internal::{Passes, passes};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, TimeZone, TypeCode};

use super::Evaluator;
use crate::error::{from_exec, unsupported, wrong_object};
use crate::prepared::Parameter;
use crate::result::{RecordSet, Source};

/// A table that is open, and where reading stands.
struct OpenHandler {
    table: ObjectName,
    /// The table's id and the time of its last schema change. A later change closes the handler.
    version: (TableId, u64),
    /// The columns of the order that was read last.
    order: Vec<String>,
    place: Place,
}

#[derive(Clone)]
enum Place {
    /// NEXT gives the first row, and PREV the last one.
    Nowhere,
    /// Reading has run off the end: backwards, if it is `true`.
    Beyond(bool),
    /// At the row with these values of the order's columns.
    At(Vec<Parameter>),
}

/// The tables of HANDLER .. OPEN, by their names in lower case.
#[derive(Default)]
pub(crate) struct Handlers(BTreeMap<String, OpenHandler>);

/// One HANDLER .. READ.
pub(crate) struct Reading<'s> {
    read: &'s HandlerRead,
    /// The query up to the condition on the position.
    head: String,
    order: Vec<String>,
    /// How many columns of the order belong to the index.
    key_parts: usize,
    place: Place,
    is_backward: bool,
}

impl Handlers {
    /// Closes the handlers whose tables have changed.
    pub(crate) fn close_outdated(&mut self, schema: &InfoSchema) {
        self.0.retain(|_, open| {
            let table =
                open.table.schema.as_ref().and_then(|database| schema.table(database, &open.table.name));
            table.is_some_and(|table| (table.id, table.update_ts) == open.version)
        });
    }

    pub(crate) fn open(
        &mut self,
        names: &Names,
        schema: &InfoSchema,
        name: &ObjectName,
        alias: Option<&Ident>,
    ) -> Result<(), SqlError> {
        let (database, table) = names.known_table(schema, name)?;
        names.privileges.check_table(&database, table.name.lower(), Rights::SELECT, "SELECT")?;
        if table.is_virtual() {
            return Err(SqlError::with(ErrorCode::WrongUsage, &[&"HANDLER OPEN", &database]));
        }
        if !table.is_base_table() {
            return Err(wrong_object(format!("'{database}.{}' is not BASE TABLE", table.name)));
        }
        let alias = alias.unwrap_or(&name.name);
        if self.0.contains_key(&alias.lower()) {
            return Err(SqlError::with(ErrorCode::NonuniqTable, &[&alias.as_str()]));
        }
        let version = (table.id, table.update_ts);
        let table = ObjectName { schema: Some(database.as_str().into()), name: name.name.clone() };
        self.0
            .insert(alias.lower(), OpenHandler { table, version, order: Vec::new(), place: Place::Nowhere });
        Ok(())
    }

    pub(crate) fn close(&mut self, name: &Ident) -> Result<(), SqlError> {
        self.0.remove(&name.lower()).map(drop).ok_or_else(|| not_open(name))
    }

    pub(crate) fn begin_read<'s>(
        &self,
        session: &dyn SessionView,
        read: &'s HandlerRead,
    ) -> Result<Reading<'s>, SqlError> {
        let open = self.0.get(&read.name.lower()).ok_or_else(|| not_open(&read.name))?;
        let (_, table) = session.names().known_table(&session.schema(), &open.table)?;
        let (order, key_parts) = order_of(&table, read)?;
        check_expressions(session, &table, read)?;
        let place = if order == open.order { open.place.clone() } else { Place::Nowhere };
        let is_backward = matches!(
            read.from,
            HandlerPosition::Prev
                | HandlerPosition::Last
                | HandlerPosition::Key(BinaryOp::Lt | BinaryOp::Le, _)
        );
        let mut head = format!("SELECT *, {} FROM {} AS {}", order.join(", "), open.table, read.name);
        head += &format!(
            " WHERE ({}) AND ",
            read.selection.as_ref().map_or("TRUE".to_owned(), ToString::to_string)
        );
        Ok(Reading { read, head, order, key_parts, place, is_backward })
    }

    /// Returns the rows of the query without the columns of the order, and moves the handler to the last of them.
    pub(crate) async fn finish_read(
        &mut self,
        reading: Reading<'_>,
        mut rows: RecordSet,
        mut memory: MemoryReservation,
    ) -> Result<RecordSet, SqlError> {
        let Reading { read, order, is_backward, .. } = reading;
        let fields = rows.fields().clone();
        let shown: Vec<usize> = (0..fields.len() - order.len()).collect();
        let (mut chunks, mut last) = (Vec::new(), None);
        while let Some(chunk) = rows.next().await? {
            memory.grow(chunk.memory_size()).map_err(from_exec)?;
            let value = |column: usize| {
                let field_type = fields[column].field_type.clone();
                Parameter { value: chunk.datum(chunk.num_rows() - 1, column, &field_type), field_type }
            };
            last = Some((shown.len()..fields.len()).map(value).collect());
            chunks.push(chunk.project(&shown));
        }
        if let Some(open) = self.0.get_mut(&read.name.lower()) {
            (open.order, open.place) = (order, last.map_or(Place::Beyond(is_backward), Place::At));
        }
        let source = Source::Held { chunks: chunks.into(), _memory: Some(memory) };
        Ok(RecordSet::new(fields[..shown.len()].into(), source, None))
    }
}

impl Reading<'_> {
    /// Returns the query for the rows, and its parameters.
    pub(crate) async fn query(
        &self,
        session: &mut dyn Evaluator,
    ) -> Result<(Statement, Vec<Parameter>), SqlError> {
        let Self { read, ref head, ref order, key_parts, ref place, is_backward } = *self;
        let mut values = session.state().0.statement.arguments.clone();
        let start = match (&read.from, place) {
            (HandlerPosition::Key(_, key), _) if key.len() > key_parts => {
                return Err(SqlError::with(ErrorCode::TooManyKeyParts, &[&key_parts]));
            }
            (HandlerPosition::Key(op, key), _) => {
                let mut found = Vec::new();
                for value in key {
                    let (value, field_type) = session.evaluate_expr(value).await?;
                    found.push(Parameter { value, field_type });
                }
                // The parameters of the key's expressions come before those of WHERE.
                values.drain(..values.len() - parameters_of(head));
                compared(order, *op, &found, None, &mut values)
            }
            (HandlerPosition::Next | HandlerPosition::Prev, Place::At(row)) => {
                let op = if is_backward { BinaryOp::Lt } else { BinaryOp::Gt };
                compared(order, op, row, Some(&session.vars().hot.time_zone), &mut values)
            }
            (HandlerPosition::Next | HandlerPosition::Prev, Place::Beyond(end)) if *end == is_backward => {
                "FALSE".to_owned()
            }
            _ => "TRUE".to_owned(),
        };
        let by: Vec<_> = order
            .iter()
            .map(|column| format!("{column}{}", if is_backward { " DESC" } else { "" }))
            .collect();
        let sql =
            format!("{head}({start}) ORDER BY {} LIMIT {}, {}", by.join(", "), read.limit.0, read.limit.1);
        let parsed = parse_one(&sql, &Default::default()).map_err(|error| error.to_sql_error())?;
        Ok((parsed.statement, values))
    }
}

fn check_expressions(
    session: &dyn SessionView,
    table: &TableInfo,
    read: &HandlerRead,
) -> Result<(), SqlError> {
    let key = if let HandlerPosition::Key(_, key) = &read.from { &key[..] } else { &[] };
    if is_strict(session)
        && key.iter().chain(&read.selection).any(|expr| calls_stored_function(session, expr))
    {
        return Err(unsupported("stored functions in HANDLER ... READ"));
    }
    key.iter().try_for_each(|value| match value {
        Expr::Column(column) if table.public_column(&column.name).is_some() => {
            Err(SqlError::with(ErrorCode::WrongArguments, &[&"HANDLER ... READ"]))
        }
        _ => check_scalar(value),
    })
}

/// The quoted columns that put all rows in order, and how many of them are the index's.
fn order_of(table: &TableInfo, read: &HandlerRead) -> Result<(Vec<String>, usize), SqlError> {
    let primary: Vec<&str> = table.primary_key_columns().iter().map(|column| column.name.as_str()).collect();
    let own: Vec<&str> = match &read.index {
        None => Vec::new(),
        Some(name) if name.lower() == "primary" && !primary.is_empty() => primary.clone(),
        Some(name) => {
            let is_plain =
                |part: &tidewater_catalog::IndexColumn| table.public_column(part.name.as_str()).is_some();
            let index = table
                .ordered_indices()
                .find(|index| index.name.matches(name) && index.columns.iter().all(is_plain));
            let index = index.ok_or_else(|| {
                SqlError::with(ErrorCode::KeyDoesNotExist, &[&name.as_str(), &read.name.as_str()])
            })?;
            index.columns.iter().map(|part| part.name.as_str()).collect()
        }
    };
    let handle = if table.is_clustered() { primary } else { vec!["_tidb_rowid"] };
    let all = own.iter().chain(handle.iter().filter(|column| !own.contains(column)));
    Ok((all.map(|column| quote_identifier(column, '`')).collect(), own.len()))
}

/// The condition that the first columns compare so with a key, in an index's order: NULL is the lowest value.
/// `row_zone` is given if the key was read from a row, whose TIMESTAMP values are instants.
fn compared(
    columns: &[String],
    op: BinaryOp,
    key: &[Parameter],
    row_zone: Option<&TimeZone>,
    values: &mut Vec<Parameter>,
) -> String {
    let mut part = |column: &String, op: BinaryOp, value: &Parameter| {
        if let Some(text) = row_zone.and_then(|zone| compared_as_instant(column, op, value, zone)) {
            return text;
        }
        let text = match (op, value.value.is_null()) {
            (BinaryOp::Eq, true) => return format!("{column} IS NULL"),
            (BinaryOp::Gt | BinaryOp::Ge, true) => return format!("{column} IS NOT NULL"),
            (_, true) => return "FALSE".to_owned(),
            (BinaryOp::Eq, false) => format!("{column} = ?"),
            (BinaryOp::Gt | BinaryOp::Ge, false) => format!("{column} > ?"),
            (_, false) => format!("({column} < ? OR {column} IS NULL)"),
        };
        // A member of a row's ENUM or SET is compared by its number, as in the index.
        let is_member = matches!(value.field_type.code, TypeCode::Enum | TypeCode::Set)
            && matches!(value.value, Datum::UInt(_));
        let field_type = if is_member { FieldType::uint() } else { value.field_type.clone() };
        values.push(Parameter { value: value.value.clone(), field_type });
        text
    };
    let differing = if op == BinaryOp::Eq { 0..0 } else { 0..key.len() };
    let is_inclusive = matches!(op, BinaryOp::Eq | BinaryOp::Ge | BinaryOp::Le);
    let alternatives = differing.chain(is_inclusive.then_some(key.len())).map(|differs| {
        let parts = columns.iter().zip(key).take(differs + 1).enumerate();
        let parts = parts
            .map(|(at, (column, value))| part(column, if at < differs { BinaryOp::Eq } else { op }, value));
        parts.collect::<Vec<_>>().join(" AND ")
    });
    alternatives.collect::<Vec<_>>().join(" OR ")
}

/// Operators compare local times, which are not in the order of an index in the hour that occurs twice. Returns `None`
/// for all other values. The local bounds only narrow the scan.
fn compared_as_instant(column: &str, op: BinaryOp, value: &Parameter, zone: &TimeZone) -> Option<String> {
    let (Datum::Time(time), TypeCode::Timestamp) = (&value.value, value.field_type.code) else { return None };
    let Passes { first, change, second } = passes(zone, *time)?;
    let length_micros = zone.utc_micros(second).ok()? - zone.utc_micros(first).ok()?;
    let start = format!("TIMESTAMP '{}'", change.format(0));
    let end = format!("{start} + INTERVAL {length_micros} MICROSECOND");
    let micros = zone.utc_micros(*time).ok()?;
    let own = format!("UNIX_TIMESTAMP({column})");
    let instant = format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000);
    Some(match op {
        BinaryOp::Eq => format!("{column} >= {start} AND {column} < {end} AND {own} = {instant}"),
        BinaryOp::Gt => format!("{column} >= {start} AND {own} > {instant}"),
        _ => format!("({column} < {end} AND {own} < {instant} OR {column} IS NULL)"),
    })
}

/// How many `?` the beginning of a query has.
fn parameters_of(head: &str) -> usize {
    parse_one(&format!("{head}TRUE"), &Default::default()).map_or(0, |parsed| parsed.parameters)
}

fn not_open(name: &str) -> SqlError {
    SqlError::with(ErrorCode::UnknownTable, &[&name, &"HANDLER"])
}
