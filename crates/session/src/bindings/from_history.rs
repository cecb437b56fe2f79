//! CREATE BINDING FROM HISTORY: the hints of a plan that a query has had.

use tidewater_parser::ast::{BindingScope, Hint, QueryBody, Statement};
use tidewater_parser::parse_one;
use tidewater_parser::visit::qualify;
use tidewater_planner as planner;
use tidewater_types::{ErrorCode, SqlError, Warning};

use super::hints::take_hints;
use crate::dispatch::from_parse;
use crate::error::{tidb_error, unsupported};
use crate::privileges::Rights;
use crate::regressions::SeenPlan;
use crate::session::Session;

impl Session {
    pub(crate) async fn bind_from_history(
        &mut self,
        scope: BindingScope,
        digests: &[String],
    ) -> Result<(), SqlError> {
        self.env.privileges().check_global(Rights::SUPER, "SUPER")?;
        let (plans, mut bound) = (self.env.db.regressions.seen_plans(), Vec::new());
        for digest in digests {
            let seen = plans.iter().find(|seen| seen.digest == *digest);
            let seen =
                seen.ok_or_else(|| tidb_error(1105, format!("can't find any plans for '{digest}'")))?;
            bound.push((self.with_hints_of(seen)?, digest));
        }
        for (statement, digest) in bound {
            self.store_binding(scope, self.identify(&statement), Some(digest)).await?;
        }
        Ok(())
    }

    /// The query with those hints of the plan that its outermost block can follow.
    fn with_hints_of(&mut self, seen: &SeenPlan) -> Result<Statement, SqlError> {
        let parse =
            |sql: &str| parse_one(sql, &self.env.parser_options()).map_err(|error| from_parse(&error));
        let (mut statement, mut carrier) =
            (parse(&seen.sql)?.statement, parse(&format!("SELECT /*+ {} */ 1", seen.hints))?.statement);
        qualify(&mut statement, seen.database.as_deref().unwrap_or_default());
        take_hints(&mut statement);
        let mut found = self.hints_if_followed(&statement, seen)?;
        for hint in std::mem::take(outermost(&mut carrier)?) {
            outermost(&mut statement)?.push(hint);
            match self.hints_if_followed(&statement, seen)? {
                None => drop(outermost(&mut statement)?.pop()),
                followed => found = followed,
            }
        }
        if found.as_ref() != Some(&seen.hints) {
            let message =
                format!("hints cannot say all of the plan '{}': the binding gives another one", seen.digest);
            self.env.statement.warnings.push(Warning::new(ErrorCode::UnknownError, message));
        }
        Ok(statement)
    }

    /// The hints of a statement's plan; `None` if planning it warns.
    fn hints_if_followed(
        &mut self,
        statement: &Statement,
        seen: &SeenPlan,
    ) -> Result<Option<String>, SqlError> {
        let mut context = self.env.statement(&self.transaction, seen.values.clone());
        context.eval.warnings = Default::default();
        let planned = self.plan_statement(statement, &context)?;
        Ok((context.eval.warnings.count() == 0).then(|| planner::hints_of(&planned.plan.root)))
    }
}

fn outermost(statement: &mut Statement) -> Result<&mut Vec<Hint>, SqlError> {
    if let Statement::Query(query) = statement
        && let QueryBody::Select(select) = &mut query.body
    {
        return Ok(&mut select.hints);
    }
    Err(unsupported("a binding from the history of a set operation"))
}
