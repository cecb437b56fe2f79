//! Builds the statements of a refresh. Values are always parameters, so that none is converted to text.

use std::sync::Arc;

use sha2::{Digest, Sha256};
use tidewater_catalog::internal::MaterializedView;
use tidewater_catalog::{CiName, TableInfo};
use tidewater_codec::datum::encode_key_datum;
use tidewater_parser::ast::{
    BinaryOp, ColumnName, Expr, Insert, InsertSource, ObjectName, Query, QueryBody, Select, SelectItem,
    SourceText, Statement, TableFactor, TableRef,
};
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_statement::Row;
use tidewater_types::{
    ConvertContext, Datum, ErrorCode, EvalType, FieldType, SqlError, SqlMode, TypeCode, convert,
};

use super::RefreshHost;
use crate::TypedValues;

/// The length of the view's primary key. A longer key ends with its hash.
pub(super) const KEY_BYTES_MAX: usize = 256;
const HASH_BYTES: usize = 32;
/// The number of rows that one statement writes or looks up.
pub(super) const BATCH_ROWS: usize = 512;

/// The parameters of a statement that is being built.
#[derive(Default)]
pub(super) struct Values(pub(super) TypedValues);

impl Values {
    /// Adds a value of a column. It gets the widest type of its kind, so that storing it checks its range.
    pub(super) fn add(&mut self, value: &Datum, column: &FieldType) -> Expr {
        let field_type = match value {
            Datum::Null => FieldType::null(),
            Datum::Int(_) if is_plain_integer(column) => FieldType::int(),
            Datum::UInt(_) if is_plain_integer(column) => FieldType::uint(),
            Datum::Double(_) => FieldType::double(),
            Datum::Decimal(value) => FieldType::decimal(65, value.scale()),
            Datum::Bytes(_) if column.is_binary_string() => FieldType::binary_string(),
            Datum::Bytes(_) if column.is_text() => FieldType::string().with_collation(column.collation),
            _ => column.clone(),
        };
        self.0.push((value.clone(), field_type));
        Expr::Parameter(self.0.len() - 1)
    }

    /// Adds a value that is written to a column. An ENUM or SET is written as a number, because `''` can be the name
    /// of two values.
    fn add_written(&mut self, value: &Datum, column: &FieldType) -> Expr {
        match column.code {
            TypeCode::Enum | TypeCode::Set => self.add(value, &FieldType::uint()),
            _ => self.add(value, column),
        }
    }

    /// `(columns) IN (rows)`.
    pub(super) fn among(&mut self, columns: &[(Expr, FieldType)], rows: &[Row]) -> Expr {
        let tuple = |mut items: Vec<Expr>| if items.len() == 1 { items.remove(0) } else { Expr::Row(items) };
        let list = rows
            .iter()
            .map(|row| tuple(row.iter().zip(columns).map(|(value, (_, own))| self.add(value, own)).collect()))
            .collect();
        let expr = Box::new(tuple(columns.iter().map(|(expr, _)| expr.clone()).collect()));
        Expr::InList { expr, list, negated: false }
    }
}

/// The table of a view, under its current name.
pub(super) struct ViewTable {
    name: ObjectName,
    pub(super) info: Arc<TableInfo>,
    /// All columns that a refresh writes, in order.
    pub(super) columns: Vec<(Expr, FieldType)>,
}

impl ViewTable {
    pub(super) fn new(database: &CiName, info: &Arc<TableInfo>) -> Self {
        let name = ObjectName { schema: Some(database.as_str().into()), name: info.name.as_str().into() };
        let columns = info
            .public_columns()
            .map(|own| (Expr::Column(ColumnName::bare(own.name.as_str())), own.field_type.clone()));
        Self { name, columns: columns.collect(), info: Arc::clone(info) }
    }

    /// Selects the first `count` columns.
    pub(super) fn select(&self, count: usize) -> Select {
        let from = TableRef::Table(Box::new(TableFactor::new(self.name.clone())));
        select_from(self.columns[..count].iter().map(|(expr, _)| expr.clone()), vec![from])
    }

    /// The condition for the rows with these primary keys.
    pub(super) fn has_keys(values: &mut Values, keys: &[&[u8]]) -> Expr {
        let column =
            (Expr::Column(ColumnName::bare(MaterializedView::KEY_COLUMN)), FieldType::binary_string());
        let rows: Vec<Row> = keys.iter().map(|key| vec![Datum::Bytes(key.to_vec())]).collect();
        values.among(&[column], &rows)
    }

    /// Deletes the rows with these keys, or all rows.
    pub(super) async fn delete(
        &self,
        host: &mut dyn RefreshHost,
        keys: Option<&[&[u8]]>,
    ) -> Result<(), SqlError> {
        let (mut statement, mut values) = (parse("DELETE FROM t")?, Values::default());
        if let Statement::Delete(delete) = &mut statement {
            delete.from = self.select(0).from;
            delete.selection = keys.map(|keys| Self::has_keys(&mut values, keys));
        }
        host.write(&statement, values.0).await
    }

