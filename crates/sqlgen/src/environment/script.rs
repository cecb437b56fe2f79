//! The steps of a script, and their order.

use std::fmt;

use super::calendar::DAY;
use super::generator::{Class, Domain, Generator, Purpose};
use super::tables::COLLATIONS;
use super::template::Statement;
use crate::Value;

/// The planner's rules, as `tidewater_opt_disabled_rules` names them.
pub const REWRITES: &[&str] = &[
    "order_results",
    "simplify",
    "prune_columns",
    "decorrelate",
    "eliminate_aggregation",
    "push_down_filter",
    "restrict_shared_tables",
    "prune_partitions",
    "outer_to_anti",
    "eliminate_max_min",
    "defer_projections",
    "semi_to_inner",
    "pull_up_aggregation",
    "reorder_joins",
    "defer_filters",
    "reduce_group_keys",
    "eliminate_sort",
    "derive_top_n",
    "push_down_limit",
    "split_distinct",
    "eliminate_projection",
    "push_down_aggregation",
    "join_by_range",
    "split_not_in",
];

/// Settings that make the optimizer choose plans which small tables rarely get.
const PLAN_CHOICES: &[(&str, &str, &str)] = &[
    ("tidb_opt_agg_push_down", "ON", "OFF"),
    ("tidb_enable_non_prepared_plan_cache", "ON", "OFF"),
    ("tidb_opt_hash_join_cost_factor", "1000", "1"),
    ("tidb_opt_index_join_cost_factor", "1000", "1"),
    ("tidb_opt_hash_agg_cost_factor", "1000", "1"),
    ("tidb_opt_table_full_scan_cost_factor", "1000", "1"),
];

/// Runs first on every connection, so that no result depends on a server's defaults or on the real time.
pub(super) const PRELUDE: &[&str] = &[
    "SET NAMES utf8mb4 COLLATE utf8mb4_general_ci",
    "SET time_zone = '+00:00', timestamp = 1700000000, sql_mode = 'STRICT_TRANS_TABLES'",
    "SET @n = 1, @i = 0, @s = 'a', @t = '2024-01-01 00:00:00'",
];

pub(super) const CACHE_EAGERLY: &str = "SET tidb_enable_non_prepared_plan_cache = ON";

pub(super) const SESSIONS: usize = 2;
const BATCHES: usize = 3;
const QUERIES_PER_BATCH: usize = 10;
const WRITES_PER_BATCH: usize = 4;
/// A text statement is cached after it has run three times.
const EXECUTIONS: &[usize] = &[1, 2, 2, 6, 7];

/// Statements for several connections. It is displayed as SQL, with comments that name the connections.
#[derive(Debug, Clone)]
pub struct Script {
    pub(super) steps: Vec<Step>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) kind: Kind,
    pub(super) session: usize,
    pub(super) template: String,
    pub(super) values: Vec<Value>,
    /// Whether the subject prepares the statement. The other servers always receive text.
    pub(super) is_prepared: bool,
    /// A write that precedes the query in a transaction, which is then rolled back.
    pub(super) undone_write: Option<String>,
}

/// Where a step runs, and what is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A setting, a write or DDL. It must succeed on all servers or on none.
    Change,
    /// Its rows are compared as a multiset.
    Query,
    OrderedQuery,
    /// A query for all rows of a table. Results after a difference mean nothing.
    Contents,
    /// Runs only on the subject, and must succeed.
    Subject,
    /// Runs only on the baseline, and must succeed.
    Baseline,
}

/// A statement that runs several times.
struct Repeated {
    step: Step,
    parameters: Vec<Domain>,
}

impl Script {
    /// The same seed gives the same script.
    pub fn new(seed: u64) -> Self {
        let mut builder = Builder { generator: Generator::new(seed), steps: Vec::new() };
        builder.setup();
        for _ in 0..BATCHES {
            builder.batch();
        }
        Self { steps: builder.steps }
    }
}

struct Builder {
    generator: Generator,
    steps: Vec<Step>,
}

