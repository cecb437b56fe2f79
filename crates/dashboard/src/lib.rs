//! The web dashboard: static pages and the JSON API behind them, as an axum router for the status port.
//!
//! Sits above `session` and `server`. The entry point is [`Dashboard`].
//!
//! # Invariants
//! * **The dashboard has no privileges of its own.** All SQL runs as the account that logged in.
//! * **Only the fixed queries in `queries.sql` bypass statement recording.** SQL text from a browser is recorded like
//!   that of any other client.
//! * **There are no cookies.** Browsers send them to every port of a host, so the token travels in a header.
//! * **Logins, sessions, requests and results are bounded**, and a statement ends when its request is abandoned.
//!
//! # Tour
//! `guard` checks the host and origin of every request. `assets` serves the pages and `api` their requests. `logins`
//! maps tokens to accounts, `queries` runs the pages' SQL, `editor` runs the user's, and `output` collects the rows.
#![recursion_limit = "256"]

mod api;
mod assets;
mod cancel;
mod editor;
mod error;
mod guard;
mod logins;
mod output;
mod queries;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use tidewater_proto::PdService;
use tidewater_session::Database;
use tokio_util::sync::CancellationToken;

/// Builds the dashboard of one SQL node.
pub struct Dashboard {
    db: Arc<Database>,
    pd: Arc<dyn PdService>,
    hosts: Vec<String>,
}

impl Dashboard {
    /// Creates a dashboard that is reachable by IP address and as `localhost`. `pd` is used to drain stores.
    pub fn new(db: Arc<Database>, pd: Arc<dyn PdService>) -> Self {
        Self { db, pd, hosts: Vec::new() }
    }

    /// Also accepts requests for these host names, on any port. Other names are refused to prevent DNS rebinding.
    #[must_use]
    pub fn allow_hosts(mut self, names: impl IntoIterator<Item = String>) -> Self {
        self.hosts.extend(names);
        self
    }

    /// Returns the routes `/` and `/dashboard/*`. Cancelling `stop` ends all logins and their statements.
    ///
    /// Accounts are matched by client address, so the server must attach axum's `ConnectInfo<SocketAddr>` or tonic's
    /// `TcpConnectInfo` to requests.
    pub fn router(self, stop: CancellationToken) -> Router {
        self.guard(
            assets::router().nest("/dashboard/api", api::router(self.db.clone(), self.pd.clone(), stop)),
        )
    }

    /// Applies the dashboard's host and origin checks to other routes on the same port. It does not require a login.
    pub fn guard(&self, routes: Router) -> Router {
        routes.route_layer(from_fn_with_state(Arc::<[String]>::from(self.hosts.as_slice()), guard::check))
    }
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
