//! The system schema, made at the first start.

pub(crate) mod computed_indexes;

use std::sync::Arc;
use std::time::Duration;

use tidewater_accounts::{ADDED_USER_COLUMNS, password};
use tidewater_codec::meta_key;
use tidewater_txn::internal::{ClusterError, is_tikv, take_ownership};
use tidewater_txn::{Snapshot, TxnClient};
use tidewater_types::{ErrorCode, SqlError};

use crate::database::Database;
use crate::error::{from_ddl, from_txn, sql_error};
use crate::privileges;
use crate::statements::SessionState;

/// The version of the system tables below.
const VERSION: i64 = 6;

/// The same tables at cluster version 0.2. Release 0.1.1 refuses this number.
pub(crate) const FINALIZED_VERSION: i64 = 7;

/// The tables that a start needs, and that the reload of a dump drops before it creates them again.
const RELOADED_TABLES: [&str; 10] = [
    "bind_info",
    "columns_priv",
    "db",
    "default_roles",
    "global_grants",
    "password_history",
    "procs_priv",
    "role_edges",
    "tables_priv",
    "user",
];

/// Times that a node tries to bring system tables up to date while others do it, too.
const UPGRADE_TRIES: u32 = 50;

/// How often a node that waits for another's system tables looks for them.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Refuses data that this release must not touch, before the node writes anything or runs a DDL job.
pub(crate) async fn take_data(client: &TxnClient) -> Result<(), SqlError> {
    take_ownership(client).await.map_err(|error| match error {
        ClusterError::Txn(error) => from_txn(&error),
        error => sql_error(ErrorCode::UnknownError, error.to_string()),
    })?;
    let stored = client.snapshot(Snapshot::LATEST).get(&meta_key::bootstrap()).await;
    stored
        .map_err(|error| from_txn(&error))?
        .map_or(Ok(()), |text| check_version(&String::from_utf8_lossy(&text)))
}

fn check_version(stored: &str) -> Result<(), SqlError> {
    let message = match stored.parse::<i64>() {
        // An unfinished restore keeps a negative number in place of the version.
        _ if stored.starts_with('-') => {
            "a restore is in progress or was interrupted; continue it with `tidewater restore --resume`"
                .to_owned()
        }
        Ok(version) if version > FINALIZED_VERSION => format!(
            "the system tables have version {version}, but this release supports up to {FINALIZED_VERSION}: \
             use the newer release that upgraded them"
        ),
        _ => return Ok(()),
    };
    Err(sql_error(ErrorCode::UnknownError, message))
}

/// What a database begins with. It counts when the database is made, and not when it is opened again.
#[derive(Debug, Clone, Default)]
pub struct NewDatabase {
    /// MySQL's defaults in place of TiDB's: text is compared by `utf8mb4_0900_ai_ci`, and accounts have
    /// `caching_sha2_password`.
    pub mysql_defaults: bool,
    /// The password of `root`; without it `root` has none.
    pub root_password: Option<String>,
}

/// If [provided](crate::Extensions::provide), `root` is created with `auth_socket` for this operating system user,
/// instead of with [`NewDatabase::root_password`].
#[derive(Debug)]
pub struct RootSocketUser(pub String);

/// If [provided](crate::Extensions::provide), it is called before `root` gets [`NewDatabase::root_password`]. The start
/// can fail or be killed at any later point.
pub struct BeforeRootPassword(pub Box<dyn Fn() + Send + Sync>);

impl NewDatabase {
    /// The global variables that are set from the beginning.
    fn variables(&self) -> &'static [(&'static str, &'static str)] {
        if !self.mysql_defaults {
            return &[];
        }
        &[
            ("default_authentication_plugin", "caching_sha2_password"),
            ("default_collation_for_utf8mb4", "utf8mb4_0900_ai_ci"),
            ("collation_connection", "utf8mb4_0900_ai_ci"),
            ("collation_database", "utf8mb4_0900_ai_ci"),
            ("collation_server", "utf8mb4_0900_ai_ci"),
            ("explain_format", "TRADITIONAL"),
            ("tidewater_analyze_rows", "ON"),
            ("tidewater_ordered_auto_increment", "ON"),
        ]
    }
}

