"""Builds, checks and measures the packages of a release. `cargo xtask dist` runs it."""
