//! Planned queries on several stores. Except over gRPC, they run in one thread with time paused.

mod cluster;
mod failures;
mod grpc;
mod queries;
