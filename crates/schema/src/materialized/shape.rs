//! The queries that can be maintained incrementally, and the role of each of their columns.
//!
//! Errors here are reasons for users. They continue the sentence "It cannot be refreshed incrementally because".

use std::sync::Arc;

use tidewater_catalog::{CiName, ColumnInfo, InfoSchema, ROW_ID_NAME, TableInfo};
use tidewater_parser::ast::{
    AggregateCall, AggregateFunction as Function, BinaryOp, ColumnName, Expr, JoinConstraint, JoinKind,
    Literal, Select, SelectItem, Statement, TableFactor, TableRef,
};
use tidewater_types::{EvalType, FieldType, deeper};

use super::sql::{cast, is_plain_integer, item, select_from};

/// The prefix of the columns that a view adds to those of its query.
pub(super) const HIDDEN_PREFIX: &str = "_tidewater_";

pub(super) struct Shape {
    /// The query. If it groups, `GROUP BY` lists the positions of all keys.
    pub(super) select: Select,
    pub(super) sources: Vec<Source>,
    /// The role of each item. Empty if the query does not aggregate.
    pub(super) roles: Vec<Role>,
    /// The conditions of all joins.
    conditions: Vec<Expr>,
}

/// One occurrence of a table in `FROM`.
pub(super) struct Source {
    pub(super) database: CiName,
    pub(super) table: Arc<TableInfo>,
    /// The name that qualifies its columns.
    alias: String,
    /// The columns that identify a row: those of the clustered primary key, or the row ID.
    pub(super) key: Vec<(Expr, FieldType)>,
    /// If it is the right side of a `LEFT JOIN`: that join, and the position of the join's first table.
    pub(super) outer: Option<(TableRef, usize)>,
}

/// What a column of a grouped view holds. The fields are positions of other columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Key,
    /// `COUNT(*)`.
    Rows,
    Count,
    Sum {
        count: usize,
    },
    Avg {
        sum: usize,
        count: usize,
    },
    Min,
    Max,
    /// The lower bound of the bytes of a string key. If it equals the upper one, the group has only one spelling.
    LowSpelling,
    HighSpelling {
        low: usize,
    },
    /// An aggregate that is rounded, so that it cannot be computed from parts.
    Recomputed,
}

