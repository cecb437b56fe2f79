//! Connections for generated workloads, over the MySQL protocol.

use anyhow::Context;
use mysql_async::consts::{ColumnFlags, ColumnType};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, Params, QueryResult, Row};
use tidewater_sqlgen::{Connection, Outcome, Value};

/// A runtime for clients.
pub fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// A connection as root to a server on 127.0.0.1.
pub struct Client(Conn);

impl Client {
    /// Connects, and creates the workload's database, replacing an existing one.
    pub async fn in_new_database(port: u16) -> anyhow::Result<Self> {
        Self::connect(port, &["DROP DATABASE IF EXISTS fuzz", "CREATE DATABASE fuzz"]).await
    }

    /// Opens `count` further connections to that database, distributed over the ports.
    pub async fn several(ports: &[u16], count: usize) -> anyhow::Result<Vec<Self>> {
        let mut clients = Vec::new();
        for &port in ports.iter().cycle().take(count) {
            clients.push(Self::connect(port, &[]).await?);
        }
        Ok(clients)
    }

    /// Connects without selecting a database or changing a variable.
    pub async fn without_database(port: u16) -> anyhow::Result<Self> {
        let address = OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(port).prefer_socket(false);
        let connection = Conn::new(address.user(Some("root")))
            .await
            .with_context(|| format!("cannot connect to port {port}"))?;
        Ok(Self(connection))
    }

    async fn connect(port: u16, setup: &[&str]) -> anyhow::Result<Self> {
        let Self(mut connection) = Self::without_database(port).await?;
        // MariaDB's defaults differ from MySQL's.
        connection
            .query_drop("SET sql_mode = 'ONLY_FULL_GROUP_BY,STRICT_TRANS_TABLES,ERROR_FOR_DIVISION_BY_ZERO'")
            .await?;
        connection.query_drop("SET NAMES utf8mb4 COLLATE utf8mb4_general_ci").await?;
        for sql in setup {
            connection.query_drop(*sql).await?;
        }
        connection.query_drop("USE fuzz").await?;
        Ok(Self(connection))
    }

    /// Runs several statements, and discards their results.
    pub async fn run_all(&mut self, sql: &str) -> anyhow::Result<()> {
        Ok(self.0.query_drop(sql).await?)
    }

    /// The server's id of this connection.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Closes the connection.
    pub async fn disconnect(self) -> anyhow::Result<()> {
        Ok(self.0.disconnect().await?)
    }
}

/// MySQL's number of an error; 0 for those of the connection.
fn code(error: &mysql_async::Error) -> u16 {
    match error {
        mysql_async::Error::Server(error) => error.code,
        _ => 0,
    }
}

async fn rows<P>(result: mysql_async::Result<QueryResult<'_, '_, P>>) -> Outcome
where
    P: mysql_async::prelude::Protocol,
{
    let mut result = result.map_err(|error| code(&error))?;
    let rows: Vec<Row> = result.collect().await.map_err(|error| code(&error))?;
    Ok(rows.iter().map(texts).collect())
}

/// The values as the text protocol has them, for rows of both protocols.
fn texts(row: &Row) -> Vec<Option<String>> {
    let text = |at: usize| {
        let column = &row.columns_ref()[at];
        let is_padded = column.flags().contains(ColumnFlags::ZEROFILL_FLAG);
        let width = if is_padded { column.column_length() as usize } else { 0 };
        let fraction = |micros: &u32| match usize::from(column.decimals()) {
            digits @ 1..=6 => format!(".{micros:06}")[..=digits].to_owned(),
            _ => String::new(),
        };
        Some(match row.as_ref(at)? {
            mysql_async::Value::NULL => return None,
            mysql_async::Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            mysql_async::Value::Int(value) => format!("{value:0width$}"),
            mysql_async::Value::UInt(value) => format!("{value:0width$}"),
            mysql_async::Value::Date(year, month, day, hour, minute, second, micros) => {
                let date = format!("{year:04}-{month:02}-{day:02}");
                let is_date = column.column_type() == ColumnType::MYSQL_TYPE_DATE;
                if is_date {
                    date
                } else {
                    format!("{date} {hour:02}:{minute:02}:{second:02}{}", fraction(micros))
                }
            }
            mysql_async::Value::Time(is_negative, days, hours, minute, second, micros) => {
                let (sign, hours) = (if *is_negative { "-" } else { "" }, days * 24 + u32::from(*hours));
                format!("{sign}{hours:02}:{minute:02}:{second:02}{}", fraction(micros))
            }
            mysql_async::Value::Double(value) => float_text(*value, column.decimals()),
            // A FLOAT is shown with six significant digits.
            mysql_async::Value::Float(value) => {
                float_text(format!("{value:.5e}").parse().unwrap_or(f64::NAN), column.decimals())
            }
        })
    };
    (0..row.len()).map(text).collect()
}

fn float_text(value: f64, decimals: u8) -> String {
    const NOT_FIXED: u8 = 31;
    match value.abs() {
        _ if decimals < NOT_FIXED => format!("{value:.0$}", usize::from(decimals)),
        0.0 => "0".to_owned(),
        size if size < 1e-15 || (size >= 1e15 && size.fract() == 0.0) => format!("{value:e}"),
        _ => value.to_string(),
    }
}

impl Connection for Client {
    async fn run(&mut self, sql: &str) -> Outcome {
        rows(self.0.query_iter(sql).await).await
    }

    async fn run_prepared(&mut self, sql: &str, values: &[Value]) -> Outcome {
        let values: Vec<mysql_async::Value> = values
            .iter()
            .map(|value| match value {
                Value::Null => mysql_async::Value::NULL,
                Value::Int(value) => (*value).into(),
                Value::Text(text) => text.as_str().into(),
            })
            .collect();
        // The driver caches the most recent statements, so a repeated text is not prepared again.
        let statement = self.0.prep(sql).await.map_err(|error| code(&error))?;
        let parameters = if values.is_empty() { Params::Empty } else { Params::Positional(values) };
        rows(self.0.exec_iter(&statement, parameters).await).await
    }
}
