//! The result of a stored view under the current schema.

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_expr::EvalContext;
use tidewater_parser::ast;
use tidewater_types::SqlMode;

use crate::binder::Binder;
use crate::{OutputColumn, PlanContext, PlanError, PlannerVars};

/// Binds the query of a view without optimizing it, and returns it with its columns. Privileges are not checked.
///
/// Of `reader`, only the extension functions and the kill flag are used, so that all sessions get the same types. The
/// error is [`PlanError::InvalidView`] if the query names something that no longer exists.
pub fn view_output(
    schema: &InfoSchema,
    database: &str,
    view: &TableInfo,
    reader: &EvalContext,
) -> Result<(Box<ast::Query>, Vec<OutputColumn>), PlanError> {
    // Grouping and dates are checked under the mode of the session that reads the rows.
    let strict = SqlMode::ONLY_FULL_GROUP_BY | SqlMode::NO_ZERO_DATE | SqlMode::NO_ZERO_IN_DATE;
    let sql_mode = SqlMode::DEFAULT.difference(strict) | SqlMode::ALLOW_INVALID_DATES;
    let eval = EvalContext {
        sql_mode,
        collation: view.default_collation(),
        services: reader.services.clone(),
        kill: reader.kill.clone(),
        ..EvalContext::default()
    };
    let cx = PlanContext {
        info_schema: schema,
        stats: &tidewater_stats::PseudoStats,
        current_db: Some(database),
        eval: &eval,
        param_types: &[],
        vars: PlannerVars { reads_past: true, ..PlannerVars::default() },
        dirty_tables: &|_| false,
        system_variable: &|_, _| None,
    };
    Binder::new(&cx).describe_view(database, view)
}
