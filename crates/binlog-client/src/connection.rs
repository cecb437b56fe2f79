//! A client connection with the text protocol.

mod login;
mod tls;

use std::time::Duration;
use std::{fmt, io};

use bytes::BytesMut;
use mysql_common::proto::codec::PacketCodec;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::error::{ClientError, Result};
use crate::input::{Input, lossy};
pub use tls::{TlsMode, TlsOptions};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// MySQL's limit for an event, with room for its header.
pub(crate) const PACKET_BYTES_MAX: usize = (1 << 30) + 1024;
const READ_BYTES: usize = 64 << 10;
const COM_QUIT: u8 = 0x01;
const COM_QUERY: u8 = 0x03;
const NULL: u8 = 0xfb;

/// Where and how to connect.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConnectOptions {
    /// A host name or an IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The user name.
    pub user: String,
    /// The password.
    pub password: String,
    /// Encryption and verification.
    pub tls: TlsOptions,
    /// Whether a password may be encrypted with an unverified key from the server when there is no TLS.
    pub requests_public_key: bool,
}

impl Default for ConnectOptions {
    fn default() -> Self {
        let (host, user, password, tls) = Default::default();
        Self { host, port: 3306, user, password, tls, requests_public_key: true }
    }
}

impl fmt::Display for ConnectOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}:{}", self.user, self.host, self.port)
    }
}

impl fmt::Debug for ConnectOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

trait Transport: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Transport for T {}

/// An authenticated connection. It must not be used again after one of its futures was dropped unfinished.
pub struct Connection {
    transport: Box<dyn Transport>,
    codec: PacketCodec,
    received: BytesMut,
    /// The last packet read.
    packet: Vec<u8>,
    read_timeout: Option<Duration>,
    server_version: String,
    has_unread_rows: bool,
    column_types: Vec<u8>,
}

/// The values of a result row. `None` is NULL.
pub type Row<'a> = Vec<Option<&'a [u8]>>;

impl Connection {
    /// Connects and logs in, within 30 seconds.
    pub async fn open(options: &ConnectOptions) -> Result<Self> {
        let opening = async {
            let socket = TcpStream::connect((options.host.as_str(), options.port)).await?;
            socket.set_nodelay(true)?;
            let mut codec = PacketCodec::default();
            codec.max_allowed_packet = PACKET_BYTES_MAX;
            let connection = Self {
                transport: Box::new(socket),
                codec,
                received: BytesMut::new(),
                packet: Vec::new(),
                read_timeout: None,
                server_version: String::new(),
                has_unread_rows: false,
                column_types: Vec::new(),
            };
            login::log_in(connection, options).await
        };
        timeout(CONNECT_TIMEOUT, Box::pin(opening)).await.map_err(io::Error::from)?
    }

    /// Sets how long the server may stay silent while a response is expected. By default there is no limit.
    pub fn set_read_timeout(&mut self, limit: Duration) {
        self.read_timeout = Some(limit);
    }

    /// Returns the version in the server's greeting.
    pub fn server_version(&self) -> &str {
        &self.server_version
    }

    /// Whether the server is MariaDB, whose GTIDs differ from MySQL's.
    pub fn is_mariadb(&self) -> bool {
        self.server_version.contains("MariaDB")
    }

    /// Runs one statement and returns the names of its columns. [`Self::next_row`] reads the rows.
    pub async fn execute(&mut self, sql: &[u8]) -> Result<Vec<String>> {
        self.send_command(&[&[COM_QUERY][..], sql].concat()).await?;
        let count = Input::new(self.read().await?, "result header").packed()?;
        let (mut names, mut types) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let mut definition = Input::new(self.read().await?, "column definition");
            // The catalog, database, table alias and table precede the name.
            for _ in 0..4 {
                definition.packed_bytes()?;
            }
            names.push(lossy(definition.packed_bytes()?));
            // The original name follows, and then the fixed fields: collation, length and type.
            definition.packed_bytes()?;
            types
                .push(*definition.packed_bytes()?.get(6).ok_or(ClientError::Malformed("column definition"))?);
        }
        self.column_types = types;
        if count > 0 {
            self.read().await?;
            self.has_unread_rows = true;
        }
        Ok(names)
    }

    /// Returns the protocol's type codes of the last statement's columns.
    #[doc(hidden)]
    pub fn column_types(&self) -> &[u8] {
        &self.column_types
    }

    /// Closes the connection so that the server does not count it as aborted.
    #[doc(hidden)]
    pub async fn quit(mut self) {
        // A connection that is already lost needs no notice.
        self.send_command(&[COM_QUIT]).await.ok();
    }

    /// Returns the next row of the last statement.
    pub async fn next_row(&mut self) -> Result<Option<Row<'_>>> {
        if !std::mem::take(&mut self.has_unread_rows) || is_end(self.read().await?) {
            return Ok(None);
        }
        self.has_unread_rows = true;
        let (mut input, mut row) = (Input::new(&self.packet, "result row"), Vec::new());
        while let Some(first) = input.rest.first() {
            row.push(if *first == NULL { input.byte().map(|_| None)? } else { Some(input.packed_bytes()?) });
        }
        Ok(Some(row))
    }

    /// Runs one statement and returns all rows as text, in which NULL is empty.
    pub async fn query(&mut self, sql: &str) -> Result<Vec<Vec<String>>> {
        let (width, mut rows) = (self.execute(sql.as_bytes()).await?.len(), Vec::new());
        while let Some(row) = self.next_row().await? {
            if row.len() != width {
                return Err(ClientError::Malformed("result row"));
            }
            rows.push(row.iter().map(|value| lossy(value.unwrap_or_default())).collect());
        }
        Ok(rows)
    }

    /// Returns the first value of a query. It is empty for NULL and if there is no row.
    pub async fn value(&mut self, sql: &str) -> Result<String> {
        Ok(self.query(sql).await?.into_iter().flatten().next().unwrap_or_default())
    }

    pub(crate) async fn send_command(&mut self, packet: &[u8]) -> Result<()> {
        while self.next_row().await?.is_some() {}
        self.codec.reset_seq_id();
        self.send(packet).await
    }

    async fn send(&mut self, mut packet: &[u8]) -> Result<()> {
        let mut frames = BytesMut::new();
        self.codec.encode(&mut packet, &mut frames).map_err(io::Error::other)?;
        self.transport.write_all(&frames).await?;
        Ok(self.transport.flush().await?)
    }

    /// Reads a packet. An error packet becomes an error.
    pub(crate) async fn read(&mut self) -> Result<&[u8]> {
        self.packet.clear();
        self.packet.shrink_to(16 * READ_BYTES);
        while !self.codec.decode(&mut self.received, &mut self.packet).map_err(io::Error::other)? {
            self.received.reserve(READ_BYTES);
            let reading = self.transport.read_buf(&mut self.received);
            let count = match self.read_timeout {
                Some(limit) => timeout(limit, reading).await.map_err(io::Error::from)??,
                None => reading.await?,
            };
            if count == 0 {
                return Err(closed());
            }
        }
        match self.packet.as_slice() {
            [0xff, low, high, b'#', _, _, _, _, _, message @ ..] | [0xff, low, high, message @ ..] => {
                Err(ClientError::Server { code: u16::from_le_bytes([*low, *high]), message: lossy(message) })
            }
            packet => Ok(packet),
        }
    }
}

pub(crate) fn is_end(packet: &[u8]) -> bool {
    packet.len() < 9 && packet.first() == Some(&0xfe)
}

pub(crate) fn closed() -> ClientError {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection").into()
}
