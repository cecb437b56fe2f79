//! A plain statement as if it had been prepared.

use tidewater_parser::ast::{BinaryOp, Expr, Literal, QueryBody, Statement, StringLiteral, UnaryOp};
use tidewater_types::{Collation, Datum, FieldType, deeper};

use super::StatementKey;
use crate::Rewritten;

type Parameter = (Datum, FieldType);

/// Statements with more constants rarely come again.
const PARAMETERS_MAX: usize = 200;

/// The statement with `?` for the integers and texts that its WHERE compares columns with, and these values.
pub(crate) fn parametrize(statement: &Statement, collation: Collation) -> Option<(Rewritten, StatementKey)> {
    let Statement::Query(query) = statement else { return None };
    query.as_select().filter(|select| !select.from.is_empty())?;
    let mut query = query.clone();
    let QueryBody::Select(select) = &mut query.body else { return None };
    let mut values = Vec::new();
    if let Some(condition) = &mut select.selection {
        take_values(condition, collation, &mut values);
    }
    // Columns are named by their text as it was written.
    let names: Vec<_> = select.items.iter().map(|item| item.name()).collect();
    let names = format!("{names:?}");
    let key = StatementKey::Plain(format!("{query}{names}").into());
    (values.len() <= PARAMETERS_MAX)
        .then_some((Rewritten { statement: Statement::Query(query), parameters: Some(values) }, key))
}

fn take_values(condition: &mut Expr, collation: Collation, values: &mut Vec<Parameter>) {
    let compares = match condition {
        Expr::Binary { op: BinaryOp::And | BinaryOp::Or, .. } | Expr::Unary { op: UnaryOp::Not, .. } => false,
        Expr::Binary { op, .. } if op.is_comparison() => true,
        Expr::Between { .. } | Expr::InList { .. } => true,
        _ => return,
    };
    let operands = condition.children_mut();
    let has_column = operands.iter().any(|operand| matches!(operand, Expr::Column(_)));
    for operand in operands {
        if !compares {
            deeper(|| take_values(operand, collation, values));
        } else if has_column && let Some(value) = value_of(operand, collation) {
            *operand = Expr::Parameter(values.len());
            values.push(value);
        }
    }
}

fn value_of(operand: &Expr, collation: Collation) -> Option<Parameter> {
    match operand {
        Expr::Literal(Literal::Int(value)) => Some((Datum::Int(*value), FieldType::int())),
        // ASCII is the same in all charsets of a connection.
        Expr::Literal(Literal::String(StringLiteral { value, charset: None, .. })) if value.is_ascii() => {
            Some((Datum::Bytes(value.clone()), FieldType::string().with_collation(collation)))
        }
        _ => None,
    }
}
