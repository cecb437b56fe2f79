//! Random MySQL statements from a seed: tables, changes of their rows, and queries.
//!
//! Sits beside everything else: it knows SQL text only, and no server. The session's tests and `cargo xtask fuzz-sql`
//! give it connections; [`differences`] runs a case on them and compares the answers.
//!
//! # Invariants
//! * **The same seed gives the same case**, on every machine.
//! * **An answer does not depend on the plan.** Rows are compared as a multiset, `LIMIT` stands behind an order without
//!   ties, and values of which a collation lets the server pick one (`'a'` or `'A'` of a group) are not shown.
//! * **What a case has means the same in MySQL 8 and MariaDB.**
//!
//! # Tour
//! [`Case`] is made of `schema` (tables), `change` (INSERT to DELETE) and `query`; `expression` writes conditions for
//! the last two, and `value` knows what is worth trying for each type. [`Pressure`] has queries that must spill.
//! [`Recording`] compares interleaved transactions with MySQL 8; [`run_orders`] runs an application beside DDL.
//! [`ColumnarCase`] compares rows, columnar replicas and MPP. `environment` varies time zones, clocks and variables.
//! `features` compares materialized views, branches and transactional DDL with ordinary statements.
//!
//! # Example
//! ```
//! use tidewater_sqlgen::{Case, Source};
//!
//! let case = Case::new(1);
//! let query = &case.queries()[0];
//! assert_ne!(query.text(Source::Tables), query.text(Source::Copies));
//! assert_eq!(case.queries()[0].text(Source::Tables), Case::new(1).queries()[0].text(Source::Tables));
//! ```

mod case;
mod change;
mod columnar;
mod compare;
mod concurrent;
mod environment;
mod expression;
mod features;
mod orders;
mod pressure;
mod query;
mod schema;
mod sql;
mod value;

pub use case::Case;
pub use columnar::{ColumnarCase, ColumnarReport};
pub use compare::{Connection, Difference, Outcome, Rows, differences};
pub use concurrent::{Recording, Replayed};
pub use orders::{OrderReport, run_orders};
pub use pressure::{Pressed, Pressure};
pub use sql::{Source, Sql};
pub use value::Value;

/// Items for Tidewater's own tests and tools, without a compatibility promise.
#[doc(hidden)]
pub mod internal {
    pub use crate::concurrent::{RangeReport, RangeRunner};
    pub use crate::environment::{
        EnvironmentReport, EnvironmentRunner, Finding, REWRITES, Role, Script, Servers, zones,
    };
    pub use crate::features::{Feature, FeatureFailure, FeatureReport};
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
