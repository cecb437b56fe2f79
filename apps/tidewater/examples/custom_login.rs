//! A MySQL server with an authenticator for single-use tokens, and a connection hook that keeps `root` out.

use std::collections::BTreeMap;
use std::sync::Arc;

use mysql_async::{Conn, OptsBuilder};
use tidewater::extensions::{
    Authenticator, ConnectionEvent, ConnectionHook, ConnectionInfo, LoginAttempt, async_trait,
};
use tidewater::{Database, ErrorCode, Extensions, NewDatabase, OpenOptions, SqlError};
use tidewater_daemon::secret_seed;
use tidewater_server::{Server, ServerOptions};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// The unused token of each user. Any attempt uses it up.
struct Tokens(Mutex<BTreeMap<String, String>>);

#[async_trait]
impl Authenticator for Tokens {
    fn name(&self) -> &str {
        "single_use_token"
    }

    async fn authenticate(&self, attempt: &LoginAttempt<'_>) -> Result<bool, SqlError> {
        let token = self.0.lock().await.remove(attempt.user);
        Ok(token.is_some_and(|token| token.as_bytes() == attempt.password))
    }
}

struct NoRoot;

impl ConnectionHook for NoRoot {
    fn admit(&self, _: ConnectionEvent, connection: &ConnectionInfo) -> Result<(), SqlError> {
        match connection.user.as_str() {
            "root" => Err(SqlError::new(ErrorCode::AccessDeniedError, "root may not use the network")),
            _ => Ok(()),
        }
    }

    fn notify(&self, event: ConnectionEvent, connection: &ConnectionInfo) {
        println!("{event:?}: '{}' from {}", connection.user, connection.host);
    }
}

#[tokio::main]
pub(crate) async fn main() -> anyhow::Result<()> {
    let token = secret_seed()?.map(|byte| format!("{byte:02x}")).concat();
    let tokens = Tokens(Mutex::new([("app".to_owned(), token.clone())].into()));
    let mut extensions = Extensions::default();
    extensions.add_authenticator(Arc::new(tokens)).add_connection_hook(Arc::new(NoRoot));

    let database =
        Database::open_with_extensions(OpenOptions::default(), &NewDatabase::default(), extensions).await?;
    database.connect()?.execute("CREATE USER app IDENTIFIED WITH single_use_token", ()).await?;
    let server =
        Server::bind("127.0.0.1:0", ServerOptions::new(database.sql().clone(), secret_seed()?)).await?;
    let client = OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(server.local_addr()?.port());
    tokio::spawn(server.run(CancellationToken::new()));

    for (user, password, is_admitted) in
        [("app", &*token, true), ("app", &*token, false), ("root", "", false)]
    {
        let login =
            Conn::new(client.clone().prefer_socket(false).user(Some(user)).pass(Some(password))).await;
        assert_eq!(login.is_ok(), is_admitted, "{user}: {:?}", login.err());
    }
    database.close().await;
    Ok(())
}
