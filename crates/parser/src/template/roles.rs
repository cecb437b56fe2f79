//! Which parameters of a template can stand for literals.

use tidewater_types::deeper;

use crate::ast::{
    BinaryOp, Expr, InsertSource, JoinConstraint, Query, QueryBody, Select, SelectItem, Statement, TableRef,
    UnaryOp,
};

/// Functions whose result type does not depend on the values of the arguments that [`takes_value`] names.
pub(super) const FUNCTIONS: &[&str] = &[
    "coalesce",
    "concat",
    "date_add",
    "date_sub",
    "field",
    "from_base64",
    "from_unixtime",
    "if",
    "ifnull",
    "inet6_aton",
    "inet_aton",
    "json_insert",
    "json_replace",
    "json_set",
    "lower",
    "md5",
    "sha1",
    "sha2",
    "unhex",
    "upper",
    "uuid_to_bin",
];

/// The planner turns a list of this many rows into a table, which it can do only with literals.
const LONG_LIST_ROWS: usize = 128;

fn takes_value(function: &str, position: usize) -> bool {
    match function {
        "coalesce" | "concat" | "ifnull" => true,
        "date_add" | "date_sub" => position == 1,
        "field" | "if" => position > 0,
        // The others are paths.
        "json_insert" | "json_replace" | "json_set" => position.is_multiple_of(2),
        _ => position == 0 && FUNCTIONS.contains(&function),
    }
}

/// What a literal means to the plan of its statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ParameterRole {
    /// It must stay in the text.
    Text,
    /// WHERE or ON compares it with a column, or it is stored in a column or added to one.
    Value,
    /// It is a number of the outermost LIMIT, a part of a computed value, or compared with something other than a
    /// column. Such literals are often constant, and the optimizer can do more with them than with parameters.
    Operand,
}

/// Returns the role of each of the `count` parameters.
pub fn parameter_roles(statement: &Statement, count: usize) -> Vec<ParameterRole> {
    let mut found = Roles { roles: vec![ParameterRole::Text; count], role: ParameterRole::Value };
    match statement {
        Statement::Query(query) => {
            found.query(query);
            // ORDER BY could repeat an item that is not a column.
            if plain_select(query).is_some_and(|select| select.items.iter().all(shows_columns)) {
                found.as_operands(|found| query.order_by.iter().for_each(|item| found.computed(&item.expr)));
            }
            let numbers = query.limit.iter().flat_map(|limit| limit.offset.iter().chain([&limit.count]));
            found.as_operands(|found| numbers.for_each(|number| found.value(number)));
        }
        Statement::Insert(insert) => {
            match &insert.source {
                InsertSource::Values(rows) => rows.iter().flatten().for_each(|value| found.value(value)),
                InsertSource::Query(query) => found.inserted(query),
            }
            insert.on_duplicate.iter().for_each(|assignment| found.assigned(&assignment.value));
        }
        Statement::Update(update) => {
            found.rows(&update.tables, update.selection.as_ref());
            update.assignments.iter().for_each(|assignment| found.assigned(&assignment.value));
        }
        Statement::Delete(delete) => found.rows(&delete.from, delete.selection.as_ref()),
        _ => {}
    }
    found.roles
}

struct Roles {
    roles: Vec<ParameterRole>,
    /// Of the values in the expression that is being visited.
    role: ParameterRole,
}

impl Roles {
    fn as_operands(&mut self, visit: impl FnOnce(&mut Self)) {
        let outer = std::mem::replace(&mut self.role, ParameterRole::Operand);
        deeper(|| visit(self));
        self.role = outer;
    }

    /// An expression that is stored or compared.
    fn value(&mut self, expr: &Expr) {
        match expr {
            Expr::Parameter(index) => self.roles.get_mut(*index).into_iter().for_each(|own| *own = self.role),
            _ => self.as_operands(|found| found.computed(expr)),
        }
    }

    fn computed(&mut self, expr: &Expr) {
        match expr {
            // Their direct arguments are typed differently as parameters.
            Expr::Function(call) if call.schema.is_none() && matches!(&*call.name, "greatest" | "least") => {
                call.args.iter().for_each(|arg| deeper(|| self.computed(arg)));
            }
            Expr::Function(call) if call.schema.is_none() => {
                if let ("if", [condition, ..]) = (&*call.name, &call.args[..]) {
                    self.condition(condition);
                }
                let args = call.args.iter().enumerate();
                args.filter(|(position, _)| takes_value(&call.name, *position))
                    .for_each(|(_, arg)| self.value(arg));
            }
            Expr::Binary { left, op: BinaryOp::Plus | BinaryOp::Minus | BinaryOp::Multiply, right } => {
                self.value(left);
                self.value(right);
            }
            Expr::Cast { expr, array: false, .. }
            | Expr::Collate { expr, .. }
            | Expr::Interval { value: expr, .. } => self.value(expr),
            Expr::Case(case) => {
                for (when, result) in &case.branches {
                    match (&case.operand, when) {
                        (None, _) => self.condition(when),
                        (Some(Expr::Column(_)), Expr::Parameter(_)) => self.value(when),
                        _ => {}
                    }
                    self.value(result);
                }
                case.otherwise.iter().for_each(|result| self.value(result));
            }
            Expr::Subquery(query) => self.query(query),
            _ => {}
        }
    }

