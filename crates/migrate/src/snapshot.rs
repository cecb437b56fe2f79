//! Connections that all see the source at one known place in its binary log.

use tidewater_binlog_client::{GtidSet, Position};

use crate::check::variable;
use crate::error::{Result, refuse};
use crate::inventory::Table;
use crate::options::Plan;
use crate::server::{Server, list, rejection};

const LOCK_WAIT_TIMEOUT: u16 = 1205;
const PREPARED_XA: &str =
    "the source has prepared XA transactions; finish those that XA RECOVER lists, then try again";
const XA_CHECKS_MAX: u32 = 100;
const XA_CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(20);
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
        refuse(PREPARED_XA)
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
        let has_prepared_xa = has_prepared_xa(&mut barrier).await?;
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

/// Fails unless a moment comes without prepared XA transactions. Their rows would be committed on the source alone.
pub(crate) async fn wait_for_prepared_xa(source: &mut Server) -> Result<()> {
    for _ in 0..XA_CHECKS_MAX {
        if !has_prepared_xa(source).await? {
            return Ok(());
        }
        tokio::time::sleep(XA_CHECK_INTERVAL).await;
    }
    refuse(PREPARED_XA)
}

async fn has_prepared_xa(server: &mut Server) -> Result<bool> {
    Ok(rejection(server.rows::<0>("XA RECOVER").await)?.is_ok_and(|rows| !rows.is_empty()))
}

async fn lock(server: &mut Server, tables: impl Iterator<Item = &Table>) -> Result<()> {
    let tables = list(tables.map(|table| format!("{} READ", table.name)));
    if tables.is_empty() { Ok(()) } else { server.run(&format!("LOCK TABLES {tables}")).await }
}
