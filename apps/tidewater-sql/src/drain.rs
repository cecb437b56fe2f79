//! How a process stops serving MySQL clients: it tells load balancers first, and closes its connections later.

use std::time::Duration;

use clap::Args;
use tidewater_daemon::internal::{parse_duration, second_stop_signal};
use tidewater_rpc::StatusPages;
use tidewater_server::Server;
use tidewater_server::internal::set_drain_timeout;
use tokio_util::sync::CancellationToken;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Args)]
pub struct DrainOptions {
    /// After SIGTERM, keep serving for this long, such as `30s`, while /health responds with 503. A second signal ends
    /// the wait. The default is not to wait.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    drain_wait: Option<Duration>,
    /// How long running statements and open transactions may continue after that. The default is 5s.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    drain_timeout: Option<Duration>,
}

pub struct Drain {
    options: DrainOptions,
    stop: CancellationToken,
    closing: CancellationToken,
    /// Ends the wait, because the node can no longer run statements.
    pub expelled: CancellationToken,
}

impl Drain {
    pub fn new(options: DrainOptions, stop: CancellationToken) -> Self {
        Self { options, stop, closing: CancellationToken::new(), expelled: CancellationToken::new() }
    }

    /// Cancelled when the wait is over, and no new work is accepted.
    pub fn closing(&self) -> CancellationToken {
        self.closing.clone()
    }

    /// Makes `/health` fail from the moment that the process is told to stop.
    pub fn report_in(&self, pages: StatusPages) -> StatusPages {
        pages.with_health_check(self.stop.clone(), |stop| async move {
            if stop.is_cancelled() { Err("the node is draining".to_owned()) } else { Ok(()) }
        })
    }

    /// Runs the server until its last connection has ended.
    pub async fn serve(self, mut server: Server) {
        if let Some(timeout) = self.options.drain_timeout {
            set_drain_timeout(&mut server, timeout);
        }
        let wait = async {
            self.stop.cancelled().await;
            if let Some(wait) = self.options.drain_wait {
                tracing::info!(?wait, "draining");
                self.expelled.run_until_cancelled(tokio::time::timeout(wait, second_stop_signal())).await;
            }
            self.closing.cancel();
        };
        tokio::join!(server.run(self.closing()), wait);
    }
}
