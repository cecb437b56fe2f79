"""The scenarios of `cargo xtask replication`."""
