//! Tests of encrypted files and keyrings.
