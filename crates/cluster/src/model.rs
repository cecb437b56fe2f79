//! A model of a cluster.
