//! Packets over a byte stream: framing, sequence numbers, limits and buffering.
//!
//! The format is in [`framing`]; this file adds the buffers. Written packets gather in memory until
//! [`PacketStream::flush`], or until [`FLUSH_BYTES`] are waiting, so that a result of many rows takes few system calls
//! and a slow client holds back the statement that feeds it.

mod framing;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures::FutureExt;
use tidewater_accounts::ClientTls;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio_rustls::TlsAcceptor;

use self::framing::Framing;
use crate::tls::names;

/// Waiting output above this size is sent before more is taken.
pub const FLUSH_BYTES: usize = 64 * 1024;

/// The largest packet taken from a client that has not proved who it is.
pub const LOGIN_PACKET_BYTES: usize = 64 * 1024;

/// Buffers larger than this are given back when they are empty, so that one large statement does not pin memory.
const KEEP_BYTES: usize = 1024 * 1024;

/// Between commands, a connection keeps only buffers up to this size.
pub const IDLE_BYTES: usize = 32 * 1024;

/// A longer command is read in pieces of about this size.
const PIECE_BYTES: usize = 64 * 1024;

/// How long the last words to a client may take.
const GOODBYE_TIME: Duration = Duration::from_secs(1);

/// What a client may send ahead while its statement runs; the rest waits in the network's buffers.
const READ_AHEAD_BYTES: usize = 64 * 1024;

/// A socket, a TLS session over one, or an in-memory pipe in tests.
pub trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

/// Why a packet could not be read or written. The connection cannot go on after any of these.
#[derive(Debug, thiserror::Error)]
pub enum PacketError {
    /// The client went away between two packets.
    #[error("the client closed the connection")]
    Closed,
    /// The client went away within a packet, or the network failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A packet is longer than the limit in force.
    #[error("got a packet bigger than {limit} bytes")]
    TooLarge {
        /// The limit in bytes.
        limit: usize,
    },
    /// Sequence numbers out of order, or another breach of the framing.
    #[error("malformed packet: {0}")]
    Malformed(String),
}

/// A transport that gives some bytes which were read too early before it goes on.
struct Prefixed {
    prefix: BytesMut,
    transport: Box<dyn Transport>,
}

impl AsyncRead for Prefixed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.prefix.is_empty() {
            return Pin::new(&mut self.transport).poll_read(cx, buf);
        }
        let len = self.prefix.len().min(buf.remaining());
        buf.put_slice(&self.prefix.split_to(len));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Prefixed {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.transport).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}

/// What was agreed in a TLS handshake.
#[derive(Debug, Clone)]
pub struct TlsFacts {
    /// Protocol version.
    pub protocol: String,
    /// Cipher suite.
    pub cipher: String,
}

/// A packet, or a part of a long one.
pub struct Piece {
    pub bytes: Vec<u8>,
    pub is_last: bool,
}

/// The two directions of one connection.
pub struct PacketStream {
    transport: Box<dyn Transport>,
    framing: Framing,
    input: BytesMut,
    output: BytesMut,
    packet: Vec<u8>,
    /// `packet` holds a packet that the caller has seen, not the first part of one that is still coming.
    delivered: bool,
    /// A packet has begun or is due, so the client is not merely idle.
    is_reading: bool,
    has_queued: bool,
    /// How long a client may send nothing in the middle of a command.
    pub(crate) read_timeout: Option<Duration>,
    /// How long a client may accept nothing.
    pub(crate) write_timeout: Option<Duration>,
    tls: Option<ClientTls>,
    traffic: Traffic,
}

/// Bytes with packet headers, after compression and before encryption, as MySQL counts them.
#[derive(Default)]
pub struct Traffic {
    pub received: u64,
    pub sent: u64,
}

impl PacketStream {
    /// A stream in the state before login: small packets only.
    pub fn new(transport: Box<dyn Transport>) -> Self {
        Self {
            transport,
            framing: Framing::new(LOGIN_PACKET_BYTES),
            input: BytesMut::new(),
            output: BytesMut::new(),
            packet: Vec::new(),
            delivered: false,
            is_reading: false,
            has_queued: false,
            read_timeout: None,
            write_timeout: None,
            tls: None,
            traffic: Traffic::default(),
        }
    }

