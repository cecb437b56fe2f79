//! An encrypted connection that ends when its peer is denied.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::{AlertDescription as Alert, CertificateError, Error};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

const PEER_REMOVED: &str = "the peer was removed from the cluster";

/// A TLS stream whose reads fail once the peer is denied. HTTP always has a read pending, and then drops the stream.
pub struct Connection<S> {
    stream: S,
    denial: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
}

impl<S> Connection<S> {
    pub(crate) fn new(stream: S, denial: Option<CancellationToken>) -> Self {
        Self { stream, denial: denial.map(|token| Box::pin(token.cancelled_owned())) }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.denial.as_mut().is_some_and(|denial| denial.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, PEER_REMOVED)));
        }
        // With TLS 1.3, a client learns only after the handshake that its certificate was refused.
        Pin::new(&mut self.stream).poll_read(cx, buf).map_err(explain)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Connection<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf).map_err(explain)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs).map_err(explain)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx).map_err(explain)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S: Connected> Connected for Connection<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> S::ConnectInfo {
        self.stream.connect_info()
    }
}

/// The TLS error behind an I/O error.
pub(crate) fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Replaces the names of TLS alerts by what they mean in a cluster.
pub(crate) fn explain(error: io::Error) -> io::Error {
    let meaning = match tls_error(&error) {
        Some(Error::InvalidMessage(_)) => "the peer does not use TLS on this port",
        Some(Error::InvalidCertificate(reason)) => match reason {
            CertificateError::Revoked => PEER_REMOVED,
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "the peer's certificate is not from a trusted authority"
            }
            CertificateError::ApplicationVerificationFailure => {
                "the common name of the peer's certificate is not in --cert-allowed-cn"
            }
            CertificateError::ExpiredContext { .. } => {
                "the peer's certificate has expired, or a clock is wrong"
            }
            CertificateError::NotValidYetContext { .. } => {
                "the peer's certificate is not valid yet; check the clocks"
            }
            _ => return error,
        },
        Some(Error::AlertReceived(alert)) => match alert {
            Alert::CertificateRevoked => "this node was removed from the cluster",
            Alert::UnknownCA => "the peer does not trust the authority of our certificate",
            Alert::AccessDenied => {
                "the common name of our certificate is not in the peer's --cert-allowed-cn"
            }
            Alert::CertificateExpired => "our certificate has expired, or a clock is wrong",
            _ => return error,
        },
        _ => return error,
    };
    io::Error::new(error.kind(), meaning)
}
