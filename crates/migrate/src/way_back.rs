//! The way back: the old server as a replica of the target.
//!
//! Its requirements are always checked, by reading. Only with `--way-back` is the source changed: each run then lets it
//! connect to the target, and the switch makes it apply test transactions before the point of no return.

use std::collections::BTreeMap;
use std::time::Duration;

use tidewater_binlog_client::{ConnectOptions, Position, TlsMode};
use tokio::time::{Instant, sleep};

use crate::check::variable;
use crate::error::{Result, refuse};
use crate::inventory;
use crate::migration::Migration;
use crate::options::Scope;
use crate::server::{Server, identifier, list, literal, qualified, rejection};
use crate::settings::{self, value};
use crate::snapshot::Coordinates;

const PROBE: &str = "tidewater_way_back_test";
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A replica reports that it is connected before its request for the log is accepted.
const STABLE_PERIOD: Duration = Duration::from_secs(1);

/// The columns of `SHOW REPLICA STATUS`, under their names in MySQL 8.4.
type Status = BTreeMap<String, String>;

/// Reports what would prevent the way back. These are errors only with `--way-back`, because they can be corrected
/// after the switch.
pub(crate) async fn check(migration: &mut Migration) -> Result<()> {
    let obstacles = obstacles(migration).await?;
    let Migration { plan, source, target, report } = migration;
    for obstacle in &obstacles {
        let text = format!("the source cannot follow the target after the switch: {obstacle}");
        if plan.way_back.is_some() { report.error(text) } else { report.warn(text) }
    }
    if variable(target, "log_bin").await? != "ON" {
        return Ok(());
    }
    let moved = inventory::databases(source, &plan.scope).await?;
    for name in inventory::databases(target, &Scope::default()).await? {
        if !moved.iter().any(|moved| moved.to_lowercase() == name.to_lowercase())
            && inventory::objects(target, &Scope::default(), &name).await?.len() > 1
        {
            report.warn(format!(
                "the target's log includes the database {}, which is not moved; for the way back, filter it out on \
                 the source",
                identifier(&name)
            ));
        }
    }
    // Tidewater cannot receive a log without applying it.
    if let Some(login) = plan.way_back.as_ref().filter(|_| obstacles.is_empty() && !source.is_tidewater()) {
        let start = Coordinates::current(target).await?.position;
        let mut replica = Server::source_administrator(plan).await?;
        let outcome = follow(&mut replica, login, &start, "START REPLICA IO_THREAD", None).await?;
        reset(&mut replica).await?;
        match outcome {
            Ok(()) => println!("The source can read the target's log."),
            Err(reason) => report.error(format!("the source cannot follow the target: {reason}")),
        }
    }
    Ok(())
}

async fn obstacles(migration: &mut Migration) -> Result<Vec<String>> {
    let Migration { plan, source, target, .. } = migration;
    let (theirs, ours) = (settings::read(source).await?, settings::read(target).await?);
    if value(&ours, "log_bin") != "ON" {
        return Ok(vec!["the target runs without --log-bin".to_owned()]);
    }
    let mut found = Vec::new();
    if [value(&ours, "server_id"), "0"].contains(&value(&theirs, "server_id")) {
        let id = value(&theirs, "server_id");
        found.push(format!("the source has server_id = {id}; each server needs its own, other than 0"));
    }
    if source.is_mysql() && value(&theirs, "gtid_mode") == "OFF" {
        found.push(
            "the source has gtid_mode = OFF; run SET GLOBAL gtid_mode = OFF_PERMISSIVE there".to_owned(),
        );
    }
    let collation = value(&ours, "collation_server");
    let known =
        format!("SELECT 1 FROM information_schema.collations WHERE collation_name = {}", literal(collation));
    if collation.starts_with("utf8mb4") && source.row::<1>(&known).await? != ["1"] {
        let wanted = Some(value(&theirs, "collation_server")).filter(|name| name.starts_with("utf8mb4"));
        found.push(format!(
            "new databases get the collation {collation}, which the source lacks; on the target, run SET GLOBAL \
             default_collation_for_utf8mb4 = utf8mb4_general_ci, GLOBAL collation_server = {}",
            wanted.unwrap_or("utf8mb4_general_ci")
        ));
    }
    if let Some(status) =
        statuses(source).await?.iter().find(|status| value(status, "Channel_Name").is_empty())
    {
        let host = value(status, "Source_Host");
        found.push(format!(
            "the source is already configured as a replica of {host}; run RESET REPLICA ALL there"
        ));
    }
    if source.connection.is_mariadb() {
        found.extend(mariadb_obstacles(source, &plan.scope).await?);
    }
    Ok(found)
}