    pub(super) async fn replace(&self, host: &mut dyn RefreshHost, rows: &[Row]) -> Result<(), SqlError> {
        self.check_lengths(rows)?;
        for batch in rows.chunks(BATCH_ROWS) {
            let mut values = Values::default();
            let mut exprs = |row: &Row| {
                row.iter()
                    .zip(&self.columns)
                    .map(|(value, (_, own))| values.add_written(value, own))
                    .collect()
            };
            let insert = Insert {
                hints: Vec::new(),
                replace: true,
                priority: None,
                ignore: false,
                table: self.name.clone(),
                partitions: Vec::new(),
                columns: Some(
                    self.info.public_columns().map(|own| ColumnName::bare(own.name.as_str())).collect(),
                ),
                source: InsertSource::Values(batch.iter().map(&mut exprs).collect()),
                row_alias: None,
                on_duplicate: Vec::new(),
            };
            host.write(&Statement::Insert(Box::new(insert)), values.0).await?;
        }
        Ok(())
    }

    /// Fails if a text is too long for its column. Even in strict mode, a write would drop excess white space.
    fn check_lengths(&self, rows: &[Row]) -> Result<(), SqlError> {
        let context = ConvertContext::new(SqlMode::empty());
        for (at, column) in self.info.public_columns().enumerate().filter(|(_, own)| own.field_type.is_text())
        {
            let own = &column.field_type;
            for (number, row) in rows.iter().enumerate() {
                let Some(text) = row[at].as_bytes() else { continue };
                let stored = convert(&row[at], own, &context).map_err(failure)?;
                let lost = stored.as_bytes().and_then(|kept| text.strip_prefix(kept)).unwrap_or_default();
                // The padding of a CHAR is not part of its value.
                if lost.iter().any(|byte| *byte != b' ' || own.code != TypeCode::String) {
                    return Err(SqlError::with(ErrorCode::DataTooLong, &[&column.name, &(number + 1)]));
                }
            }
        }
        Ok(())
    }
}

/// Encodes values so that two keys are equal exactly if the values compare equal.
pub(super) fn encode_key<'a>(
    values: impl IntoIterator<Item = (&'a Datum, &'a FieldType)>,
) -> Result<Vec<u8>, SqlError> {
    let mut key = Vec::new();
    for (value, field_type) in values {
        encode_key_datum(value, field_type, &mut key).map_err(failure)?;
    }
    if key.len() > KEY_BYTES_MAX - HASH_BYTES {
        let hash = Sha256::digest(&key);
        key.truncate(KEY_BYTES_MAX - HASH_BYTES);
        key.extend(hash);
    }
    Ok(key)
}

pub(super) fn is_plain_integer(field_type: &FieldType) -> bool {
    field_type.eval_type() == EvalType::Int
        && !matches!(field_type.code, TypeCode::Year | TypeCode::Bit | TypeCode::Enum | TypeCode::Set)
}

pub(super) fn item(expr: Expr, alias: Option<String>) -> SelectItem {
    SelectItem::Expr { expr, alias: alias.map(Into::into), text: SourceText::default() }
}

pub(super) fn select_from(exprs: impl IntoIterator<Item = Expr>, from: Vec<TableRef>) -> Select {
    Select { items: exprs.into_iter().map(|expr| item(expr, None)).collect(), from, ..Select::default() }
}

pub(super) fn binary(left: Expr, op: BinaryOp, right: Expr) -> Expr {
    Expr::Binary { left: Box::new(left), op, right: Box::new(right) }
}

/// `CAST(value AS target)`, as the parser builds it.
pub(super) fn cast(value: Expr, target: &str) -> Expr {
    let Ok(Statement::Do(mut exprs)) = parse(&format!("DO CAST(0 AS {target})")) else {
        unreachable!("callers name a valid type")
    };
    let mut cast = exprs.remove(0);
    *cast.children_mut()[0] = value;
    cast
}

/// Adds a condition to `WHERE`.
pub(super) fn restrict(select: &mut Select, condition: Expr) {
    select.selection = Some(match select.selection.take() {
        Some(own) => binary(own, BinaryOp::And, condition),
        None => condition,
    });
}

pub(super) fn query(select: Select) -> Statement {
    Statement::Query(Box::new(Query::of(QueryBody::Select(Box::new(select)))))
}

pub(super) fn parse(sql: &str) -> Result<Statement, SqlError> {
    Ok(parse_one(sql, &ParserOptions::default()).map_err(failure)?.statement)
}

pub(super) fn failure(cause: impl ToString) -> SqlError {
    SqlError::new(ErrorCode::UnknownError, cause.to_string())
}