/// Makes the system tables unless they are there. Gives whether the database was made.
pub(crate) async fn run(database: &Arc<Database>, new: &NewDatabase) -> Result<bool, SqlError> {
    let mut tries = 0;
    let version = loop {
        let version = database
            .ddl()
            .with_meta(|meta| Box::pin(async move { meta.bootstrap_version().await }))
            .await
            .map_err(from_ddl)?;
        if version >= VERSION {
            if RELOADED_TABLES.iter().any(|name| database.schema().table("mysql", name).is_none()) {
                make_tables(database).await?;
            }
            return Ok(false);
        }
        // A new database is made by the owner of schema changes. One of an older version gets what it lacks from the
        // first node that misses it: the owner may be of that older version itself.
        if database.ddl().is_owner() || version > 0 {
            let made = match make_tables(database).await {
                Ok(()) if version == 0 => begin(database, new).await,
                Ok(()) if version < computed_indexes::DEFERRED_SINCE => {
                    computed_indexes::recompute(database).await
                }
                made => made,
            };
            match made {
                Ok(()) => break version,
                // Another node does the same, or the lease ran out on an overloaded cluster.
                Err(error)
                    if (version > 0 || error.is(tidewater_types::ErrorCode::InfoSchemaExpired))
                        && tries < UPGRADE_TRIES =>
                {
                    tracing::info!(%error, "retrying the upgrade of the system tables");
                    tries += 1;
                }
                Err(error) => return Err(error),
            }
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    };
    // A database of an older version has its accounts and variables.
    let is_new = version == 0;
    if !is_new && version < 3 {
        // Its clients know ANALYZE TABLE with rows.
        database.set_global_variables(&[("tidewater_analyze_rows", "ON")]).await?;
    }
    let is_finalized = is_new && crate::upgrade::prepare_new_database(database).await?;
    raise_version(database, if is_finalized { FINALIZED_VERSION } else { VERSION }).await?;
    Ok(is_new)
}

/// Stores the version of the system tables, unless another node has stored a higher one or a restore is under way.
pub(crate) async fn raise_version(database: &Database, version: i64) -> Result<(), SqlError> {
    database
        .ddl()
        .with_meta(move |meta| {
            Box::pin(async move {
                let stored = meta.bootstrap_version().await?;
                if (0..version).contains(&stored) { meta.put_bootstrap_version(version) } else { Ok(()) }
            })
        })
        .await
        .map_err(from_ddl)
}

/// Makes the tables and columns that are not there.
async fn make_tables(database: &Arc<Database>) -> Result<(), SqlError> {
    let mut session = database.internal_session()?;
    for statement in statements() {
        session.query(&statement).await?;
    }
    for (name, kind) in ADDED_USER_COLUMNS {
        let table = database.schema().table("mysql", "user").cloned();
        let is_there = table.is_some_and(|table| {
            table.public_columns().any(|column| column.name.lower() == name.to_lowercase())
        });
        if !is_there {
            session.query(&format!("ALTER TABLE mysql.user ADD COLUMN {name} {kind}")).await?;
        }
    }
    let user = database.schema().table("mysql", "user").cloned();
    if user.is_some_and(|table| table.public_column("config_priv").is_none()) {
        // Administrators had it before it had a name.
        session
            .query("ALTER TABLE mysql.user ADD COLUMN Config_priv ENUM('N','Y') NOT NULL DEFAULT 'N'")
            .await?;
        session.query("UPDATE mysql.user SET Config_priv = 'Y' WHERE Super_priv = 'Y'").await?;
    }
    let unverified = "SELECT User, Host FROM mysql.user WHERE ssl_type IN ('X509', 'SPECIFIED')";
    for account in privileges::read_rows(&mut session, unverified).await? {
        tracing::warn!(
            ?account,
            "the account now needs a client certificate: configure a client CA and repeat its REQUIRE clause"
        );
    }
    session.close().await;
    Ok(())
}

/// Settings that follow MySQL in a new database. An upgraded one keeps the behavior that its applications rely on.
const OFF_AFTER_UPGRADE: &[(&str, &str)] = &[
    ("tidewater_atomic_load_data", "ON"),
    ("tidewater_mysql_version", "8.4.0"),
    ("tidewater_strict_queries", "ON"),
    ("tidewater_upper_case_metadata", "ON"),
];

/// What a new database has beside its system tables.
async fn begin(database: &Arc<Database>, new: &NewDatabase) -> Result<(), SqlError> {
    create_root(database, new).await?;
    let columnar: &[_] = if is_tikv(database.client()) { &[] } else { &[("tidewater_auto_columnar", "ON")] };
    database.set_global_variables(&[new.variables(), OFF_AFTER_UPGRADE, columnar].concat()).await?;
    // By the variables, as databases that clients make.
    let mut session = database.internal_session()?;
    session.query("CREATE DATABASE IF NOT EXISTS test").await?;
    session.close().await;
    Ok(())
}

async fn create_root(database: &Arc<Database>, new: &NewDatabase) -> Result<(), SqlError> {
    let mut session = database.internal_session()?;
    let plugin = if new.mysql_defaults { "caching_sha2_password" } else { "mysql_native_password" };
    let clear = new.root_password.as_deref().unwrap_or_default();
    let (env, _) = session.state();
    let (plugin, auth_string) = match database.extension::<RootSocketUser>() {
        Some(user) => ("auth_socket", user.0.as_bytes().to_vec()),
        None => {
            if let Some(hook) = database.extension::<BeforeRootPassword>() {
                (hook.0)();
            }
            (plugin, password::hash(plugin, clear.as_bytes(), || env.random.next_u64()))
        }
    };
    let now = database.options.clock.now_micros();
    // An interrupted start may have created root with a password that was never printed.
    privileges::change(env, None, |stored| Ok((stored.with_root(plugin, auth_string.clone(), now), ())))
        .await?;
    session.close().await;
    Ok(())
}

/// Creates `root` again if an interrupted reload of a dump has left no account, but never without a password. Returns
/// whether it did.
pub(crate) async fn restore_root(database: &Arc<Database>, new: &NewDatabase) -> Result<bool, SqlError> {
    if !database.accounts().is_empty() {
        return Ok(false);
    }
    if new.root_password.is_none() && database.extension::<RootSocketUser>().is_none() {
        tracing::error!(
            "mysql.user is empty; restart with --mysql-defaults to create root with a new password"
        );
        return Ok(false);
    }
    create_root(database, new).await.map(|()| true)
}

/// All may be run twice: a start that was interrupted is repeated.
fn statements() -> Vec<String> {
    let mut statements = vec![
        // Names of users are told apart by case, whatever the default collation is.
        "CREATE DATABASE IF NOT EXISTS mysql CHARACTER SET utf8mb4 COLLATE utf8mb4_bin".to_owned(),
        "CREATE TABLE IF NOT EXISTS mysql.bind_info (original_sql TEXT NOT NULL, bind_sql TEXT NOT NULL, \
         default_db TEXT NOT NULL, status VARCHAR(16) NOT NULL, create_time TIMESTAMP(3) NOT NULL, \
         update_time TIMESTAMP(3) NOT NULL, charset VARCHAR(64) NOT NULL, collation VARCHAR(64) NOT NULL, \
         source VARCHAR(10) NOT NULL DEFAULT 'unknown', sql_digest VARCHAR(64) NOT NULL PRIMARY KEY, \
         plan_digest VARCHAR(64) NOT NULL DEFAULT '')"
            .to_owned(),
        "CREATE TABLE IF NOT EXISTS mysql.stats_table_locked (table_id BIGINT PRIMARY KEY, \
         modify_count BIGINT NOT NULL DEFAULT 0, count BIGINT NOT NULL DEFAULT 0, \
         version BIGINT UNSIGNED NOT NULL DEFAULT 0)"
            .to_owned(),
        "CREATE TABLE IF NOT EXISTS mysql.table_stats (table_id BIGINT PRIMARY KEY, version BIGINT UNSIGNED, \
         stats LONGTEXT)"
            .to_owned(),
        "CREATE TABLE IF NOT EXISTS mysql.partition_stats (table_id BIGINT, partition_id BIGINT, \
         version BIGINT UNSIGNED, row_count BIGINT UNSIGNED, shape BIGINT UNSIGNED, rate DOUBLE, stats LONGTEXT, \
         sample LONGBLOB, PRIMARY KEY (table_id, partition_id))"
            .to_owned(),
        "CREATE TABLE IF NOT EXISTS mysql.stats_groups (table_id BIGINT, name VARCHAR(64), type VARCHAR(16), \
         column_ids VARCHAR(512), PRIMARY KEY (table_id, name))"
            .to_owned(),
    ];
    // The order decides the table ids.
    statements.splice(1..1, tidewater_accounts::table_definitions());
    statements
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_and_half_restored_system_tables_are_refused() {
        let check = |version: i64| check_version(&version.to_string());
        assert!((0..=FINALIZED_VERSION).all(|version| check(version).is_ok()));
        assert!(check(FINALIZED_VERSION + 1).unwrap_err().message.contains("newer release"));
        assert!(check(-7).unwrap_err().message.contains("--resume"));
    }
}
