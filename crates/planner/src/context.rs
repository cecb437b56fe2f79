//! What a statement is planned with.

use tidewater_catalog::InfoSchema;
use tidewater_codec::TableId;
use tidewater_expr::EvalContext;
use tidewater_plan::PushdownTarget;
use tidewater_stats::StatsProvider;
use tidewater_types::{Charset, Collation, Datum, FieldType, SqlMode, TimeZone};

/// All that planning depends on: equal contexts and statements give equal plans.
pub struct PlanContext<'a> {
    /// What exists.
    pub info_schema: &'a InfoSchema,
    /// How much of it there is.
    pub stats: &'a dyn StatsProvider,
    /// The current database.
    pub current_db: Option<&'a str>,
    /// For folding constants; its `params` are the values of `?`.
    pub eval: &'a EvalContext,
    /// The types of `?`, in order.
    pub param_types: &'a [FieldType],
    /// Settings.
    pub vars: PlannerVars,
    /// Whether the current transaction has written to a table (its reads then need a UnionScan).
    pub dirty_tables: &'a dyn Fn(TableId) -> bool,
    /// The value of a system variable, by scope and lower-case name.
    pub system_variable: &'a SystemVariables<'a>,
}

/// The settings that a plan is made under. A plan that is [`cacheable`](crate::Plan::cacheable) holds for as long as
/// these, the schema, the current database, the parameters' types and the written tables are the same.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PlannerSettings {
    vars: PlannerVars,
    time_zone: TimeZone,
    sql_mode: SqlMode,
    collations: [Collation; 2],
    client_charset: Charset,
    div_precision_increment: u8,
    default_week_format: u8,
    max_allowed_packet: usize,
    group_concat_max_len: usize,
}

impl PlannerSettings {
    /// Those of a statement that is planned with `vars`, and whose constants are folded in `eval`.
    pub fn new(vars: PlannerVars, eval: &EvalContext) -> Self {
        // No `..`: a new field has to say whether plans depend on it. These are `Dependencies::PLAN_SETTINGS`.
        let EvalContext {
            ref time_zone,
            sql_mode,
            collation,
            utf8mb4_collation,
            client_charset,
            div_precision_increment,
            default_week_format,
            max_allowed_packet,
            group_concat_max_len,
            // These follow from the statement.
            in_dml: _,
            ignore_errors: _,
            // It only ends a search early.
            clock: _,
            // These are read when a plan runs. If the planner reads one, `plan::recorded` restricts the plan's reuse.
            now_micros: _,
            warnings: _,
            session: _,
            user_vars: _,
            params: _,
            correlated: _,
            kill: _,
            random: _,
            sleeper: _,
            locks: _,
            services: _,
        } = *eval;
        Self {
            vars,
            time_zone: time_zone.clone(),
            sql_mode,
            collations: [collation, utf8mb4_collation],
            client_charset,
            div_precision_increment,
            default_week_format,
            max_allowed_packet,
            group_concat_max_len,
        }
    }
}

/// Looks a system variable up by scope and lower-case name.
pub type SystemVariables<'a> = dyn Fn(Option<VariableScope>, &str) -> Option<(Datum, FieldType)> + 'a;

pub use tidewater_parser::ast::VariableScope;

/// Settings of the planner.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PlannerVars {
    /// Keep `?` as parameters instead of planning with their values, so that the plan may be used again. Where a value
    /// decides more than a range (LIMIT ?, a select list), the plan says that it is not cacheable.
    pub keep_parameters: bool,
    /// Locking reads need no locks (autocommit), unless they say what is to happen where a row is locked.
    pub ignore_locks: bool,
    /// Reads without a locking clause lock as FOR SHARE does: they are part of a SERIALIZABLE transaction.
    pub share_reads: bool,
    /// The time of AS OF TIMESTAMP has been chosen: the schema is that of then.
    pub reads_past: bool,
    /// Whether the stores filter and group.
    pub cop_push_down: bool,
    /// What the stores are: it decides what they can evaluate.
    pub pushdown: PushdownTarget,
    /// Among how many joined tables the best order is searched; more are ordered greedily.
    pub join_reorder_threshold: usize,
    /// After so many groups the search of a statement takes the best plan so far.
    pub search_groups: usize,
    /// The same after so long, by the clock of the evaluation context.
    pub search_time_ms: u64,
    /// Rows that SELECT gives at most (`sql_select_limit`).
    pub select_limit: u64,
    /// Whether each reader of a common table expression computes it for itself.
    pub inline_common_tables: bool,
    /// Whether a subquery with few rows may be grouped and lead the join.
    pub subqueries_lead: bool,
    /// Whether rows are grouped before a join wherever that is right, and not only where it is expected to pay.
    pub groups_before_joins: bool,
    /// Whether an OR may read several indexes without a hint.
    pub index_merge: bool,
    /// Whether a scan under a limit is priced by where in its order the wanted rows lie.
    pub adjusts_by_correlation: bool,
    /// How dear each kind of operator is.
    pub cost_factors: crate::CostFactors,
    /// Rules that do not run.
    pub disabled_rules: crate::RuleSet,
    /// Whether results are sorted by all their columns, behind any ORDER BY.
    pub orders_results: bool,
}

impl Default for PlannerVars {
    fn default() -> Self {
        PlannerVars {
            keep_parameters: false,
            ignore_locks: false,
            share_reads: false,
            reads_past: false,
            cop_push_down: true,
            pushdown: PushdownTarget::default(),
            join_reorder_threshold: 12,
            search_groups: 100_000,
            search_time_ms: 1_000,
            select_limit: u64::MAX,
            inline_common_tables: false,
            subqueries_lead: true,
            adjusts_by_correlation: true,
            groups_before_joins: false,
            index_merge: true,
            cost_factors: Default::default(),
            disabled_rules: Default::default(),
            orders_results: false,
        }
    }
}
