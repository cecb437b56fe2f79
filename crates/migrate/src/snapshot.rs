//! Connections that all see the source at one known place in its binary log.

use tidewater_binlog_client::{GtidSet, Position};

use crate::check::variable;
use crate::error::{Result, refuse};
use crate::inventory::Table;
use crate::options::Plan;
use crate::server::{Server, list, rejection};

const LOCK_WAIT_TIMEOUT: u16 = 1205;
const ATTEMPTS_MAX: u32 = 10;

pub(crate) struct Snapshot {
    pub(crate) readers: Vec<Server>,
    pub(crate) coordinates: Coordinates,
    has_prepared_xa: bool,
    /// Holds read locks on the tables whose engine has no snapshots.
    _guard: Server,
}

/// A place in a binary log.
pub(crate) struct Coordinates {
    pub(crate) position: Position,
    /// With `gtid_mode = ON`. These remain valid after a failover.
    pub(crate) gtids: Option<GtidSet>,
}

impl Snapshot {
    /// The rows of a prepared XA transaction are neither in a snapshot nor in the log that follows it.
    pub(crate) async fn take_for_copy(plan: &Plan, tables: &[Table]) -> Result<Self> {
        for _ in 0..ATTEMPTS_MAX {
            let snapshot = Self::take(plan, tables).await?;
            if !snapshot.has_prepared_xa {
                return Ok(snapshot);
            }
        }
        refuse("the source has prepared XA transactions; finish those that XA RECOVER lists, then try again")
    }

    /// Blocks writes to the source while the transactions begin.
    pub(crate) async fn take(plan: &Plan, tables: &[Table]) -> Result<Self> {
        let (mut barrier, mut guard, mut readers) =
            (Server::source(plan).await?, Server::source(plan).await?, Vec::new());
        for _ in 0..plan.threads {
            readers.push(Server::source(plan).await?);
        }
        match rejection(barrier.run("FLUSH TABLES WITH READ LOCK").await)? {
            Ok(()) => {}
            Err(rejected) if rejected.code == LOCK_WAIT_TIMEOUT => {
                return refuse(
                    "a long statement on the source prevents a snapshot; run this command again later",
                );
            }
            // Managed services do not allow the global lock.
            Err(_) => lock(&mut barrier, tables.iter()).await?,
        }
        lock(&mut guard, tables.iter().filter(|table| !table.is_transactional)).await?;
        for reader in &mut readers {
            reader.begin_snapshot().await?;
        }
        let coordinates = Coordinates::current(&mut barrier).await?;
        let has_prepared_xa =
            rejection(barrier.rows::<0>("XA RECOVER").await)?.is_ok_and(|rows| !rows.is_empty());
        barrier.run("UNLOCK TABLES").await?;
        Ok(Self { readers, coordinates, has_prepared_xa, _guard: guard })
    }
}

impl Coordinates {
    pub(crate) async fn current(server: &mut Server) -> Result<Self> {
        const SYNTAX_ERROR: u16 = 1064;
        let status = match rejection(server.row("SHOW MASTER STATUS").await)? {
            Ok(status) => status,
            Err(rejected) if rejected.code == SYNTAX_ERROR => server.row("SHOW BINARY LOG STATUS").await?,
            Err(rejected) => {
                return refuse(format!("cannot read the binary log position: {}", rejected.message));
            }
        };
        let [file, offset, _, _, gtids]: [String; 5] = status;
        let (Ok(offset), Ok(gtids)) = (offset.parse(), gtids.parse::<GtidSet>()) else {
            return refuse("the server reports no binary log position");
        };
        let gtids = (variable(server, "gtid_mode").await? == "ON" && !gtids.is_empty()).then_some(gtids);
        Ok(Self { position: Position { file: file.into(), offset }, gtids })
    }
}

async fn lock(server: &mut Server, tables: impl Iterator<Item = &Table>) -> Result<()> {
    let tables = list(tables.map(|table| format!("{} READ", table.name)));
    if tables.is_empty() { Ok(()) } else { server.run(&format!("LOCK TABLES {tables}")).await }
}
