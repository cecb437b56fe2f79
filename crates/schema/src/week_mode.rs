//! As in MySQL, `WEEK(date)` in a table definition is stored with the defining session's `default_week_format` as its
//! second argument, so that it has the same value for every session.

use tidewater_parser::ast::{
    AlterAction, ColumnDef, ColumnOption, Expr, IndexDef, IndexPartKey, Literal, Statement, TableConstraint,
};
use tidewater_types::deeper;

/// Returns the statement with explicit modes, or `None` if it needs none.
pub(crate) fn with_week_mode(statement: &Statement, mode: u8) -> Option<Statement> {
    let (Statement::CreateTable(_) | Statement::AlterTable(_) | Statement::CreateIndex(_)) = statement else {
        return None;
    };
    let (mut statement, mut pin) = (statement.clone(), Pin { mode, has_changed: false });
    match &mut statement {
        Statement::CreateTable(create) => pin.elements(&mut create.columns, &mut create.constraints),
        Statement::AlterTable(alter) => alter.actions.iter_mut().for_each(|action| pin.action(action)),
        Statement::CreateIndex(create) => pin.index(&mut create.index),
        _ => {}
    }
    pin.has_changed.then_some(statement)
}

struct Pin {
    mode: u8,
    has_changed: bool,
}

impl Pin {
    fn action(&mut self, action: &mut AlterAction) {
        match action {
            AlterAction::AddColumn { column, .. }
            | AlterAction::ModifyColumn { column, .. }
            | AlterAction::ChangeColumn { column, .. } => self.column(column),
            AlterAction::AddColumns { columns, constraints } => self.elements(columns, constraints),
            AlterAction::AddConstraint(constraint) => self.constraint(constraint),
            _ => {}
        }
    }

    fn elements(&mut self, columns: &mut [ColumnDef], constraints: &mut [TableConstraint]) {
        columns.iter_mut().for_each(|column| self.column(column));
        constraints.iter_mut().for_each(|constraint| self.constraint(constraint));
    }

    fn column(&mut self, column: &mut ColumnDef) {
        for option in &mut column.options {
            match option {
                ColumnOption::Generated { expr, .. } | ColumnOption::Default { value: expr, .. } => {
                    self.expr(expr)
                }
                ColumnOption::Check(check) => self.expr(&mut check.expr),
                _ => {}
            }
        }
    }

    fn constraint(&mut self, constraint: &mut TableConstraint) {
        match constraint {
            TableConstraint::Index(index) => self.index(index),
            TableConstraint::Check(check) => self.expr(&mut check.expr),
            TableConstraint::ForeignKey(_) => {}
        }
    }

    fn index(&mut self, index: &mut IndexDef) {
        for part in &mut index.parts {
            if let IndexPartKey::Expr(expr) = &mut part.key {
                self.expr(expr);
            }
        }
    }

    fn expr(&mut self, expr: &mut Expr) {
        if let Expr::Function(call) = expr
            && (call.name.as_str(), call.args.len()) == ("week", 1)
            && call.schema.is_none()
        {
            call.args.push(Expr::Literal(Literal::Int(self.mode.into())));
            self.has_changed = true;
        }
        expr.children_mut().into_iter().for_each(|child| deeper(|| self.expr(child)));
    }
}