/// Finds the tables to which MariaDB cannot apply the row images of their translated copies.
async fn mariadb_obstacles(source: &mut Server, scope: &Scope) -> Result<Vec<String>> {
    let sql = "\
        SELECT table_schema, table_name, 'has a UUID or INET column, into which MariaDB does not replicate text' \
        FROM information_schema.columns WHERE data_type IN ('uuid', 'inet4', 'inet6') \
        UNION SELECT table_schema, table_name, \
          'has a COMPRESSED column; run SET GLOBAL slave_type_conversions = ALL_NON_LOSSY on the source' \
        FROM information_schema.columns WHERE column_type LIKE '% COMPRESSED*/' \
          AND @@slave_type_conversions NOT LIKE '%ALL_NON_LOSSY%' \
        UNION SELECT table_schema, table_name, 'needs a primary key, because its unique key is a hash' \
        FROM information_schema.statistics GROUP BY BINARY table_schema, BINARY table_name \
        HAVING MAX(index_type = 'HASH' AND NOT non_unique) AND NOT MAX(index_name = 'PRIMARY')";
    let moved = inventory::databases(source, scope).await?;
    let mut rows = source.rows::<3>(sql).await?;
    rows.retain(|[database, table, _]| moved.contains(database) && !scope.excludes(database, table));
    Ok(rows
        .iter()
        .map(|[database, table, cause]| format!("table {} {cause}", qualified(database, table)))
        .collect())
}

/// With `--way-back`, makes the source a replica from `start`, and tests it. A failure leaves the source as it was.
pub(crate) async fn establish(migration: &mut Migration, start: Option<&Coordinates>) -> Result<()> {
    let Migration { plan, source, target, .. } = migration;
    let (Some(login), Some(start)) = (&plan.way_back, start) else { return Ok(()) };
    if source.rows::<1>("SHOW DATABASES").await?.contains(&[PROBE.to_owned()]) {
        return refuse(format!(
            "the source has a database {PROBE}, which the test of the way back needs; drop it"
        ));
    }
    target.run(&format!("CREATE DATABASE {PROBE}")).await?;
    for statement in [
        format!("CREATE TABLE {PROBE}.t (id INT PRIMARY KEY, name VARCHAR(10))"),
        format!("INSERT INTO {PROBE}.t VALUES (1, 'a')"),
        format!("UPDATE {PROBE}.t SET name = 'b'"),
        format!("DROP DATABASE {PROBE}"),
    ] {
        target.run(&statement).await?;
    }
    let end = Coordinates::current(target).await?.position;
    let mut replica = Server::source_administrator(plan).await?;
    let Err(reason) = follow(&mut replica, login, &start.position, "START REPLICA", Some(&end)).await? else {
        return Ok(());
    };
    reset(&mut replica).await?;
    if source.rows::<1>("SHOW DATABASES").await?.contains(&[PROBE.to_owned()]) {
        _ = rejection(replica.run(&format!("DROP DATABASE {PROBE}")).await)?;
    }
    refuse(format!("the way back has failed, so the switch was not made: {reason}"))
}

