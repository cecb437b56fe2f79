//! The query planner: a parsed statement, a catalog snapshot and statistics in; an immutable physical plan out.
//!
//! Sits above `plan`, whose names it repeats, and below `session`. One way in: [`plan`].
//! [`explain`] prints what came out.
//!
//! # Invariants
//! * **The planner never does I/O** and never waits. Equal inputs give equal plans, unless a search runs out of time
//!   ([`PlannerVars::search_time_ms`]).
//! * **A rule changes cost, never results.** Whether equal values may stand in for each other is decided in `equality`.
//! * **Plans are values**: nothing touches a plan after `plan` returned it, so a plan cache may share it.
//! * **Expressions in a plan are resolved**: a column's `index` is its position in the input of the node that holds it.
//! * **No statement overflows the stack**: functions that call themselves take each step down through
//!   [`tidewater_types::deeper`].
//! * **Work grows about as a statement does**, and a killed statement stops within a few steps
//!   ([`EvalContext::check_killed`](tidewater_expr::EvalContext::check_killed)).
//!
//! # Tour
//! `binder` turns names into columns and the syntax tree into a logical plan; `rules` rewrite that, one file each, in
//! the order of one list; `optimizer` chooses access paths, join algorithms and what the store computes, and gives
//! columns their positions. [`ranges`] turns conditions into key ranges, at planning or (for parameters) at run time.
//! It also chooses between rows and a columnar replica, and between the SQL node and MPP, within [`EngineSettings`].
//! `rules::reorder_joins` searches the orders of joins at the optimizer's prices, by the rows that `estimate` expects.
//! `materialized` plans a query a second time, with a materialized view in place of some of its tables.
//! [`trace()`] shows the plan after each rule, and [`hints_of`] gives the hints that ask for a plan again.
//! [`fingerprint()`], [`PlanFacts`] and [`plan_text()`] describe a plan for logs and statement statistics.
//!
//! # Example
//! ```
//! use tidewater_catalog::{DbInfo, InfoSchemaBuilder, TableInfo};
//! use tidewater_codec::{DbId, TableId};
//! use tidewater_parser::{ParserOptions, parse_one};
//! use tidewater_planner::{PlanContext, PlannerVars, explain, plan};
//!
//! let mut table = TableInfo::new(TableId(1), "t");
//! table.add_column("a", tidewater_types::FieldType::int());
//! let mut schema = InfoSchemaBuilder::new();
//! schema.put_database(DbInfo::new(DbId(1), "test")).put_table(DbId(1), table);
//! let context = PlanContext {
//!     info_schema: &schema.build(1),
//!     stats: &tidewater_stats::PseudoStats,
//!     current_db: Some("test"),
//!     eval: &tidewater_expr::EvalContext::default(),
//!     param_types: &[],
//!     vars: PlannerVars::default(),
//!     dirty_tables: &|_| false,
//!     system_variable: &|_, _| None,
//! };
//! let statement = parse_one("SELECT a FROM t WHERE a > 1", &ParserOptions::default())?.statement;
//! let rows = explain(&plan(&statement, &context)?.root);
//! assert_eq!(rows.last().unwrap().id, "  └─TableFullScan_1");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod binder;
mod budget;
mod context;
mod cost_factors;
mod engines;
mod equality;
mod estimate;
mod explain;
mod expr_tools;
mod facts;
mod fingerprint;
mod generated;
mod hint_warnings;
mod hints;
mod keyed_writes;
mod logical;
mod materialized;
mod optimizer;
mod plan;
mod plan_hints;
mod plan_text;
mod point_plan;
mod provisional;
mod query_blocks;
mod reader;
mod rules;
mod storage;
mod stored_view;
mod template;
mod trace;
mod traits;

use std::sync::Arc;

use tidewater_codec::TableId;
use tidewater_types::FieldType;

