//! A sample shop database, and a light workload with problems for the dashboard to show.
//!
//! An ordinary MySQL client, so that it works with a standalone server and with a cluster.
//!
//! # Invariants
//! * **Existing data is never changed**: [`Shop::create`] fails if the database `shop` exists.
//! * **The workload survives errors**, killed connections and stopped stores, because users are invited to cause them.
//!
//! ```no_run
//! # async fn demo(address: std::net::SocketAddr) -> Result<(), mysql_async::Error> {
//! tidewater_demo::Shop::create(address, 10_000).await?.run_workload().await;
//! # Ok(())
//! # }
//! ```

mod data;
mod workload;

use std::net::SocketAddr;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder};

/// Items for Tidewater's own programs, without a compatibility promise.
#[doc(hidden)]
pub mod internal {
    /// Statements to try on the sample, with comments.
    pub const TOUR: &str = include_str!("tour.sql");
}

/// The sample is small, so its slow query takes less than the usual threshold.
const SLOW_MILLISECONDS: u32 = 20;

/// The sample database on a server.
pub struct Shop {
    login: OptsBuilder,
    orders: u32,
}

impl Shop {
    /// Creates and analyzes the database `shop` as `root`, and lowers the global slow log threshold to 20 ms.
    /// The server records no statements meanwhile.
    pub async fn create(server: SocketAddr, orders: u32) -> Result<Self, mysql_async::Error> {
        let login = OptsBuilder::default().ip_or_hostname(server.ip().to_string()).tcp_port(server.port());
        let login = login.user(Some("root")).prefer_socket(false);
        let mut connection = Conn::new(login.clone()).await?;
        let orders = orders.max(1);
        // Otherwise, loading would lead the dashboard's lists instead of the workload.
        let recording: Option<u8> = connection.query_first("SELECT @@global.tidewater_recording").await?;
        connection.query_drop("SET GLOBAL tidewater_recording = OFF").await?;
        let loaded = load(&mut connection, orders).await;
        connection.query_drop(format!("SET GLOBAL tidewater_recording = {}", recording.unwrap_or(1))).await?;
        loaded?;
        connection.query_drop(format!("SET GLOBAL tidb_slow_log_threshold = {SLOW_MILLISECONDS}")).await?;
        connection.disconnect().await?;
        Ok(Self { login: login.db_name(Some("shop")), orders })
    }

    /// Runs the workload until the future is dropped.
    pub async fn run_workload(&self) {
        workload::run(self).await;
    }
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

async fn load(connection: &mut Conn, orders: u32) -> Result<(), mysql_async::Error> {
    for statement in data::statements(orders) {
        connection.query_drop(statement).await?;
    }
    Ok(())
}