    /// Sets the largest packet taken from the client, in bytes.
    pub fn set_limit(&mut self, bytes: usize) {
        self.framing.limit = bytes;
    }

    /// The next packet begins a new exchange.
    pub fn reset_sequence(&mut self) {
        self.framing.reset_sequence();
    }

    /// Both sides compress from now on (zlib, as `CLIENT_COMPRESS` asks).
    pub fn compress(&mut self) {
        self.framing.compress();
    }

    /// Goes on within TLS. What the client has sent behind its request for TLS already belongs to the handshake: it
    /// does not wait for an answer.
    pub async fn start_tls(&mut self, acceptor: &TlsAcceptor) -> Result<TlsFacts, PacketError> {
        let plain = std::mem::replace(&mut self.transport, Box::new(tokio::io::empty()));
        let plain = Prefixed { prefix: std::mem::take(&mut self.input), transport: plain };
        let encrypted = acceptor.accept(plain).await?;
        let session = encrypted.get_ref().1;
        let facts = TlsFacts {
            protocol: session
                .protocol_version()
                .map(|version| format!("{version:?}").replace('_', "."))
                .unwrap_or_default(),
            cipher: session
                .negotiated_cipher_suite()
                .map(|suite| names::cipher(suite.suite()))
                .unwrap_or_default(),
        };
        let tls = ClientTls::new(facts.cipher.clone());
        // The handshake fails unless a presented certificate is valid.
        self.tls = Some(
            match session.peer_certificates().and_then(|chain| names::subject_and_issuer(chain.first()?)) {
                Some((subject, issuer)) => tls.with_certificate(subject, issuer),
                None => tls,
            },
        );
        self.transport = Box::new(encrypted);
        Ok(facts)
    }

    /// Returns the cipher and the client certificate, or `None` if the connection is not encrypted.
    pub fn tls(&self) -> Option<&ClientTls> {
        self.tls.as_ref()
    }

    /// Returns the bytes read and queued since the last call.
    pub fn take_traffic(&mut self) -> Traffic {
        std::mem::take(&mut self.traffic)
    }

    /// Applies the read timeout to the start of the next packet too.
    pub fn expect_packet(&mut self) {
        self.is_reading = true;
    }

    /// Whether the last read ended in the middle of a command.
    pub fn is_reading(&self) -> bool {
        self.is_reading
    }

    /// Returns at least `len` bytes of input without consuming them.
    pub async fn peek(&mut self, len: usize) -> Result<&[u8], PacketError> {
        while self.input.len() < len {
            self.input.reserve(1024);
            if self.transport.read_buf(&mut self.input).await? == 0 {
                return Err(PacketError::Closed);
            }
        }
        Ok(&self.input)
    }

    /// Discards bytes that [`Self::peek`] returned.
    pub fn skip(&mut self, len: usize) {
        self.input.advance(len);
    }

    /// Reads one packet. The slice is good until the next call. Cancel safe.
    pub async fn read(&mut self) -> Result<&[u8], PacketError> {
        self.fill(usize::MAX).await?;
        Ok(&self.packet)
    }

    /// Reads until the packet is complete, which it returns, or has `bytes_max` bytes.
    async fn fill(&mut self, bytes_max: usize) -> Result<bool, PacketError> {
        if std::mem::take(&mut self.delivered) {
            self.packet.clear();
        }
        loop {
            let buffered = self.input.len();
            let decoded = self.framing.decode(&mut self.input, &mut self.packet, bytes_max);
            let complete = decoded.inspect_err(|_| self.skip_sequence_number())?;
            self.traffic.received += (buffered - self.input.len()) as u64;
            self.is_reading = !complete && (self.is_reading || buffered > 0);
            if complete || self.packet.len() >= bytes_max {
                self.delivered = true;
                return Ok(complete);
            }
            self.input.reserve(16 * 1024);
            let timeout = self.read_timeout.filter(|_| self.is_reading);
            if within(timeout, self.transport.read_buf(&mut self.input)).await? == 0 {
                return Err(match self.is_reading {
                    true => PacketError::Io(io::ErrorKind::UnexpectedEof.into()),
                    false => PacketError::Closed,
                });
            }
        }
    }

