//! Typed expressions, built-in and aggregate functions, vectorised evaluation.
//!
//! Sits above `types`, `codec`, `chunk` and `proto`; below the planner (which builds expressions with
//! [`build_function`] and [`build_cast`]) and the executor (which evaluates them over chunks).
//!
//! # Invariants
//! * **Types are settled when an expression is built**: [`build_function`] inserts every cast that MySQL does silently,
//!   so a kernel sees exactly the argument types it is made for.
//! * **Each function is declared once**: name, arity, typing, kernel and traits stand in one line of its family's table
//!   under `functions/`.
//! * **No `Datum` per row in hot kernels** (comparison, arithmetic, logic, LIKE, IN, date parts). Rare functions run
//!   row by row.
//! * **Nothing here does I/O or reads a clock**: time, random numbers and session facts come in by [`EvalContext`].
//!   Only RANDOM_BYTES() asks the operating system, because keys are made of its bytes.
//! * **Every read of the context is recorded** (`dependencies`), so a cache knows what its values depend on.
//!
//! # Tour
//! [`Expr`] and its evaluation, [`Value`] (columns, masks, constants), `infer` (types and coercion), `collate`, the
//! [`FunctionDef`] registry and the families, [`AggregateCall`] and [`Aggregator`], [`pushdown`].
//!
//! # Example
//! ```
//! use tidewater_expr::{EvalContext, Expr, build_function};
//! use tidewater_types::Datum;
//!
//! let ctx = EvalContext::default();
//! let sum = build_function("plus", vec![Expr::int(1), Expr::int(2)], &ctx)?;
//! assert_eq!(sum.to_string(), "plus(1, 2)");
//! assert_eq!(sum.eval_datum(&ctx)?, Datum::Int(3));
//! # Ok::<(), tidewater_expr::ExprError>(())
//! ```

mod aggregate;
mod array_keys;
mod cast;
mod charset;
pub mod collate;
mod context;
mod dependencies;
mod display;
mod error;
mod expr;
mod extension;
mod failing;
mod fixed_real;
mod fold;
pub mod fulltext;
mod functions;
mod hex;
mod hidden_digits;
mod implicit_parameters;
mod infer;
mod instants;
mod json_table;
mod kernels;
mod lossless;
mod member_numbers;
mod named_locks;
mod pieces;
pub mod pushdown;
mod registry;
mod repeats;
mod result_type;
mod small_decimals;
mod strict;
mod table_function;
mod value;
mod variable_use;
mod window;

pub use aggregate::{AggregateCall, AggregateFunction, AggregateMode, Aggregator, SortItem};
pub use array_keys::array_keys;
pub use cast::cast_datum;
pub use collate::Coercibility;
pub use context::{EvalContext, RandomSource, SessionInfo, Severity, Sleeper};
pub use display::{bit_bytes, datum_text, enum_name, sql_text, write_datum};
pub use error::{COLUMN_BYTES_MAX, ExprError};
pub use expr::{ColumnRef, Expr, FunctionCall, filter_mask};
pub use extension::{ArgumentBatch, ScalarFunction, ScalarType};
pub use functions::{FunctionServices, date_literal, time_literal, timestamp_literal};
pub use functions::{build_column_value, is_encryption_mode, is_locale, to_column_value};
pub use hex::hex_as_number;
pub use hidden_digits::{as_condition, keep_hidden_digits};
pub use infer::{boolean_type, build_cast, build_function, cast_to, decimal_type_of, text_length, to_json};
pub use json_table::{JsonColumn, JsonResponse, JsonTable};
pub use named_locks::{Answer, LockAuthority, NamedLocks};
pub use registry::{
    CallContext, FunctionDef, FunctionTraits, Inference, Kernel, VARIADIC, all_functions, function,
    function_aliases,
};
pub use result_type::common_type;
pub use strict::check_call;
pub use table_function::{SequenceCall, StoredFunction, TableFunction};
pub use value::{Decimals, Operand, Strings, Value, datum_truth};
pub use window::{Frame, FrameBound, WindowCall};

/// Items for Tidewater's other crates. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::context::SavedRand;
    pub use crate::dependencies::{Dependencies, Reads, record, unrecorded};
    pub use crate::failing::{may_fail, rejects_some_values};
    pub use crate::fixed_real::align_in_condition;
    pub use crate::functions::{
        SavedLocks, check_copyable, ends_with_offset, in_shared_collation, locale_name, recursive_value,
        shared_collation, times_beside_dates,
    };
    pub use crate::hidden_digits::{displayed_as, keep_aggregate_digits};
    pub use crate::infer::{cast_to_collation, forced_cast};
    pub use crate::instants::{
        FLAG_MARKS_PASSES, current_timestamp, in_pass_of, order_keys, sorts_by_instant,
    };
    pub use crate::lossless::{is_wider, lossless_collation};
    pub use crate::pieces::Pieces;
    pub use crate::result_type::{
        WIDE_INTEGER_LENGTH, as_result, byte_length, character_length, is_boolean, merged_type, not_boolean,
        value_type,
    };
    pub use crate::variable_use::VariableUse;
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
