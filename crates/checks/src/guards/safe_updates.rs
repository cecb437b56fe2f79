//! `sql_safe_updates`: UPDATE and DELETE without LIMIT need a WHERE that an index can serve.
//!
//! MySQL asks its range optimizer whether any index is of use. The same is told from the condition: it must limit the
//! first column of an index by a comparison.

use tidewater_parser::ast::{BinaryOp, ColumnName, Expr, TableRef};
use tidewater_types::SqlError;

use super::without_key;
use crate::SessionView;

/// The first columns of a table's indexes, and what the statement calls the table.
struct Keys {
    table: String,
    columns: Vec<String>,
}

impl Keys {
    fn contain(&self, column: &ColumnName) -> bool {
        column.table.as_ref().is_none_or(|table| table.as_str().eq_ignore_ascii_case(&self.table))
            && self.columns.iter().any(|key| key.eq_ignore_ascii_case(column.name.as_str()))
    }
}

pub(super) fn check_uses_key(
    session: &dyn SessionView,
    tables: &[TableRef],
    selection: Option<&Expr>,
) -> Result<(), SqlError> {
    let mut keys = Vec::new();
    for table in tables {
        gather_keys(session, table, &mut keys)?;
    }
    match selection {
        Some(condition) if uses_key(condition, &keys) => Ok(()),
        _ => Err(without_key()),
    }
}

fn gather_keys(session: &dyn SessionView, table: &TableRef, keys: &mut Vec<Keys>) -> Result<(), SqlError> {
    match table {
        TableRef::Table(factor) => {
            let schema = session.schema();
            let (_, info) = session.names().known_table(&schema, &factor.name)?;
            let name = factor.alias.as_ref().map_or(factor.name.name.as_str(), |alias| alias.as_str());
            let first =
                info.public_indices().filter_map(|index| info.columns.get(index.columns.first()?.offset));
            keys.push(Keys {
                table: name.to_owned(),
                columns: first.chain(info.handle_column()).map(|column| column.name.to_string()).collect(),
            });
            Ok(())
        }
        TableRef::Derived(_) | TableRef::Json(_) => Ok(()),
        TableRef::Join(join) => {
            gather_keys(session, &join.left, keys)?;
            gather_keys(session, &join.right, keys)
        }
    }
}

/// Whether a condition limits an index. Chains of AND and OR are balanced, so the recursion is not deep.
fn uses_key(condition: &Expr, keys: &[Keys]) -> bool {
    let is_key =
        |expr: &Expr| matches!(expr, Expr::Column(column) if keys.iter().any(|keys| keys.contain(column)));
    match condition {
        Expr::Binary { left, op: BinaryOp::And, right } => uses_key(left, keys) || uses_key(right, keys),
        Expr::Binary { left, op: BinaryOp::Or, right } => uses_key(left, keys) && uses_key(right, keys),
        Expr::Binary { left, op, right } => {
            op.is_comparison() && *op != BinaryOp::Ne && (is_key(left) || is_key(right))
        }
        Expr::Between { expr, negated, .. }
        | Expr::InList { expr, negated, .. }
        | Expr::InSubquery { expr, negated, .. }
        | Expr::Like { expr, negated, .. }
        | Expr::IsNull { expr, negated } => !negated && is_key(expr),
        _ => false,
    }
}
