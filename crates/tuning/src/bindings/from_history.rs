//! CREATE BINDING FROM HISTORY: the hints of a plan that a query has had.

use tidewater_parser::ast::{Hint, QueryBody, Statement};
use tidewater_parser::visit::qualify;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_planner as planner;
use tidewater_statement::Services;
use tidewater_statement::error::{tidb_error, unsupported};
use tidewater_types::{ErrorCode, SqlError, Warning};

use super::hints::take_hints;
use super::{Identity, NewBinding};
use crate::regressions::PlanSample;
use crate::{PlanInput, Regressions};

impl NewBinding {
    /// Derives one binding from each plan digest of `plan_history` or of the statement summaries.
    pub async fn from_history(
        input: &PlanInput<'_>,
        services: &Services,
        regressions: &Regressions,
        digests: &[String],
    ) -> Result<Vec<Self>, SqlError> {
        input.session.names().require_admin("SUPER")?;
        let mut bindings = Vec::new();
        for digest in digests {
            let seen = match regressions.sample(digest) {
                None => recorded_sample(services, digest).await?,
                seen => seen,
            };
            let seen =
                seen.ok_or_else(|| tidb_error(1105, format!("can't find any plans for '{digest}'")))?;
            bindings.push(Self {
                bound: Identity::of(input, &with_hints_of(input, &seen)?),
                plan_digest: Some(seen.digest),
            });
        }
        Ok(bindings)
    }
}

/// The summaries also have the plans of other nodes, of writes, and from before a restart.
async fn recorded_sample(services: &Services, digest: &str) -> Result<Option<PlanSample>, SqlError> {
    if digest.len() != 64 || !digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(None);
    }
    let query = format!(
        "SELECT schema_name, query_sample_text, plan_hint FROM information_schema.cluster_statements_summary_history \
         WHERE plan_digest = '{digest}' ORDER BY last_seen DESC LIMIT 1"
    );
    let row = services.system_sql()?.query(&query).await?.pop();
    let Some(Ok([database, sql, hints])) = row.map(<[String; 3]>::try_from) else { return Ok(None) };
    if !parse_one(&sql, &ParserOptions::default()).is_ok_and(|parsed| parsed.parameters == 0) {
        return Err(tidb_error(
            1105,
            format!("The sample statement of plan '{digest}' is truncated or redacted"),
        ));
    }
    Ok(Some(PlanSample {
        digest: digest.to_owned(),
        hints,
        database: Some(database.into()),
        sql,
        ..PlanSample::default()
    }))
}

/// The query with those hints of the plan that its outermost block can follow.
pub(super) fn with_hints_of(input: &PlanInput<'_>, seen: &PlanSample) -> Result<Statement, SqlError> {
    let parse = |sql: &str| {
        parse_one(sql, &ParserOptions { sql_mode: input.eval.sql_mode }).map_err(|error| error.to_sql_error())
    };
    let (mut statement, mut carrier) =
        (parse(&seen.sql)?.statement, parse(&format!("SELECT /*+ {} */ 1", seen.hints))?.statement);
    qualify(&mut statement, seen.database.as_deref().unwrap_or_default());
    take_hints(&mut statement);
    let mut found = hints_if_followed(input, &statement, seen)?;
    for hint in std::mem::take(outermost(&mut carrier)?) {
        outermost(&mut statement)?.push(hint);
        match hints_if_followed(input, &statement, seen)? {
            None => drop(outermost(&mut statement)?.pop()),
            followed => found = followed,
        }
    }
    if found.as_ref() != Some(&seen.hints) {
        let message = format!(
            "hints cannot fully express plan '{}': the binding produces a different plan",
            seen.digest
        );
        input.eval.warnings.push(Warning::new(ErrorCode::UnknownError, message));
    }
    Ok(statement)
}

/// The hints of a statement's plan; `None` if planning it warns.
fn hints_if_followed(
    input: &PlanInput<'_>,
    statement: &Statement,
    seen: &PlanSample,
) -> Result<Option<String>, SqlError> {
    let mut eval = input.quiet_eval();
    eval.params = seen.values.clone();
    let planned = PlanInput::new(input.session, &eval, &seen.types).plan_checked(statement)?;
    Ok((eval.warnings.count() == 0).then(|| planner::hints_of(&planned.plan.root)))
}

fn outermost(statement: &mut Statement) -> Result<&mut Vec<Hint>, SqlError> {
    match statement {
        Statement::Update(update) => Ok(&mut update.hints),
        Statement::Delete(delete) => Ok(&mut delete.hints),
        Statement::Query(query) => match &mut query.body {
            QueryBody::Select(select) => Ok(&mut select.hints),
            _ => Err(unsupported("a binding from the history of a set operation")),
        },
        _ => Err(unsupported("a binding from the history of this statement")),
    }
}
