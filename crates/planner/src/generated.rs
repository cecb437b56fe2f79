//! Generated columns, and what assigns rows to partitions, for those who have a table's rows and no statement: schema
//! changes, and checks of indexes.

use std::sync::Arc;

use tidewater_catalog::{InfoSchemaBuilder, PartitionInfo, TableInfo};
use tidewater_expr::{EvalContext, Expr};
use tidewater_parser::ast;
use tidewater_plan::PlanError;
use tidewater_plan::{Assignment, TableSource, WriteTable};
use tidewater_stats::PseudoStats;
use tidewater_types::{Datum, FieldType};

use crate::binder::Binder;
use crate::context::{PlanContext, PlannerVars};

/// The expressions of a table's generated columns. In them a column's `index` is its offset in the table.
pub fn generated_columns(table: &Arc<TableInfo>) -> Result<Vec<Assignment>, PlanError> {
    if !table.columns.iter().any(|column| column.is_generated()) {
        return Ok(Vec::new());
    }
    without_statement(table, |binder, source| binder.generated_columns(source))
}

/// The values that assign the rows of a table to these partitions, which need not be its own. In them a column's
/// `index` is its offset in the table.
pub fn partition_values(table: &Arc<TableInfo>, partitions: &PartitionInfo) -> Result<Vec<Expr>, PlanError> {
    without_statement(table, |binder, source| binder.partition_values(source, partitions))
}

/// What writing rows of a table without partitions needs, as the cascades of foreign keys do.
pub fn write_table(table: &Arc<TableInfo>) -> Result<WriteTable, PlanError> {
    without_statement(table, |binder, source| binder.write_table(source.clone()))
}

/// The value of an expression without columns, and its type.
pub fn constant(expr: &ast::Expr, eval: &EvalContext) -> Result<(Datum, FieldType), PlanError> {
    let bound = with_binder(eval, |binder| binder.bind_constant(expr))?;
    Ok((bound.eval_datum(eval)?, bound.field_type()))
}

fn without_statement<T>(
    table: &Arc<TableInfo>,
    bind: impl FnOnce(&mut Binder<'_>, &TableSource) -> Result<T, PlanError>,
) -> Result<T, PlanError> {
    let source = TableSource {
        database: Arc::from(""),
        alias: table.name.as_str().into(),
        info: Arc::clone(table),
        partitions: None,
    };
    with_binder(&EvalContext::default(), |binder| bind(binder, &source))
}

/// Such expressions refer to columns of the row, and to nothing else.
fn with_binder<T>(
    eval: &EvalContext,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<T, PlanError>,
) -> Result<T, PlanError> {
    let context = PlanContext {
        info_schema: &InfoSchemaBuilder::new().build(0),
        stats: &PseudoStats,
        current_db: None,
        eval,
        param_types: &[],
        vars: PlannerVars::default(),
        dirty_tables: &|_| false,
        system_variable: &|_, _| None,
    };
    bind(&mut Binder::new(&context))
}