impl Shape {
    /// Analyzes a query whose columns have the given types, and appends the items that its maintenance needs. For the
    /// resulting query, it appends nothing.
    pub(super) fn of(query: &Statement, types: &[FieldType], schema: &InfoSchema) -> Result<Self, String> {
        let mut select = single_select(query)?.clone();
        (select.hints, select.modifiers) = Default::default();
        let mut from = std::mem::take(&mut select.from);
        let mut shape = Self { select, sources: Vec::new(), roles: Vec::new(), conditions: Vec::new() };
        from.iter_mut().try_for_each(|table| shape.add_table(table, schema))?;
        shape.select.from = from;
        if shape.sources.is_empty() {
            return Err("it reads no table".to_owned());
        }
        if shape.items().count() != shape.select.items.len() {
            return Err("it uses * together with USING, NATURAL or another *".to_owned());
        }
        let select = &shape.select;
        shape
            .items()
            .chain(&select.selection)
            .chain(&select.group_by)
            .chain(&shape.conditions)
            .try_for_each(check)?;
        let aggregates = shape.items().any(|expr| contains(expr, &|part| matches!(part, Expr::Aggregate(_))));
        if aggregates || !select.group_by.is_empty() {
            shape.assign_roles(types)?;
        }
        Ok(shape)
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &Expr> {
        self.select.items.iter().filter_map(|item| match item {
            SelectItem::Expr { expr, .. } => Some(expr),
            _ => None,
        })
    }

    pub(super) fn is_grouped(&self) -> bool {
        !self.roles.is_empty()
    }

    /// The query that fills the view. Without aggregation, the keys of the sources follow the view's columns.
    pub(super) fn with_identity(&self) -> Select {
        let mut select = self.select.clone();
        select.items.extend(self.identity().map(|(expr, _)| item(expr.clone(), None)));
        select
    }

    pub(super) fn identity(&self) -> impl Iterator<Item = &(Expr, FieldType)> {
        self.sources.iter().filter(|_| !self.is_grouped()).flat_map(|source| &source.key)
    }

    /// A query whose items are all the expressions that this one evaluates on the rows of its tables.
    pub(super) fn scalar_expressions(&self) -> Select {
        let inputs = self.items().flat_map(|expr| match expr {
            Expr::Aggregate(call) => &call.args[..],
            other => std::slice::from_ref(other),
        });
        let exprs = inputs.chain(&self.select.selection).chain(&self.conditions).cloned();
        select_from(exprs.chain([Expr::Literal(Literal::Int(1))]), self.select.from.clone())
    }

    fn add_table(&mut self, table: &mut TableRef, schema: &InfoSchema) -> Result<(), String> {
        let join = match table {
            TableRef::Table(factor) => {
                // They suit the whole query, not the few rows that a refresh reads.
                factor.index_hints.clear();
                self.sources.push(Source::of(factor, schema)?);
                return Ok(());
            }
            TableRef::Derived(_) | TableRef::Json(_) => return Err("it reads a derived table".to_owned()),
            TableRef::Join(join) => join,
        };
        let (first, is_left) = (self.sources.len(), join.kind == JoinKind::Left);
        if join.kind == JoinKind::Right || (is_left && !matches!(join.right, TableRef::Table(_))) {
            return Err("it has an outer join other than a LEFT JOIN of one table".to_owned());
        }
        if join.kind == JoinKind::Straight {
            join.kind = JoinKind::Inner;
        }
        deeper(|| self.add_table(&mut join.left, schema))?;
        deeper(|| self.add_table(&mut join.right, schema))?;
        if let Some(JoinConstraint::On(condition)) = &join.constraint {
            self.conditions.push(condition.clone());
        }
        if let Some(right) = self.sources.last_mut().filter(|_| is_left) {
            right.outer = Some((table.clone(), first));
        }
        Ok(())
    }

    fn assign_roles(&mut self, types: &[FieldType]) -> Result<(), String> {
        let keys =
            self.select.group_by.iter().map(|key| self.group_key(key)).collect::<Result<Vec<_>, _>>()?;
        for key in &keys {
            self.position(key.clone());
        }
        self.position(aggregate(Function::Count, None));
        let keys: Vec<Expr> = keys.iter().map(|key| self.canonical(key)).collect();
        self.select.group_by.clear();
        // The type of an appended item is unknown until the caller has planned the query again.
        while let Some(expr) = self.item(self.roles.len()) {
            let (at, own) = (self.roles.len(), types.get(self.roles.len()));
            let role = match &expr {
                Expr::Aggregate(call) => self.aggregate_role(call, own)?,
                _ if !keys.contains(&self.canonical(&expr)) => {
                    return Err(format!("{expr} is neither in GROUP BY nor a single aggregate function"));
                }
                _ if own.is_some_and(|own| matches!(own.eval_type(), EvalType::Real | EvalType::Json)) => {
                    return Err(format!("it groups by {expr}, which is a floating-point or JSON value"));
                }
                _ => {
                    self.select.group_by.push(Expr::Literal(Literal::Int(at as i64 + 1)));
                    Role::Key
                }
            };
            self.roles.push(role);
        }
        for (at, own) in types.iter().enumerate() {
            if let (Role::Key, true, Some(key)) = (self.roles[at], own.is_text(), self.item(at)) {
                let bytes = cast(key, "BINARY");
                let low = self.spelling(aggregate(Function::Min, Some(bytes.clone())), Role::LowSpelling);
                self.spelling(aggregate(Function::Max, Some(bytes)), Role::HighSpelling { low });
            }
        }
        Ok(())
    }

    /// Adds a bound of spellings. If the user selected the same aggregate, it has to stay exact.
    fn spelling(&mut self, expr: Expr, role: Role) -> usize {
        let at =
            self.position_where(expr, |own| own.name().is_some_and(|name| name.starts_with(HIDDEN_PREFIX)));
        self.roles.resize(self.select.items.len(), role);
        self.roles[at] = role;
        at
    }

    fn aggregate_role(&mut self, call: &AggregateCall, own: Option<&FieldType>) -> Result<Role, String> {
        let unsupported = || format!("it uses {}", Expr::Aggregate(Box::new(call.clone())));
        if call.distinct {
            return Err(unsupported());
        }
        let (arg, kind) = (call.args.first().cloned(), own.map(FieldType::eval_type));
        Ok(match call.function {
            Function::Count if arg.is_none() => Role::Rows,
            Function::Count => Role::Count,
            Function::Min | Function::Max if kind == Some(EvalType::Json) => Role::Recomputed,
            Function::Min => Role::Min,
            Function::Max => Role::Max,
            Function::Sum | Function::Avg => {
                // A quotient has more digits than the sum shows.
                let is_rounded =
                    kind != Some(EvalType::Decimal) || call.args.iter().any(|arg| contains(arg, &divides));
                let sum = self.position(aggregate(Function::Sum, arg.clone()));
                let count = self.position(aggregate(Function::Count, arg));
                match call.function {
                    _ if is_rounded => Role::Recomputed,
                    Function::Sum => Role::Sum { count },
                    _ => Role::Avg { sum, count },
                }
            }
            _ => return Err(unsupported()),
        })
    }

    /// Replaces a position or an alias in `GROUP BY` by its expression.
    fn group_key(&self, key: &Expr) -> Result<Expr, String> {
        let position = match key {
            Expr::Literal(Literal::Int(number)) => usize::try_from(*number - 1).ok(),
            Expr::Column(column) if column.table.is_none() => {
                let is_named =
                    |own: &SelectItem| own.name().is_some_and(|name| column.name.eq_ignore_case(&name));
                let found = self.select.items.iter().position(is_named);
                let is_column = self.sources.iter().any(|source| source.has(column));
                let is_other = |expr: Expr| self.canonical(&expr) != self.canonical(key);
                if is_column && found.and_then(|at| self.item(at)).is_some_and(is_other) {
                    return Err(format!("{key} in GROUP BY is both a column and an alias"));
                }
                found
            }
            _ => None,
        };
        Ok(position.and_then(|at| self.item(at)).unwrap_or_else(|| key.clone()))
    }

    pub(super) fn item(&self, position: usize) -> Option<Expr> {
        self.items().nth(position).cloned()
    }

    /// Returns the position of an item, which is appended if the query lacks it.
    fn position(&mut self, expr: Expr) -> usize {
        self.position_where(expr, |_| true)
    }

    fn position_where(&mut self, expr: Expr, is_eligible: fn(&SelectItem) -> bool) -> usize {
        let (wanted, count) = (self.canonical(&expr), self.select.items.len());
        let is_wanted =
            |(own, item): (&Expr, &SelectItem)| is_eligible(item) && self.canonical(own) == wanted;
        let found = self.items().zip(&self.select.items).position(is_wanted);
        found.unwrap_or_else(|| {
            self.select.items.push(item(expr, Some(format!("{HIDDEN_PREFIX}{}", count + 1))));
            count
        })
    }

    /// Spells each column in one way, so that expressions can be compared.
    fn canonical(&self, expr: &Expr) -> Expr {
        let mut expr = expr.clone();
        self.qualify(&mut expr);
        expr
    }

    fn qualify(&self, expr: &mut Expr) {
        if let Expr::Column(column) = expr
            && let Some(source) = self.sources.iter().position(|source| source.has(column))
        {
            *column = ColumnName::bare(format!("{source}.{}", column.name.lower()));
        }
        expr.children_mut().into_iter().for_each(|child| deeper(|| self.qualify(child)));
    }
}

impl Source {
    fn of(factor: &TableFactor, schema: &InfoSchema) -> Result<Self, String> {
        let name = factor.name.name.as_str();
        let found = factor.name.schema.as_ref().and_then(|database| schema.table(database, name));
        let is_ordinary = |table: &TableInfo| {
            table.is_base_table() && !table.id.is_temporary() && schema.materialized_view(table.id).is_none()
        };
        let Some((database, table)) =
            found.filter(|table| is_ordinary(table)).and_then(|own| schema.located_table(own.id))
        else {
            return Err(format!("'{name}' is not an ordinary table"));
        };
        if factor.as_of.is_some() || factor.sample.is_some() {
            return Err("it uses AS OF TIMESTAMP or TABLESAMPLE".to_owned());
        }
        if table.physical_tables().any(tidewater_txn::internal::branch::is_branch) {
            return Err(format!("'{name}' belongs to a branch"));
        }
        if table.row_ids_repeat && !table.is_clustered() {
            return Err(format!("'{name}' has no clustered primary key, and has exchanged a partition"));
        }
        let alias = factor.alias.as_ref().unwrap_or(&factor.name.name);
        let column = |name: &str| {
            let schema = factor.name.schema.clone().filter(|_| factor.alias.is_none());
            Expr::Column(ColumnName { schema, table: Some(alias.clone()), name: name.into() })
        };
        let mut key = Vec::new();
        for part in key_columns(table) {
            let own = &part.field_type;
            let kind = own.eval_type();
            if !is_plain_integer(own) && matches!(kind, EvalType::Int | EvalType::Real | EvalType::Json) {
                return Err(format!("the primary key of '{name}' has a column of type {}", own.to_sql()));
            }
            key.push((column(part.name.as_str()), own.clone()));
        }
        if key.is_empty() {
            key.push((column(ROW_ID_NAME), FieldType::int()));
        }
        Ok(Self {
            database: database.clone(),
            table: Arc::clone(table),
            alias: alias.lower(),
            key,
            outer: None,
        })
    }

