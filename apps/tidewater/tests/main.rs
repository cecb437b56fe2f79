//! The whole system over real sockets, as one test binary.

mod backup;
mod bad_packets;
mod charsets;
mod clients;
mod cluster_kill;
mod cluster_process;
mod ctl;
mod grow;
mod interrupt;
mod join;
mod kill;
mod labels;
mod login;
mod pd_kill;
mod reference;
mod refusals;
mod released;
mod rolling;
mod server_process;
mod shell;
mod sql_nodes;
mod status_port;
mod taken_away;
mod telemetry;
mod tpch;
mod transfers;