impl Builder {
    fn setup(&mut self) {
        let ts_type = self.generator.pick(&["TIMESTAMP", "TIMESTAMP", "TIMESTAMP(3)"]);
        for table in 0..3 {
            let create = self.generator.create_table(ts_type);
            self.push(Kind::Change, 0, create);
            let fill = self.generator.fill_table(table);
            self.push(Kind::Change, 0, fill);
        }
        for session in 0..SESSIONS {
            self.push(Kind::Change, session, format!("SET time_zone = '{}'", self.generator.change.zone));
            let clock = self.generator.instant();
            self.push(Kind::Change, session, format!("SET timestamp = {clock}"));
        }
    }

    fn batch(&mut self) {
        self.prepare_batch();
        let (mut statements, mut schedule) = (Vec::new(), Vec::new());
        for number in 0..QUERIES_PER_BATCH + WRITES_PER_BATCH {
            let generator = &mut self.generator;
            let (kind, template) = if number < QUERIES_PER_BATCH {
                generator.query()
            } else {
                (Kind::Change, generator.write(Purpose::Write))
            };
            let step = Step { is_prepared: generator.chance(35), ..Step::new(kind, 0, template) };
            statements.push(Repeated { step, parameters: std::mem::take(&mut generator.parameters) });
            // Repeated deletes would soon leave no rows.
            let is_delete = statements[number].step.template.starts_with("DELETE");
            for _ in 0..if is_delete { 2 } else { generator.pick(EXECUTIONS) } {
                schedule.insert(generator.below(schedule.len() + 1), number);
            }
        }
        let keeps_plans = self.generator.chance(50);
        if keeps_plans {
            self.share_plans();
        }
        for number in schedule {
            let session = self.generator.below(SESSIONS);
            if self.generator.chance(45) {
                let setting = self.setting(keeps_plans);
                self.push(Kind::Change, session, setting);
            }
            if self.generator.chance(10) {
                self.disable_rewrites(session);
            }
            self.execute(&statements[number], session);
        }
        for table in 0..self.generator.tables.len() {
            let (session, table) = (self.generator.below(SESSIONS), &self.generator.tables[table]);
            let (contents, check) = (table.contents(), format!("ADMIN CHECK TABLE {}", table.name));
            self.push(Kind::Subject, session, check);
            self.push(Kind::Contents, session, contents);
        }
    }

    /// Changes that invalidate cached plans come before the statements of a batch.
    fn prepare_batch(&mut self) {
        let (table, session) =
            (self.generator.below(self.generator.tables.len()), self.generator.below(SESSIONS));
        let alter = self.generator.alter_table(table);
        self.push(Kind::Change, session, alter);
        if self.generator.chance(30)
            && let Some(copy) = self.generator.copy()
        {
            self.push(Kind::Change, session, copy);
        }
        if self.generator.chance(25) {
            self.push(Kind::Subject, session, format!("ANALYZE TABLE {}", self.generator.tables[table].name));
        }
        for (variable, unusual, default) in PLAN_CHOICES {
            if self.generator.chance(40) {
                let value = if self.generator.chance(70) { unusual } else { default };
                (0..SESSIONS).for_each(|session| {
                    self.push(Kind::Subject, session, format!("SET {variable} = {value}"))
                });
            }
        }
        (0..SESSIONS).for_each(|session| self.disable_rewrites(session));
    }

    /// Connections share plans only if their settings are equal.
    fn share_plans(&mut self) {
        let settings = format!(
            "SET time_zone = '{}', default_week_format = 0, div_precision_increment = 4, lc_time_names = 'en_US', \
             collation_connection = 'utf8mb4_general_ci', sql_mode = 'STRICT_TRANS_TABLES'",
            self.generator.change.zone
        );
        let is_eager = self.generator.chance(70);
        for session in 0..SESSIONS {
            self.push(Kind::Change, session, settings.clone());
            if is_eager {
                self.push(Kind::Subject, session, CACHE_EAGERLY.to_owned());
            }
        }
    }

