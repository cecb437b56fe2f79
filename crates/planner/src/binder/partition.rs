//! What assigns rows to partitions, and the PARTITION clause of a table's name.

use std::rc::Rc;
use std::sync::Arc;

use tidewater_catalog::PartitionInfo;
use tidewater_expr::Expr;
use tidewater_parser::ast;
use tidewater_plan::TableSource;
use tidewater_plan::{Partitions, PartitionsLeft};

use super::definition::Settings;
use super::{Binder, Env};
use crate::PlanError;

impl Binder<'_> {
    /// The values that assign rows, over a row of the table: a column's index is its offset.
    pub(crate) fn partition_values(
        &mut self,
        source: &TableSource,
        info: &PartitionInfo,
    ) -> Result<Vec<Expr>, PlanError> {
        let scope = Rc::new(self.row_scope(source, 0));
        let column = |name: &str| {
            let found = scope.columns.iter().find(|column| column.name.eq_ignore_ascii_case(name));
            found.map(|column| Expr::Column(column.column.clone()))
        };
        if info.columns.is_empty() {
            // Most expressions are a column's name.
            let name = info.expr.strip_prefix('`').and_then(|rest| rest.strip_suffix('`'));
            return match name.filter(|name| !name.contains('`')).and_then(column) {
                Some(column) => Ok(vec![column]),
                None => Ok(vec![self.bind_table_expr(&scope, &info.expr, Settings::Statement, None)?]),
            };
        }
        let unknown =
            |name: &str| PlanError::UnknownColumn { column: name.to_owned(), clause: "partition function" };
        info.columns.iter().map(|name| column(name.lower()).ok_or_else(|| unknown(name.as_str()))).collect()
    }

    /// An expression that names no column.
    pub(crate) fn bind_constant(&mut self, expr: &ast::Expr) -> Result<Expr, PlanError> {
        self.bind_expr(&mut Env::empty("partition function"), expr)
    }

    /// The table with its partitions, or with those that a statement names.
    pub(super) fn with_partitions(
        &mut self,
        source: TableSource,
        names: &[ast::Ident],
    ) -> Result<TableSource, PlanError> {
        let names_given = names.iter().map(|name| name.as_str());
        let named = source.info.named_partitions(names_given).map_err(PlanError::Sql)?;
        let Some(info) = &source.info.partition else { return Ok(source) };
        let values = self.partition_values(&source, info)?.into();
        let named = (!names.is_empty()).then(|| Arc::from(named));
        let partitions = Partitions { values, named, left: PartitionsLeft::All };
        Ok(TableSource { partitions: Some(Arc::new(partitions)), ..source })
    }
}
