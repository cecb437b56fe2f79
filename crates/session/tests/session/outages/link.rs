//! A link to the store that fails from a chosen commit request on.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_proto::internal::command::Command;
use tidewater_proto::internal::wire::{self, Decoded};
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tokio::time::{Instant, sleep};

/// Longer than a SQL node's lease, and than its wait for a renewal.
pub const OUTAGE_LENGTH: Duration = Duration::from_secs(25);
/// The time in which a node renews its lease and takes the jobs over.
const RENEWAL_TIME: Duration = Duration::from_secs(3);
/// How long a caller waits for a response during an outage.
const TIMEOUT: Duration = Duration::from_millis(10);

/// What happens to the request with which an outage begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Lost,
    /// Only its response is lost.
    Executed,
    /// It is the last request that gets a response.
    Answered,
    /// Its response arrives when the node has recovered from the outage.
    AnsweredLate,
    /// It is executed after the outage, behind this many other requests.
    Delayed(usize),
}

#[derive(Debug, Clone, Copy)]
pub struct Outage {
    /// The number of prewrites and commits that precede it.
    pub position: usize,
    pub fate: Fate,
}

#[derive(Default)]
enum State {
    #[default]
    Up,
    Planned(Outage),
    Down {
        until: Instant,
        delayed: Option<(Box<StoreRequest>, usize)>,
    },
}

#[derive(Clone, Default)]
pub struct Link(Arc<Mutex<State>>);

impl Link {
    pub fn plan(&self, outage: Outage) {
        *self.0.lock() = State::Planned(outage);
    }

    /// Cancels an outage that has not begun. Otherwise returns its end.
    pub fn end_of_outage(&self) -> Option<Instant> {
        let mut state = self.0.lock();
        if let State::Down { until, .. } = *state {
            return Some(until);
        }
        *state = State::Up;
        None
    }

    pub fn wrap(&self, connector: Arc<dyn StoreConnector>) -> Arc<dyn StoreConnector> {
        Arc::new(Behind(self.clone(), connector))
    }

    /// Returns the requests that the store executes now, and when the response to the last one arrives, if ever.
    fn carry(&self, request: StoreRequest) -> (Vec<StoreRequest>, Option<Duration>) {
        let mut state = self.0.lock();
        match &mut *state {
            State::Planned(outage) if outage.position == 0 && is_commit(&request) => {
                let (executed, delayed) = match outage.fate {
                    Fate::Lost => (Vec::new(), None),
                    Fate::Executed | Fate::Answered | Fate::AnsweredLate => (vec![request], None),
                    Fate::Delayed(behind) => (Vec::new(), Some((Box::new(request), behind))),
                };
                let delay = match outage.fate {
                    Fate::Answered => Some(Duration::ZERO),
                    Fate::AnsweredLate => Some(OUTAGE_LENGTH + RENEWAL_TIME),
                    _ => None,
                };
                *state = State::Down { until: Instant::now() + OUTAGE_LENGTH, delayed };
                return (executed, delay);
            }
            State::Planned(outage) if is_commit(&request) => outage.position -= 1,
            State::Down { until, .. } if Instant::now() < *until => return (Vec::new(), None),
            State::Down { delayed, .. } => match delayed.take() {
                Some((late, 0)) => return (vec![*late, request], Some(Duration::ZERO)),
                other => *delayed = other.map(|(late, behind)| (late, behind - 1)),
            },
            State::Up | State::Planned(_) => {}
        }
        (vec![request], Some(Duration::ZERO))
    }
}

fn is_commit(request: &StoreRequest) -> bool {
    matches!(request, StoreRequest::Commit(_))
        || matches!(wire::decode(request.clone()), Decoded::Command(Ok(Command::Commit(_)), _))
}

struct Behind<T>(Link, T);

#[async_trait]
impl StoreConnector for Behind<Arc<dyn StoreConnector>> {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(Behind(self.0.clone(), self.1.connect(address).await?)))
    }
}

#[async_trait]
impl StoreService for Behind<Arc<dyn StoreService>> {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let (requests, delay) = self.0.carry(request);
        let mut response = Err(TransportError::Timeout);
        for request in requests {
            response = self.1.call(request).await;
        }
        match delay {
            Some(Duration::ZERO) => {}
            Some(delay) => sleep(delay).await,
            None => {
                sleep(TIMEOUT).await;
                return Err(TransportError::Timeout);
            }
        }
        response
    }
}