    fn execute(&mut self, statement: &Repeated, session: usize) {
        let generator = &mut self.generator;
        let mut step = Step { session, ..statement.step.clone() };
        if step.kind != Kind::Change && generator.chance(8) {
            // Its placeholders follow those of the query.
            generator.parameters.clone_from(&statement.parameters);
            let write = generator.write(Purpose::UndoneWrite);
            step.undone_write = Some(write);
        }
        let own = std::mem::take(&mut generator.parameters);
        let parameters = if step.undone_write.is_some() { &own } else { &statement.parameters };
        step.values = parameters.iter().map(|domain| generator.value(*domain)).collect();
        self.steps.push(step);
    }

    /// With `keeps_plans`, only the clock and user variables change, which do not select another cached plan.
    fn setting(&mut self, keeps_plans: bool) -> String {
        let generator = &mut self.generator;
        let zone = generator.change.zone;
        let assignment = match generator.below(if keeps_plans { 6 } else { 18 }) {
            0..4 => {
                let days = generator.pick(&[-1, 0, 0, 1]);
                format!(
                    "timestamp = {}{}",
                    generator.instant() + days * DAY,
                    generator.pick(&["", "", ".75"])
                )
            }
            4..6 => {
                let [i, s, t] = [Class::Int, Class::Text, Class::DateTime]
                    .map(|class| generator.value(Domain::Any(class)).literal());
                format!("@n = {}[, @i = {i}][, @s = {s}][, @t = {t}]", 1 + generator.below(4))
            }
            6..9 => {
                format!("time_zone = '{}'", generator.pick(&[zone, zone, zone, "+00:00", "+05:45", "-09:00"]))
            }
            9 | 10 => format!("default_week_format = {}", generator.below(8)),
            11 | 12 => format!("div_precision_increment = {}", generator.pick(&[0, 2, 4, 9, 12])),
            13 => format!("lc_time_names = '{}'", generator.pick(&["en_US", "de_DE", "es_ES"])),
            14 => format!("collation_connection = '{}'", generator.pick(COLLATIONS)),
            15 => format!(
                "sql_mode = '{}'",
                generator.pick(&["", "STRICT_TRANS_TABLES", "STRICT_TRANS_TABLES,TIME_TRUNCATE_FRACTIONAL"])
            ),
            16 => format!(
                "last_insert_id = {}, group_concat_max_len = {}",
                generator.below(8),
                generator.pick(&[6, 1024])
            ),
            _ => format!("block_encryption_mode = 'aes-{}-ecb'", generator.pick(&[128, 256])),
        };
        format!("SET {assignment}")
    }

    /// Turns off all rules, one rule, or all except one.
    fn disable_rewrites(&mut self, session: usize) {
        let (one, mode) = (self.generator.pick(REWRITES), self.generator.below(4));
        let is_disabled = |rule: &&str| match mode {
            0 => *rule == one,
            1 => *rule != one,
            _ => true,
        };
        let rules: Vec<_> =
            REWRITES.iter().copied().filter(is_disabled).map(|rule| format!("[{rule},]")).collect();
        self.push(
            Kind::Baseline,
            session,
            format!("SET tidewater_opt_disabled_rules = '{}'", rules.concat()),
        );
    }

    fn push(&mut self, kind: Kind, session: usize, template: String) {
        self.steps.push(Step::new(kind, session, template));
    }
}

impl Step {
    pub(super) fn new(kind: Kind, session: usize, template: String) -> Self {
        Self { kind, session, template, values: Vec::new(), is_prepared: false, undone_write: None }
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "-- on each connection\n{};", PRELUDE.join(";\n"))?;
        let mut session = None;
        for step in &self.steps {
            if session.replace(step.session) != Some(step.session) {
                writeln!(f, "-- connection {}", step.session)?;
            }
            let statement = Statement::new(&step.template);
            let mut sql = statement.with_literals(&step.values);
            if let Some(write) = &step.undone_write {
                sql =
                    format!("BEGIN; {}; {sql}; ROLLBACK", Statement::new(write).with_literals(&step.values));
            }
            match step.kind {
                Kind::Subject => writeln!(f, "{sql}; -- subject only")?,
                Kind::Baseline => writeln!(f, "{sql}; -- baseline only")?,
                _ if step.is_prepared => {
                    writeln!(f, "{sql}; -- prepared as {}", statement.with_parameters(&step.values).0)?
                }
                _ => writeln!(f, "{sql};")?,
            }
        }
        Ok(())
    }
}
