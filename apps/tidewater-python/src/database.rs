//! An open database, with its sessions and sockets.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use pyo3::prelude::*;
use tidewater_embedded::internal::{Template, open_from_template};
use tidewater_embedded::{Extensions, NewDatabase, OpenError, OpenOptions};
use tidewater_server::internal::{bind_private_socket, set_drain_timeout};
use tidewater_server::{Server, ServerOptions, TlsSettings};
use tidewater_session::SessionOptions;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::failure::Failure;
use crate::runtime::{self, Owned};
use crate::session::{Client, Session, Statements};

/// How long closing waits for statements and background tasks to release the files.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_PAUSE: Duration = Duration::from_millis(1);

/// A database in a directory or in memory.
#[pyclass(frozen, module = "tidewater_db._native")]
pub(crate) struct Database {
    /// `None` once the database is closed.
    open: Owned<Mutex<Option<Open>>>,
}

#[pymethods]
impl Database {
    #[new]
    fn new(py: Python<'_>, path: Option<PathBuf>, cache_size: u64) -> PyResult<Self> {
        let open = runtime::enter(py, || Open::new(path, cache_size))?;
        Ok(Self { open: Owned::new(Mutex::new(Some(open))) })
    }

    /// Starts a session that has all privileges.
    fn session(
        &self,
        py: Python<'_>,
        database: Option<String>,
        found_rows: bool,
        multi_statements: bool,
    ) -> PyResult<Session> {
        let options = SessionOptions {
            user: "root".to_owned(),
            client_host: "localhost".to_owned(),
            client_address: "localhost".to_owned(),
            database,
            found_rows,
            local_files: true,
            ..SessionOptions::default()
        };
        let statements = if multi_statements { Statements::Several } else { Statements::One };
        self.with_open(py, |open| {
            let client = Arc::new(Client::new(open.database.sql().session(options)?, statements));
            open.clients.retain(|client| client.strong_count() > 0);
            open.clients.push(Arc::downgrade(&client));
            Ok(Session::new(client))
        })
    }

    /// Accepts MySQL clients on a Unix socket. The seed must be unguessable.
    fn serve_socket(&self, py: Python<'_>, path: PathBuf, seed: [u8; 32]) -> PyResult<()> {
        self.with_open(py, |open| {
            let server = runtime::wait(Box::pin(bind_private_socket(&path, open.server_options(seed))));
            open.start(server.map_err(|error| Failure::open(&error))?);
            Ok(())
        })
    }

    /// Accepts MySQL clients on a port of 127.0.0.1, and returns the port. The seed must be unguessable.
    fn serve_port(&self, py: Python<'_>, port: u16, seed: [u8; 32]) -> PyResult<u16> {
        self.with_open(py, |open| {
            let address = format!("{}:{port}", Ipv4Addr::LOCALHOST);
            let server = runtime::wait(Box::pin(Server::bind(&address, open.server_options(seed))));
            let server = server.map_err(|error| Failure::open(&error))?;
            let bound = server.local_addr().map_err(|error| Failure::open(&error))?;
            open.start(server);
            Ok(bound.port())
        })
    }

    /// Ends all sessions and releases the directory. Does nothing in a forked process.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        if runtime::check_process().is_err() {
            return Ok(());
        }
        Ok(runtime::enter(py, || {
            // The lock stays held, so that a concurrent call also returns only when the directory is free.
            let mut slot = self.open.lock();
            if let Some(open) = slot.take() {
                open.close();
            }
            Ok(())
        })?)
    }
}

impl Database {
    fn with_open<T: Send>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&mut Open) -> Result<T, Failure> + Send,
    ) -> PyResult<T> {
        Ok(runtime::enter(py, || work(self.open.lock().as_mut().ok_or(Failure::Closed("database"))?))?)
    }
}

struct Open {
    database: tidewater_embedded::Database,
    has_directory: bool,
    clients: Vec<Weak<Client>>,
    servers: Vec<JoinHandle<()>>,
    stop: CancellationToken,
}

impl Open {
    fn new(path: Option<PathBuf>, cache_size: u64) -> Result<Self, Failure> {
        let mut extensions = Extensions::default();
        tidewater_files::register(&mut extensions);
        tidewater_import::register(&mut extensions);
        let place = path.as_ref().map_or("memory".to_owned(), |path| path.display().to_string());
        let has_directory = path.is_some();
        let cache_bytes = Some(usize::try_from(cache_size / 4).unwrap_or(usize::MAX));
        let mut options = OpenOptions { path, cache_bytes, ..OpenOptions::default() };
        options.store.row_cache_bytes = cache_size / 8;
        options.store.column_cache_bytes = cache_size / 8 * 5;
        let database = runtime::wait(Box::pin(open(options, extensions)))
            .map_err(|error| Failure::Open(format!("Cannot open the database in {place}: {error}")))?;
        if has_directory {
            runtime::skip_exit_handlers_after_fork();
        }
        Ok(Self {
            database,
            has_directory,
            clients: Vec::new(),
            servers: Vec::new(),
            stop: CancellationToken::new(),
        })
    }

    fn server_options(&self, seed: [u8; 32]) -> ServerOptions {
        // The traffic never leaves the machine.
        ServerOptions { tls: TlsSettings::Off, ..ServerOptions::new(Arc::clone(self.database.sql()), seed) }
    }

    fn start(&mut self, mut server: Server) {
        set_drain_timeout(&mut server, Duration::ZERO);
        self.servers.push(tokio::spawn(server.run(self.stop.clone())));
    }

    fn close(self) {
        let Self { database, has_directory, clients, servers, stop } = self;
        stop.cancel();
        clients.into_iter().filter_map(|client| client.upgrade()).for_each(|client| client.close());
        let (engine, pd) = (Arc::clone(database.store().engine()), Arc::clone(database.placement_driver()));
        runtime::wait(Box::pin(async move {
            futures::future::join_all(servers).await;
            database.close().await;
            // The last references are dropped here, so the files are closed when this returns.
            let deadline = Instant::now() + CLOSE_TIMEOUT;
            while has_directory
                && (Arc::strong_count(&engine) > 1 || Arc::strong_count(&pd) > 1)
                && Instant::now() < deadline
            {
                tokio::time::sleep(CLOSE_PAUSE).await;
            }
        }));
    }
}

/// Creating the system tables is most of the work for a new database, so those in memory are copies of the first.
async fn open(
    options: OpenOptions,
    extensions: Extensions,
) -> Result<tidewater_embedded::Database, OpenError> {
    static TEMPLATE: OnceLock<Arc<Template>> = OnceLock::new();
    let is_in_memory = options.path.is_none();
    if let Some(template) = TEMPLATE.get().filter(|_| is_in_memory) {
        return open_from_template(options, Arc::clone(template), extensions).await;
    }
    let new = NewDatabase { mysql_defaults: true, root_password: None };
    let database = tidewater_embedded::Database::open_with_extensions(options, &new, extensions).await?;
    if is_in_memory {
        let template = Template::capture(&database).await?;
        TEMPLATE.get_or_init(|| Arc::new(template));
    }
    Ok(database)
}