pub use binder::is_updatable;
pub use context::{PlanContext, PlannerSettings, PlannerVars, SystemVariables, VariableScope};
pub use cost_factors::{COST_FACTORS, CostFactors, ScanCost};
pub use engines::EngineSettings;
pub use explain::{ExplainOptions, ExplainRow, explain, explain_with};
pub use facts::{PlanFacts, TableRead};
pub use fingerprint::{fingerprint, plan_digest};
pub use generated::{constant, generated_columns, partition_values, write_table};
pub use plan::{ViewCheck, plan, trace, view_check};
pub use plan_hints::hints_of;
pub use plan_text::plan_text;
pub use point_plan::point_plan;
pub use reader::{ReadKeys, Reader};
pub use rules::RuleSet;
pub use template::{Page, ParameterOrigin, ValueDependence, plan_template, template_parameter};
pub use tidewater_plan::*;
pub use trace::TraceStep;
pub use traits::PlanTraits;

/// Items for other Tidewater crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::binder::file::file_table_name;
    pub use crate::binder::origins::ColumnOrigins;
    pub use crate::binder::select_list::result_column_name;
    pub use crate::binder::{defining_client_charset, has_outer_join};
    pub use crate::keyed_writes::writes_without_key;
    pub use crate::materialized::{
        ADDED_ROWS, Groups, REMOVED_ROWS, VIEW_OVERHEAD, ViewPlan, plan_from_view, readable_views,
    };
    pub use crate::plan::{plan_with_origins, view_filter};
    pub use crate::stored_view::view_output;
}

/// A planned statement.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The tree.
    pub root: Arc<PhysicalPlan>,
    /// The columns a client gets, in step with the root's schema; empty for statements that write.
    pub output: Vec<OutputColumn>,
    /// Whether the plan stays right for other parameter values (of the same types) and later transactions with the same
    /// schema version.
    pub cacheable: bool,
    /// Parameters of other types that it takes for integers: see [`Plan::takes`].
    pub whole_parameters: Vec<usize>,
    /// What is read and written, for privileges and caches: (database, table), without duplicates, views included.
    pub tables: Vec<AccessedTable>,
    /// The columns that the statement reads or assigns, each with its table.
    pub columns: Vec<(AccessedTable, Arc<str>)>,
    /// What running it involves.
    pub traits: PlanTraits,
}

impl Plan {
    /// The tables that scans read. A plan made while a transaction had not written to them must not be used where it
    /// has: scans see the transaction's own writes only through a [`UnionScan`]. (Point reads always see them.)
    pub fn scanned_tables(&self) -> Vec<TableId> {
        self.traits.scanned_tables.clone()
    }
}

/// A table a statement touches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccessedTable {
    /// Its database.
    pub database: Arc<str>,
    /// Its name.
    pub table: Arc<str>,
    /// How it is touched.
    pub access: TableAccess,
    /// The innermost view with SQL SECURITY DEFINER through which it is accessed.
    pub through: Option<TableId>,
}

/// How a table is touched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the variants are MySQL's privileges")]
pub enum TableAccess {
    Select,
    Insert,
    Update,
    Delete,
    /// SELECT FOR UPDATE: the right to write in any way will do.
    Lock,
}

impl TableAccess {
    /// Returns the name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Select => "select",
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::Lock => "lock",
        }
    }
}

/// A column as MySQL describes it to clients.
#[derive(Clone, Debug, PartialEq)]
pub struct OutputColumn {
    /// The name shown: the alias, or the text.
    pub name: Arc<str>,
    /// The column's own name; empty for expressions.
    pub org_name: Arc<str>,
    /// The table's alias; empty for expressions.
    pub table: Arc<str>,
    /// The table's own name; empty for expressions.
    pub org_table: Arc<str>,
    /// The database; empty for expressions.
    pub db: Arc<str>,
    /// The type, with the column's flags.
    pub field_type: FieldType,
}

impl Plan {
    /// Whether a [`cacheable`](Self::cacheable) plan is right for these values of its parameters.
    pub fn takes(&self, parameters: &[tidewater_types::Datum]) -> bool {
        self.whole_parameters.iter().all(|index| parameters.get(*index).is_some_and(binder::is_whole))
    }
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