    /// A packet that is refused has used up its number all the same: the client expects the error under the next one.
    pub fn skip_sequence_number(&mut self) {
        let _ = self.framing.encode(&[], &mut BytesMut::new());
    }

    /// Takes back the memory of a piece.
    pub fn recycle(&mut self, packet: Vec<u8>) {
        self.packet = packet;
    }

    /// Reads a packet up to about [`PIECE_BYTES`], or the next such part of it. Cancel safe.
    pub async fn read_piece(&mut self) -> Result<Piece, PacketError> {
        let is_last = self.fill(PIECE_BYTES).await?;
        Ok(Piece { bytes: std::mem::take(&mut self.packet), is_last })
    }

    /// Gives back the buffers that a large command or result has grown. Nothing may be waiting to be sent.
    pub fn trim(&mut self) {
        debug_assert!(self.output.is_empty());
        if self.output.capacity() > IDLE_BYTES {
            self.output = BytesMut::new();
        }
        if self.packet.capacity() > IDLE_BYTES {
            self.packet = Vec::new();
        }
    }

    /// Ready when the client is gone. What it sends meanwhile is kept for the next [`PacketStream::read`]; behind
    /// [`READ_AHEAD_BYTES`] of that nobody looks any further. Cancel safe.
    pub async fn gone(&mut self) {
        while self.input.len() < READ_AHEAD_BYTES {
            self.input.reserve(4 * 1024);
            match self.transport.read_buf(&mut self.input).await {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
        }
        std::future::pending().await
    }

    /// Whether any packet has been queued on this connection.
    pub fn has_queued(&self) -> bool {
        self.has_queued
    }

    /// Queues one packet.
    pub fn queue(&mut self, payload: &[u8]) -> Result<(), PacketError> {
        self.has_queued = true;
        let queued = self.output.len();
        let done = self.framing.encode(payload, &mut self.output);
        self.traffic.sent += (self.output.len() - queued) as u64;
        done
    }

    /// Queues one packet and sends what waits when that has grown large.
    pub async fn write(&mut self, payload: &[u8]) -> Result<(), PacketError> {
        self.queue(payload)?;
        if self.output.len() >= FLUSH_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Whether waiting output is large enough to be sent.
    pub fn is_full(&self) -> bool {
        self.output.len() >= FLUSH_BYTES
    }

    /// Sends all that waits.
    pub async fn flush(&mut self) -> Result<(), PacketError> {
        let mut rest = &self.output[..];
        while !rest.is_empty() {
            match within(self.write_timeout, self.transport.write(rest)).await? {
                0 => return Err(PacketError::Io(io::ErrorKind::WriteZero.into())),
                written => rest = &rest[written..],
            }
        }
        within(self.write_timeout, self.transport.flush()).await?;
        self.output.clear();
        if self.output.capacity() > KEEP_BYTES {
            self.output = BytesMut::new();
        }
        Ok(())
    }

    /// The encoded packets that wait to be sent.
    pub fn output(&self) -> &[u8] {
        &self.output
    }

    /// Takes them away. The caller has to pass the same bytes to [`Self::send_encoded`].
    pub fn take_output(&mut self) -> BytesMut {
        std::mem::take(&mut self.output)
    }

    /// Sends bytes from [`Self::take_output`].
    pub async fn send_encoded(&mut self, bytes: &[u8]) -> Result<(), PacketError> {
        self.output.extend_from_slice(bytes);
        self.flush().await
    }

    /// Says goodbye to the peer; errors do not matter any more, and one that does not listen is not waited for.
    pub async fn shutdown(&mut self) {
        let goodbye = async {
            self.flush().await?;
            Ok::<_, PacketError>(self.transport.shutdown().await?)
        };
        let _ = tokio::time::timeout(GOODBYE_TIME, goodbye).await;
    }
}

/// Sets a timer only if the operation has to wait.
async fn within<T>(
    timeout: Option<Duration>,
    operation: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut operation = std::pin::pin!(operation);
    let Some(timeout) = timeout else { return operation.await };
    match operation.as_mut().now_or_never() {
        Some(result) => result,
        None => Box::pin(tokio::time::timeout(timeout, operation)).await?,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;

    async fn read_all(bytes: &[u8], limit: usize) -> Result<Vec<u8>, PacketError> {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        client.write_all(bytes).await.expect("the pipe is large enough");
        drop(client);
        let mut stream = PacketStream::new(Box::new(server));
        stream.set_limit(limit);
        stream.read().await.map(<[u8]>::to_vec)
    }

    #[tokio::test]
    async fn a_packet_is_read_whole_or_not_at_all() {
        assert_eq!(read_all(b"\x03\0\0\0abc", 100).await.expect("a packet"), b"abc");
        assert!(matches!(read_all(b"", 100).await, Err(PacketError::Closed)));
        assert!(matches!(read_all(b"\x03\0\0\0ab", 100).await, Err(PacketError::Io(_))));
        assert!(matches!(read_all(b"\x03\0\0\x05abc", 100).await, Err(PacketError::Malformed(_))));
    }

    #[tokio::test]
    async fn a_length_above_the_limit_is_refused_before_its_bytes_are_taken() {
        assert!(matches!(
            read_all(b"\xff\xff\xff\0", 100).await,
            Err(PacketError::TooLarge { limit: 100 }) | Err(PacketError::Io(_))
        ));
        assert!(matches!(read_all(b"\xff\xff\xff\0a", 100).await, Err(PacketError::TooLarge { limit: 100 })));
    }

    #[tokio::test]
    async fn a_refused_packet_counts_in_the_sequence() {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        client.write_all(b"\xff\xff\xff\0a").await.expect("the pipe is large enough");
        let mut stream = PacketStream::new(Box::new(server));
        stream.set_limit(100);
        stream.read().await.expect_err("too large");
        stream.queue(b"no").expect("a small packet");
        stream.flush().await.expect("the pipe is open");
        let mut answer = [0; 6];
        client.read_exact(&mut answer).await.expect("an answer");
        assert_eq!(&answer, b"\x02\0\0\x01no");
    }

    #[tokio::test]
    async fn what_cannot_be_compressed_is_sent_whole() {
        for len in [50, 51, 60, 100, 1000, 5000] {
            let mut random = rand::rngs::SmallRng::seed_from_u64(len);
            let mut payload = vec![0; usize::try_from(len).expect("a small number")];
            rand::Rng::fill_bytes(&mut random, &mut payload);
            let (client, server) = tokio::io::duplex(1 << 16);
            let (mut sender, mut receiver) =
                (PacketStream::new(Box::new(client)), PacketStream::new(Box::new(server)));
            sender.compress();
            receiver.compress();
            sender.queue(&payload).expect("a small packet");
            sender.flush().await.expect("the pipe is open");
            assert_eq!(receiver.read().await.expect("the packet"), payload.as_slice());
        }
    }

    #[tokio::test]
    async fn a_client_that_leaves_is_noticed_and_what_it_sent_ahead_is_kept() {
        let (mut client, server) = tokio::io::duplex(1 << 16);
        let mut stream = PacketStream::new(Box::new(server));
        client.write_all(b"\x03\0\0\0abc").await.expect("the pipe is large enough");
        drop(client);
        stream.gone().await;
        assert_eq!(stream.read().await.expect("a packet sent ahead"), b"abc");
        stream.reset_sequence();
        assert!(matches!(stream.read().await, Err(PacketError::Closed)));
    }

    #[tokio::test]
    async fn packets_over_16_mib_are_split_and_joined() {
        let (client, server) = tokio::io::duplex(1 << 16);
        let payload = vec![b'x'; 0x00ff_ffff * 2 + 5];
        let sent = payload.clone();
        let writer = tokio::spawn(async move {
            let mut stream = PacketStream::new(Box::new(client));
            stream.write(&sent).await?;
            stream.flush().await
        });
        let mut stream = PacketStream::new(Box::new(server));
        stream.set_limit(64 << 20);
        assert!(stream.read().await.expect("one packet") == payload.as_slice());
        writer.await.expect("the task ran").expect("the packet was sent");
    }
}