    fn has(&self, column: &ColumnName) -> bool {
        column.schema.as_ref().is_none_or(|database| self.database.matches(database))
            && column.table.as_ref().is_none_or(|table| table.lower() == self.alias)
            && self.table.public_column(&column.name).is_some()
    }
}

/// The columns that form the key of a row. There are none if it has a row ID.
pub(super) fn key_columns(table: &TableInfo) -> Vec<&ColumnInfo> {
    if table.is_clustered() { table.primary_key_columns() } else { Vec::new() }
}

fn single_select(statement: &Statement) -> Result<&Select, String> {
    let found =
        if let Statement::Query(query) = statement { query.as_select().zip(Some(query)) } else { None };
    let Some((select, query)) = found else { return Err("it is not a single SELECT".to_owned()) };
    let clauses = [
        (query.with.is_some(), "WITH"),
        (query.limit.is_some(), "LIMIT"),
        (!query.order_by.is_empty(), "ORDER BY"),
        (select.distinct, "DISTINCT"),
        (select.rollup, "ROLLUP"),
        (select.having.is_some(), "HAVING"),
        (!select.windows.is_empty(), "WINDOW"),
    ];
    clauses
        .iter()
        .find(|(is_used, _)| *is_used)
        .map_or(Ok(select), |(_, clause)| Err(format!("it uses {clause}")))
}

/// Fails unless an expression depends only on the row.
fn check(expr: &Expr) -> Result<(), String> {
    let is_pure = |name: &str| tidewater_expr::function(name).is_some_and(|function| function.is_pushable());
    match expr {
        _ if expr.query().is_some() => Err("it has a subquery".to_owned()),
        Expr::Window(_) => Err("it uses a window function".to_owned()),
        Expr::Match { .. } | Expr::Default(_) | Expr::Values(_) => Err(format!("it uses {expr}")),
        Expr::Function(call) if call.schema.is_some() || !is_pure(&call.name) => {
            Err(format!("{}() is not known to be deterministic", call.name.to_uppercase()))
        }
        _ => expr.children().into_iter().try_for_each(|child| deeper(|| check(child))),
    }
}

fn contains(expr: &Expr, is_wanted: &dyn Fn(&Expr) -> bool) -> bool {
    is_wanted(expr) || expr.children().into_iter().any(|child| deeper(|| contains(child, is_wanted)))
}

fn divides(expr: &Expr) -> bool {
    match expr {
        Expr::Binary { op, .. } => *op == BinaryOp::Divide,
        Expr::Chain(chain) => chain.rest.iter().any(|(op, _)| *op == BinaryOp::Divide),
        _ => false,
    }
}

fn aggregate(function: Function, arg: Option<Expr>) -> Expr {
    let args = Vec::from_iter(arg);
    Expr::Aggregate(Box::new(AggregateCall {
        function,
        distinct: false,
        args,
        order_by: Vec::new(),
        separator: None,
    }))
}
