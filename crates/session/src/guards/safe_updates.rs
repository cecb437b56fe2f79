//! `sql_safe_updates`: UPDATE and DELETE without LIMIT need a WHERE that an index can serve.
//!
//! MySQL asks its range optimizer whether any index is of use. The same is told from the condition: it must limit the
//! first column of an index by a comparison.

use tidewater_parser::ast::{BinaryOp, ColumnName, Expr, TableRef};
use tidewater_types::SqlError;

use super::without_key;
use crate::infoschema::key_parts;
use crate::session::Session;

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

impl Session {
    pub(super) fn check_uses_key(
        &self,
        tables: &[TableRef],
        selection: Option<&Expr>,
    ) -> Result<(), SqlError> {
        let mut keys = Vec::new();
        for table in tables {
            self.gather_keys(table, &mut keys)?;
        }
        match selection {
            Some(condition) if uses_key(condition, &keys) => Ok(()),
            _ => Err(without_key()),
        }
    }

    fn gather_keys(&self, table: &TableRef, keys: &mut Vec<Keys>) -> Result<(), SqlError> {
        match table {
            TableRef::Table(factor) => {
                let schema = self.transaction.schema(&self.env);
                let (_, info) = self.env.names().known_table(&schema, &factor.name)?;
                let name = factor.alias.as_ref().map_or(factor.name.name.as_str(), |alias| alias.as_str());
                let first = key_parts(&info).into_iter().filter(|part| part.position == 1);
                keys.push(Keys {
                    table: name.to_owned(),
                    columns: first.filter_map(|part| part.column).collect(),
                });
                Ok(())
            }
            TableRef::Derived(_) | TableRef::Json(_) => Ok(()),
            TableRef::Join(join) => {
                self.gather_keys(&join.left, keys)?;
                self.gather_keys(&join.right, keys)
            }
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