/// An interrupted switch can leave the source following the target. The channel would then form a cycle.
pub(crate) async fn end_cycle(migration: &mut Migration) -> Result<()> {
    match (is_following(migration).await?, &migration.plan.way_back) {
        (false, _) => Ok(()),
        (true, Some(_)) => reset(&mut Server::source_administrator(&migration.plan).await?).await,
        (true, None) => {
            refuse("the source is a replica of the target; run STOP REPLICA and RESET REPLICA ALL on it")
        }
    }
}

/// Tells the user how the way back stands after the switch.
pub(crate) async fn announce(migration: &mut Migration, start: Option<(String, u64)>) -> Result<()> {
    if variable(&mut migration.target, "log_bin").await? != "ON" {
        return Ok(());
    }
    if is_following(migration).await? {
        println!("The old server follows the target, and has applied test transactions.");
        return Ok(());
    }
    let start = match start {
        Some((file, offset)) => Position { file: file.into(), offset },
        None => Coordinates::current(&mut migration.target).await?.position,
    };
    println!("To keep the old server up to date for a rollback (not tested; see --way-back):");
    for obstacle in obstacles(migration).await? {
        println!("  First correct this: {}", obstacle.replace(char::is_control, " "));
    }
    let Migration { plan, source, .. } = migration;
    let plugin = if source.connection.is_mariadb() { " IDENTIFIED WITH mysql_native_password" } else { "" };
    println!("  Create an account{plugin} with REPLICATION SLAVE on the target, and run on the old server:");
    let mut login = ConnectOptions::default();
    (login.host, login.port) = (plan.target.host.clone(), plan.target.port);
    (login.user, login.password) = ("...".to_owned(), "...".to_owned());
    println!("  {};\n  {};", change_source(source, &login, &start), in_dialect(source, "START REPLICA"));
    Ok(())
}

async fn is_following(migration: &mut Migration) -> Result<bool> {
    let Migration { plan, source, target, .. } = migration;
    let ours = settings::read(target).await?;
    let is_of_target = |status: &Status| match status.get("Source_UUID") {
        Some(uuid) => uuid == value(&ours, "server_uuid"),
        // MariaDB shows no UUID, and an unrelated server can have the same ID.
        None => {
            let address = (value(status, "Source_Host"), value(status, "Source_Port").parse());
            let mut logins = plan.way_back.iter().chain([&plan.target]);
            value(status, "Source_Server_Id") == value(&ours, "server_id")
                && logins.any(|login| address == (login.host.as_str(), Ok(login.port)))
        }
    };
    Ok(statuses(source)
        .await?
        .iter()
        .any(|status| value(status, "Channel_Name").is_empty() && is_of_target(status)))
}

