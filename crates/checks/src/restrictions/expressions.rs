//! The queries and expressions inside a statement, and the rules for expressions that stand outside a query.

use tidewater_parser::ast::{ExplainTarget, Expr, FunctionCall, SetItem, SetValue, Statement};
use tidewater_parser::visit::{self, Visitor};
use tidewater_types::{ErrorCode, SqlError, deeper};

use crate::SessionView;

/// The parts of a statement that the planner sees, each as a statement of its own.
pub fn planned_parts(statement: &Statement) -> Vec<Statement> {
    let select = |expr: &Expr| Statement::select(expr.clone());
    match statement {
        Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) => {
            vec![statement.clone()]
        }
        Statement::Do(values) => values.iter().map(select).collect(),
        Statement::Call(call) => call.args.iter().map(select).collect(),
        Statement::CreateTable(create) => create.query.iter().cloned().map(Statement::Query).collect(),
        Statement::CreateView(view) => vec![Statement::Query(view.query.clone())],
        Statement::Explain(explain) => match &explain.target {
            ExplainTarget::Statement(explained) => planned_parts(explained),
            ExplainTarget::Connection(_) => Vec::new(),
        },
        Statement::Set(items) => items.iter().filter_map(assigned_expression).map(select).collect(),
        _ => Vec::new(),
    }
}

fn assigned_expression(item: &SetItem) -> Option<&Expr> {
    match item {
        // A name is a string value here.
        SetItem::System { value: SetValue::Expr(Expr::Column(_)), .. } => None,
        SetItem::System { value: SetValue::Expr(value), .. } | SetItem::User { value, .. } => Some(value),
        _ => None,
    }
}

/// Applies a rule to the expressions of a statement, including those of subqueries, and returns the first error.
pub(super) fn check_each(
    statement: &Statement,
    rule: impl Fn(&Expr) -> Result<(), SqlError>,
) -> Result<(), SqlError> {
    struct Checker<R>(R, Result<(), SqlError>);
    impl<R: Fn(&Expr) -> Result<(), SqlError>> Visitor for Checker<R> {
        fn expression(&mut self, expr: &Expr) {
            if self.1.is_ok() {
                self.1 = (self.0)(expr);
            }
        }
    }
    let mut checker = Checker(rule, Ok(()));
    planned_parts(statement).iter_mut().for_each(|part| visit::walk(part, &mut checker));
    checker.1
}

/// Rejects aggregate and window functions outside a query.
pub fn check_scalar(expr: &Expr) -> Result<(), SqlError> {
    match expr {
        Expr::Aggregate(_) => Err(SqlError::with(ErrorCode::InvalidGroupFuncUse, &[])),
        Expr::Window(_) => {
            let text = expr.to_string().to_lowercase();
            Err(SqlError::with(
                ErrorCode::WindowInvalidWindowFuncUse,
                &[&text.split('(').next().unwrap_or_default()],
            ))
        }
        _ => expr.children().into_iter().try_for_each(|child| deeper(|| check_scalar(child))),
    }
}

/// Whether an expression calls a stored function, not counting its subqueries.
pub fn calls_stored_function(session: &dyn SessionView, expr: &Expr) -> bool {
    let is_stored = |call: &FunctionCall| {
        let exists = |database: String| {
            session
                .stored_schema()
                .program(&database, tidewater_catalog::ProgramKind::Function, &call.name)
                .is_some()
        };
        call.schema.is_some()
            || (tidewater_expr::function(&call.name).is_none()
                && session.names().database_name(None).is_ok_and(exists))
    };
    matches!(expr, Expr::Function(call) if is_stored(call))
        || expr.children().into_iter().any(|child| deeper(|| calls_stored_function(session, child)))
}

/// The checks that need no table, which MySQL makes when it parses a statement for later execution.
pub(super) fn check_deferred(session: &dyn SessionView, statement: &Statement) -> Result<(), SqlError> {
    let known =
        |name: &str| session.has_variable(name).then_some(()).ok_or_else(|| tidewater_sysvars::unknown(name));
    if let Statement::Set(items) = statement {
        items.iter().try_for_each(|item| match item {
            SetItem::System { name, .. } => known(name),
            SetItem::Names { charset: Some(name), .. } | SetItem::Charset(Some(name))
                if tidewater_types::Charset::from_name(name).is_none() =>
            {
                Err(SqlError::with(ErrorCode::UnknownCharacterSet, &[name]))
            }
            _ => Ok(()),
        })?;
    }
    check_each(statement, |expr| match expr {
        Expr::Parameter(_) | Expr::UserVariable(_) | Expr::SystemVariable(_)
            if matches!(statement, Statement::CreateView(_)) =>
        {
            Err(SqlError::with(ErrorCode::ViewSelectVariable, &[]))
        }
        Expr::SystemVariable(variable) => known(&variable.name),
        _ => Ok(()),
    })
}
