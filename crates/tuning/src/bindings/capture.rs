//! ADMIN CAPTURE BINDINGS: binds repeated queries to their most frequent plans.

use tidewater_parser::{ParserOptions, parse_one};
use tidewater_statement::{Services, StatementContext};
use tidewater_types::{ErrorCode, SqlError, Warning};

use super::from_history::with_hints_of;
use super::{GlobalBindings, Identity, NewBinding, hints, with_values};
use crate::regressions::PlanSample;
use crate::{PlanInput, Regressions};

/// Each query is planned once per hint, so this bounds the time of one run.
const QUERIES_PER_RUN_MAX: usize = 256;
/// Every SQL node holds all global bindings in memory.
const BINDINGS_MAX: usize = 4096;
const SYSTEM_DATABASES: [&str; 4] = ["mysql", "sys", "information_schema", "performance_schema"];

impl GlobalBindings {
    /// Runs ADMIN CAPTURE BINDINGS if `tidb_capture_plan_baselines` is on.
    pub async fn capture_if_enabled(services: &Services) -> Result<(), SqlError> {
        if services.variables.is_on("tidb_capture_plan_baselines") {
            services.system_sql()?.execute("ADMIN CAPTURE BINDINGS", &[]).await?;
        }
        Ok(())
    }

    /// Creates a binding for each repeated query of this node that has none.
    pub async fn capture(
        &self,
        cx: &StatementContext,
        input: &PlanInput<'_>,
        regressions: &Regressions,
    ) -> Result<(), SqlError> {
        cx.require_admin("SUPER")?;
        let limit = BINDINGS_MAX.saturating_sub(self.current.load().len()).min(QUERIES_PER_RUN_MAX);
        let mut candidates = regressions.capture_candidates(limit + 1);
        if candidates.len() > limit {
            candidates.truncate(limit);
            let message = format!(
                "Some queries were not captured: the limits are {QUERIES_PER_RUN_MAX} queries per run and \
                 {BINDINGS_MAX} global bindings"
            );
            cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
        }
        let mut inserts = Vec::new();
        for candidate in &candidates {
            let Some(new) = exact_binding(input, &candidate.sample) else { continue };
            let row = new.row(cx, candidate.sample.database.as_deref(), "capture");
            // An existing binding wins, even one that another node has just created.
            inserts.push(with_values("INSERT IGNORE INTO mysql.bind_info VALUES", &row));
        }
        if !inserts.is_empty() {
            self.publish(&cx.services, inserts).await?;
        }
        for candidate in candidates {
            candidate.dismiss();
        }
        Ok(())
    }
}

/// Returns `None` if a binding would change how the query runs, or if the query is no longer valid.
fn exact_binding(input: &PlanInput<'_>, sample: &PlanSample) -> Option<NewBinding> {
    let mut original =
        parse_one(&sample.sql, &ParserOptions { sql_mode: input.eval.sql_mode }).ok()?.statement;
    let text = original.to_string();
    hints::take_hints(&mut original);
    // A binding replaces all hints, including settings such as MAX_EXECUTION_TIME.
    if original.to_string() != text {
        return None;
    }
    let quiet = input.quiet_eval();
    let statement = with_hints_of(&PlanInput::new(input.session, &quiet, &[]), sample).ok()?;
    let is_system =
        |database: &str, _: &str| SYSTEM_DATABASES.iter().any(|name| name.eq_ignore_ascii_case(database));
    (quiet.warnings.count() == 0 && !hints::any_table(&statement, &is_system)).then(|| NewBinding {
        bound: Identity::of(input, &statement),
        plan_digest: Some(sample.digest.clone()),
    })
}