/// Starts replication, and waits until it has applied everything up to `end`, or else until it is connected.
async fn follow(
    replica: &mut Server,
    login: &ConnectOptions,
    start: &Position,
    command: &str,
    end: Option<&Position>,
) -> Result<Result<(), String>> {
    for statement in [change_source(replica, login, start), in_dialect(replica, command)] {
        if let Err(rejected) = rejection(replica.run(&statement).await)? {
            // A syntax error would quote the password.
            let message =
                if rejected.code == 1064 { "the statement is not supported" } else { &rejected.message };
            return Ok(Err(format!("{message} (error {})", rejected.code)));
        }
    }
    let (began, mut connected) = (Instant::now(), None);
    while began.elapsed() < TIMEOUT {
        let all = statuses(replica).await?;
        let Some(status) = all.iter().find(|status| value(status, "Channel_Name").is_empty()) else { break };
        if let Some(error) =
            ["Last_IO_Error", "Last_SQL_Error"].iter().map(|name| value(status, name)).find(|e| !e.is_empty())
        {
            let advice = match replica.connection.is_mariadb() && error.contains("caching_sha2_password") {
                true => "; MariaDB needs an account IDENTIFIED WITH mysql_native_password",
                false => "",
            };
            return Ok(Err(format!("{error}{advice}")));
        }
        let applied = Position {
            file: value(status, "Relay_Source_Log_File").to_owned().into(),
            offset: value(status, "Exec_Source_Log_Pos").parse().unwrap_or(0),
        };
        connected =
            (value(status, "Replica_IO_Running") == "Yes").then(|| connected.unwrap_or_else(Instant::now));
        if end.map_or(connected.is_some_and(|since| since.elapsed() >= STABLE_PERIOD), |end| applied >= *end)
        {
            return Ok(Ok(()));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(Err(format!("it has made no progress within {} seconds", TIMEOUT.as_secs())))
}

/// Removes the default channel of the source. Without the privilege, there is none that this program has made.
async fn reset(replica: &mut Server) -> Result<()> {
    let channel = if replica.connection.is_mariadb() { "" } else { " FOR CHANNEL ''" };
    if statuses(replica).await?.iter().any(|status| value(status, "Channel_Name").is_empty()) {
        for command in ["STOP REPLICA", "RESET REPLICA ALL"] {
            replica.run(&format!("{}{channel}", in_dialect(replica, command))).await?;
        }
    }
    Ok(())
}

/// Returns no channels if the account may not see them.
async fn statuses(server: &mut Server) -> Result<Vec<Status>> {
    let sql = in_dialect(server, "SHOW REPLICA STATUS");
    let Ok(names) = rejection(server.execute(sql.as_bytes()).await)? else { return Ok(Vec::new()) };
    let names: Vec<String> =
        names.iter().map(|name| name.replace("Master", "Source").replace("Slave", "Replica")).collect();
    let mut all = Vec::new();
    while let Some(row) = server.next_row().await? {
        let values =
            row.into_iter().map(|value| String::from_utf8_lossy(value.unwrap_or_default()).into_owned());
        all.push(names.iter().cloned().zip(values).collect());
    }
    Ok(all)
}

fn change_source(replica: &Server, login: &ConnectOptions, start: &Position) -> String {
    let (tls, is_mariadb) = (&login.tls, replica.connection.is_mariadb());
    let mut options = vec![
        ("SOURCE_HOST", literal(&login.host)),
        ("SOURCE_PORT", login.port.to_string()),
        ("SOURCE_SSL", u8::from(tls.mode != TlsMode::Disabled).to_string()),
        ("SOURCE_USER", literal(&login.user)),
        ("SOURCE_PASSWORD", literal(&login.password)),
        ("SOURCE_LOG_FILE", literal(&start.file)),
        ("SOURCE_LOG_POS", start.offset.to_string()),
    ];
    let files =
        [("SOURCE_SSL_CA", &tls.ca), ("SOURCE_SSL_CERT", &tls.certificate), ("SOURCE_SSL_KEY", &tls.key)];
    options.extend(
        files.into_iter().filter(|(_, path)| !path.is_empty()).map(|(name, path)| (name, literal(path))),
    );
    if tls.verifies_host || is_mariadb {
        options.push(("SOURCE_SSL_VERIFY_SERVER_CERT", u8::from(tls.verifies_host).to_string()));
    }
    if is_mariadb {
        options.push(("SOURCE_USE_GTID", "no".to_owned()));
    } else if tls.mode == TlsMode::Disabled {
        options.push(("GET_SOURCE_PUBLIC_KEY", "1".to_owned()));
    }
    let options =
        list(options.iter().map(|(name, value)| format!("{} = {value}", in_dialect(replica, name))));
    format!("{} {options}", in_dialect(replica, "CHANGE REPLICATION SOURCE TO"))
}

/// MariaDB, and MySQL before 8.0.23, have only the older keywords.
fn in_dialect(server: &Server, keywords: &str) -> String {
    match server.connection.is_mariadb() || server.version() < [8, 0, 23] {
        true => keywords
            .replace("REPLICATION SOURCE", "MASTER")
            .replace("SOURCE", "MASTER")
            .replace("REPLICA", "SLAVE"),
        false => keywords.to_owned(),
    }
}
