"""The checks of `cargo xtask isolation`."""
