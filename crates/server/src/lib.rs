//! The MySQL wire protocol: clients connect here and talk to a [`tidewater_session::Database`].
//!
//! Sits above `session`, below the programs in `apps`. Everything a statement means is the session's; this crate knows
//! packets, handshakes, TLS, passwords on the wire, and how to send a stream of chunks without holding it.
//!
//! # Invariants
//! * **No SQL here**: texts go to the session as they came; results come back as chunks and [`SqlError`]s.
//! * **Input from the network never panics**: every read of a packet is checked, sizes are limited, and before login a
//!   client can make the server hold no more than [`LOGIN_PACKET_BYTES`].
//! * **A result is never collected**: rows go from chunk to socket, and a slow client slows its statement.
//! * **A large command reserves its memory before it is parsed**, and waits for it on disk.
//! * **One task per connection**, and no lock held while it waits.
//!
//! # Tour
//! [`Server`] accepts; `handshake` and `auth` let a client in; `connection` runs its commands (`command` reads them,
//! `parameters` decodes bound values, `rows` encodes chunks, `packets` everything else); `packet` is the framing below
//! all of these. [`status_report`] is what it says of itself over HTTP; [`schema_routes()`] and [`login()`] serve
//! other HTTP clients.
//!
//! # Use
//! ```no_run
//! # async fn run(database: std::sync::Arc<tidewater_session::Database>) -> Result<(), tidewater_server::ServerError> {
//! use tidewater_server::{Server, ServerOptions};
//!
//! let server = Server::bind("127.0.0.1:4000", ServerOptions::new(database, [7; 32])).await?;
//! let stop = tokio_util::sync::CancellationToken::new();
//! server.run(stop).await;
//! # Ok(())
//! # }
//! ```
//!
//! [`SqlError`]: tidewater_types::SqlError

mod auth;
mod command;
mod connection;
mod definitions;
mod error;
mod handshake;
#[doc(hidden)]
pub mod internal;
mod login;
mod packet;
mod packets;
mod parameters;
mod presence;
mod proxy;
mod rows;
mod schema_routes;
mod server;
mod socket;
mod status;
mod tls;

pub use login::{authenticate_administrator, login};
pub use packet::{FLUSH_BYTES, LOGIN_PACKET_BYTES};
pub use proxy::{InvalidNetwork, ProxyNetworks};
pub use rows::{RowError, RowFormat, encode_chunk};
pub use schema_routes::{require_privilege, schema_routes};
pub use server::{Server, ServerError, ServerOptions};
pub use socket::SocketFile;
pub use status::status_report;
pub use tidewater_session::ThreadSleeper;
pub use tls::{TlsError, TlsSettings};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
