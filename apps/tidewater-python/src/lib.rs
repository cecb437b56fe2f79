//! The native module of the Python package `tidewater_db`.