    fn assigned(&mut self, expr: &Expr) {
        match expr {
            Expr::Binary { left, op: BinaryOp::Plus | BinaryOp::Minus, right } if is_column(left) => {
                self.value(right)
            }
            _ => self.value(expr),
        }
    }

    /// The items of an inserted query are stored, and their names are not shown.
    fn inserted(&mut self, query: &Query) {
        self.query(query);
        let Some(select) = plain_select(query).filter(|_| query.order_by.is_empty()) else { return };
        for item in &select.items {
            if let SelectItem::Expr { expr, .. } = item {
                self.value(expr);
            }
        }
    }

    fn query(&mut self, query: &Query) {
        query.with.iter().flat_map(|with| &with.tables).for_each(|table| deeper(|| self.query(&table.query)));
        self.body(&query.body);
    }

    fn body(&mut self, body: &QueryBody) {
        deeper(|| match body {
            QueryBody::Select(select) => self.select(select),
            QueryBody::Query(query) => self.query(query),
            QueryBody::SetOperation(operation) => {
                self.body(&operation.first);
                operation.rest.iter().for_each(|operand| self.body(&operand.body));
            }
            QueryBody::Values(_) | QueryBody::Table(_) => {}
        });
    }

    fn select(&mut self, select: &Select) {
        self.rows(&select.from, select.selection.as_ref());
        select.having.iter().for_each(|condition| self.as_operands(|found| found.condition(condition)));
        // GROUP BY and the ORDER BY of a DISTINCT query may repeat an item. Without an alias, its text is its name.
        for item in select.items.iter().filter(|_| select.group_by.is_empty() && !select.distinct) {
            if let SelectItem::Expr {
                expr: Expr::Exists(query) | Expr::Subquery(query),
                alias: Some(_),
                ..
            } = item
            {
                self.as_operands(|found| found.query(query));
            }
        }
    }

    fn rows(&mut self, tables: &[TableRef], condition: Option<&Expr>) {
        tables.iter().for_each(|table| self.table(table));
        condition.into_iter().for_each(|condition| self.condition(condition));
    }

    fn table(&mut self, table: &TableRef) {
        deeper(|| match table {
            TableRef::Derived(derived) => self.query(&derived.query),
            TableRef::Join(join) => {
                self.table(&join.left);
                self.table(&join.right);
                if let Some(JoinConstraint::On(condition)) = &join.constraint {
                    self.condition(condition);
                }
            }
            TableRef::Table(_) | TableRef::Json(_) => {}
        });
    }

    fn condition(&mut self, condition: &Expr) {
        deeper(|| match condition {
            Expr::Binary { left, op: BinaryOp::And | BinaryOp::Or, right } => {
                self.condition(left);
                self.condition(right);
            }
            Expr::Unary { op: UnaryOp::Not, expr } => self.condition(expr),
            Expr::Binary { left, op, right } if op.is_comparison() => match (&**left, &**right) {
                (Expr::Column(_), Expr::Subquery(query)) | (Expr::Subquery(query), _) => self.query(query),
                (Expr::Row(columns), Expr::Row(values)) if columns.iter().all(is_column) => {
                    values.iter().for_each(|value| self.value(value));
                }
                _ => self.compared(left, [&**right]),
            },
            Expr::Like { expr, pattern, .. } => self.compared(expr, [&**pattern]),
            Expr::Between { expr, low, high, .. } => self.compared(expr, [&**low, &**high]),
            Expr::InList { expr, list, .. } => match &**expr {
                Expr::Row(columns) if columns.iter().all(is_column) && list.len() < LONG_LIST_ROWS => {
                    for row in list {
                        let Expr::Row(values) = row else { continue };
                        values.iter().for_each(|value| self.value(value));
                    }
                }
                _ => self.compared(expr, list),
            },
            Expr::Exists(query) | Expr::InSubquery { query, .. } | Expr::Quantified { query, .. } => {
                self.query(query)
            }
            _ => {}
        });
    }

    fn compared<'e>(&mut self, subject: &Expr, values: impl IntoIterator<Item = &'e Expr>) {
        let visit = |found: &mut Self| values.into_iter().for_each(|value| found.value(value));
        match subject {
            Expr::Column(_) => visit(self),
            Expr::Function(_)
            | Expr::Aggregate(_)
            | Expr::Cast { .. }
            | Expr::Collate { .. }
            | Expr::Binary { .. } => self.as_operands(visit),
            _ => {}
        }
    }
}

/// The SELECT of a query that neither groups its rows nor filters them by its items.
fn plain_select(query: &Query) -> Option<&Select> {
    query
        .as_select()
        .filter(|select| select.group_by.is_empty() && !select.distinct && select.having.is_none())
}

fn shows_columns(item: &SelectItem) -> bool {
    if let SelectItem::Expr { expr, .. } = item { is_column(expr) } else { true }
}

fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Column(_))
}
