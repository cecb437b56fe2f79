//! The native module of the Python package `tidewater_db`: databases, sessions and rows.
//!
//! Sits above `embedded` and `server`. The DB-API, including the quoting of parameters, is written in Python on top of
//! it; `_native.pyi` describes this module for that code.
//!
//! # Invariants
//! * **Database code never runs under the interpreter lock.** A statement may take that lock to run signal handlers,
//!   so it must not be held by a thread that waits for the statement.
//! * **A forked process never touches inherited state**, not even in a destructor.
//! * **Text is UTF-8 in both directions**, whatever the session's character sets are.
//! * **Arrow consumers receive only finished batches**, so their callbacks never wait or fail.
//!
//! # Tour
//! `runtime` runs futures for Python threads. A `database` has `session`s, whose statements return `rows`. These are
//! read as Python `values` or as Arrow `batches`. `frames` turns Arrow data into tables. `failure` raises exceptions.
#![recursion_limit = "256"]

mod batches;
mod database;
mod failure;
mod frames;
mod rows;
mod runtime;
mod session;
mod values;

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

/// Sets the memory limit of the process.
#[pyfunction]
fn set_memory_limit(py: Python<'_>, size: u64) -> PyResult<()> {
    runtime::check_process()?;
    py.detach(|| tidewater_embedded::set_memory_limit(size))
        .map_err(|error| PyValueError::new_err(error.to_string()))
}

#[pymodule]
#[pyo3(name = "_native")]
fn native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("VERSION", env!("CARGO_PKG_VERSION"))?;
    module.add_function(wrap_pyfunction!(set_memory_limit, module)?)?;
    module.add_class::<database::Database>()?;
    module.add_class::<session::Session>()?;
    module.add_class::<session::Outcome>()?;
    module.add_class::<rows::Rows>()?;
    module.add_class::<batches::Batches>()
}
