//! Which machines reach each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_proto::TransportError;
use tokio::time::{Instant, sleep, sleep_until};

use crate::journal::Journal;
use crate::nodes::Nodes;

/// How long a caller waits for what never arrives.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(200);

/// A machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Place {
    Store(usize),
    Pd(usize),
    Client(u64),
    Sql(u64),
    /// Whoever looks at the cluster from outside: nothing cuts it off.
    Outside,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Store(index) => write!(f, "store-{index}"),
            Self::Pd(index) => write!(f, "pd-{index}"),
            Self::Client(number) => write!(f, "client-{number}"),
            Self::Sql(number) => write!(f, "sql-{number}"),
            Self::Outside => write!(f, "outside"),
        }
    }
}

/// From whom to whom.
pub(crate) type Way = (Place, Place);

/// The network between the machines: ways that are cut stay so until they are healed. Delays and losses are drawn
/// elsewhere.
pub(crate) struct Network {
    pub(crate) journal: Arc<Journal>,
    pub(crate) nodes: Nodes,
    cuts: Mutex<Cuts>,
    /// When each paused process resumes.
    pauses: Mutex<BTreeMap<Place, Instant>>,
}

#[derive(Default)]
struct Cuts {
    next: u64,
    /// A way may be cut by several partitions; it is open again when the last of them has healed.
    all: Vec<(u64, BTreeSet<Way>)>,
}

impl Network {
    pub(crate) fn new(journal: Arc<Journal>, nodes: Nodes) -> Arc<Self> {
        Arc::new(Self { journal, nodes, cuts: Mutex::default(), pauses: Mutex::default() })
    }

    fn between_processes(&self, (from, to): Way) -> Way {
        (self.nodes.process(from), self.nodes.process(to))
    }

    fn is_cut(&self, way: Way) -> bool {
        let way = self.between_processes(way);
        way.0 != way.1 && self.cuts.lock().all.iter().any(|(_, ways)| ways.contains(&way))
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        !self.cuts.lock().all.is_empty()
    }

    /// Holds all messages and direct calls of a process, and their responses, for a while. Its timers keep running.
    pub(crate) fn pause(&self, place: Place, pause: Duration) {
        self.pauses.lock().insert(self.nodes.process(place), Instant::now() + pause);
    }

    fn resumes_at(&self, place: Place) -> Option<Instant> {
        self.pauses.lock().get(&self.nodes.process(place)).copied().filter(|at| *at > Instant::now())
    }

    pub(crate) fn is_paused(&self, place: Place) -> bool {
        self.resumes_at(place).is_some()
    }

    pub(crate) async fn until_resumed(&self, place: Place) {
        while let Some(at) = self.resumes_at(place) {
            sleep_until(at).await;
        }
    }

    /// Passes if something gets through just now, and fails, late, if not.
    pub(crate) async fn pass(&self, from: Place, to: Place) -> Result<(), TransportError> {
        self.until_resumed(from).await;
        self.until_resumed(to).await;
        if !self.is_cut((from, to)) {
            return Ok(());
        }
        sleep(TIMEOUT).await;
        Err(TransportError::Timeout)
    }

    /// Cuts ways for a while.
    pub(crate) fn cut(self: &Arc<Self>, ways: BTreeSet<Way>, pause: Duration) {
        let number = {
            let mut cuts = self.cuts.lock();
            cuts.next += 1;
            let number = cuts.next;
            cuts.all.push((number, ways.into_iter().map(|way| self.between_processes(way)).collect()));
            number
        };
        let network = self.clone();
        tokio::spawn(async move {
            sleep(pause).await;
            network.heal(number);
        });
    }

    fn heal(&self, number: u64) {
        let healed = {
            let mut cuts = self.cuts.lock();
            let before = cuts.all.len();
            cuts.all.retain(|(known, _)| *known != number);
            cuts.all.len() < before
        };
        if healed {
            self.journal.note(format_args!("partition {number} heals"));
        }
    }

    /// Everybody reaches everybody.
    pub(crate) fn heal_all(&self) {
        self.cuts.lock().all.clear();
        self.pauses.lock().clear();
        self.journal.note("all partitions are healed");
    }
}
