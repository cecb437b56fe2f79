//! What a channel needs to know about its source beyond the log.
//!
//! Answers describe the source as it is now, which can be later than the event that raised the question.

use std::time::Duration;

use tidewater_binlog_client::{ClientError, Connection};

use crate::failure::Failure;
use crate::filter::Filter;
use crate::run::{Context, setting};

/// The properties of a source that cannot change while it runs.
pub(crate) struct Source {
    /// The channel's filter, which compares names as the source does.
    pub(crate) filter: Filter,
    pub(crate) is_tidewater: bool,
    /// `explicit_defaults_for_timestamp`, for the releases of MariaDB in which it is global and not logged.
    pub(crate) has_explicit_timestamp_defaults: bool,
}

/// The rows of a query, or the message with which the source refused it.
pub(crate) type Answer = Result<Vec<Vec<String>>, String>;

impl Source {
    pub(crate) async fn describe(connection: &mut Connection, filter: &Filter) -> Result<Self, ClientError> {
        let mut filter = filter.clone();
        filter.is_case_sensitive = connection.value("SELECT @@global.lower_case_table_names").await? == "0";
        let is_tidewater = connection.value("SELECT @@global.version_comment").await?.contains("Tidewater");
        let has_explicit_timestamp_defaults =
            connection.value("SELECT @@global.explicit_defaults_for_timestamp").await? != "0";
        Ok(Self { filter, is_tidewater, has_explicit_timestamp_defaults })
    }
}

/// Runs a query on a connection of its own. Questions are too rare to keep one open.
pub(crate) async fn ask(cx: &Context, sql: &str) -> Result<Answer, Failure> {
    let asking = async {
        let mut connection = Connection::open(&cx.channel.config.source).await?;
        connection.set_read_timeout(Duration::from_secs(setting(cx.db.services(), "replica_net_timeout")));
        connection.query("SET sql_mode = '', time_zone = 'SYSTEM'").await?;
        match connection.query(sql).await {
            Ok(rows) => Ok(Ok(rows)),
            Err(ClientError::Server { message, .. }) => Ok(Err(message)),
            Err(error) => Err(Failure::from(error)),
        }
    };
    cx.control.stop.run_until_cancelled(Box::pin(asking)).await.ok_or(Failure::Superseded)?
}

/// Quotes a string for a session whose `sql_mode` is empty.
pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

pub(crate) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
