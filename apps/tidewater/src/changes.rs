//! `tidewater changes`: prints a server's binary log as JSON lines.

use std::io::{BufWriter, ErrorKind, Write};
use std::time::Duration;

use anyhow::{Context, bail};
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use serde_json::{Value, json};
use tidewater_binlog_client::{
    BinlogStream, ConnectOptions, Connection, EventBody, GtidSet, Image, RowsEvent, StartAt, TlsMode,
};
use tidewater_types::{Datum, FieldType, TypeCode};

const HEARTBEAT_PERIOD: Duration = Duration::from_secs(5);

/// Options of the command.
#[derive(Args)]
pub struct Options {
    /// Address of a server that runs with --log-bin.
    #[arg(long, default_value = "127.0.0.1")]
    host: String,
    /// Its port for MySQL clients.
    #[arg(long, short = 'P', default_value_t = 4000)]
    port: u16,
    /// An account with the REPLICATION SLAVE privilege. Its password is read from MYSQL_PWD.
    #[arg(long, short, default_value = "root")]
    user: String,
    /// Require TLS, and verify the server's certificate and name with this CA.
    #[arg(long, value_name = "FILE")]
    ssl_ca: Option<String>,
    /// Where to start: `now`, `oldest`, or the `position` of the last line that was processed.
    #[arg(long, value_name = "POSITION", default_value = "now")]
    from: String,
    /// Exit at the current end of the log instead of waiting for changes.
    #[arg(long)]
    no_follow: bool,
}

pub fn run(options: Options) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match runtime.block_on(print(options, &mut BufWriter::new(std::io::stdout().lock()))) {
        Err(error)
            if error
                .downcast_ref::<std::io::Error>()
                .is_some_and(|error| error.kind() == ErrorKind::BrokenPipe) =>
        {
            Ok(())
        }
        result => result,
    }
}

async fn connect(options: &Options) -> anyhow::Result<Connection> {
    let mut server = ConnectOptions::default();
    (server.host, server.port, server.user) = (options.host.clone(), options.port, options.user.clone());
    server.password = std::env::var("MYSQL_PWD").unwrap_or_default();
    server.tls.mode = TlsMode::Preferred;
    if let Some(ca) = &options.ssl_ca {
        (server.tls.mode, server.tls.ca, server.tls.verifies_host) = (TlsMode::Required, ca.clone(), true);
    }
    let mut connection =
        Connection::open(&server).await.with_context(|| format!("cannot connect to {server}"))?;
    if connection.value("SELECT @@global.gtid_mode").await? != "ON" {
        bail!("the server has no binary log; start it with --log-bin");
    }
    Ok(connection)
}

async fn print(options: Options, out: &mut dyn Write) -> anyhow::Result<()> {
    let mut connection = connect(&options).await?;
    let parse = |text: &str| {
        text.parse::<GtidSet>()
            .ok()
            .with_context(|| format!("invalid position '{text}': expected now, oldest or a GTID set"))
    };
    let end = parse(&connection.value("SELECT @@global.gtid_executed").await?)?;
    let mut position = match options.from.as_str() {
        "now" => end.clone(),
        "oldest" => {
            // The second event lists the GTIDs before the oldest file. A dump may have overwritten `gtid_purged`.
            let events = connection.query("SHOW BINLOG EVENTS LIMIT 1, 1").await?;
            parse(events.first().and_then(|event| event.last()).context("the binary log has no file")?)?
        }
        text => parse(text)?,
    };
    // A source disconnects an earlier reader with the same ID. Process IDs repeat across hosts and containers.
    let connection_id: u32 = connection.value("SELECT CONNECTION_ID() % 2147483648").await?.parse()?;
    let server_id = 1 << 31 | connection_id;
    let mut stream =
        BinlogStream::open(connection, server_id, StartAt::Gtids(&position), HEARTBEAT_PERIOD).await?;
    let mut current = None;
    loop {
        let event =
            stream.next().await.with_context(|| format!("cannot read the changes after '{position}'"))?;
        let (lines, is_last) = match event.body {
            EventBody::Gtid(gtid) => {
                current = gtid;
                continue;
            }
            EventBody::Rows(rows) => (row_lines(&rows)?, false),
            EventBody::Commit => (vec![json!({"type": "commit"})], true),
            EventBody::Query(query) => (
                vec![
                    json!({"type": "ddl", "database": query.database, "sql": String::from_utf8_lossy(&query.sql)}),
                ],
                true,
            ),
            EventBody::Unsupported(what) => bail!("cannot read {what} at {}", stream.position()),
            _ => (Vec::new(), false),
        };
        for mut line in lines {
            let gtid = current.as_ref().context("a transaction has no GTID")?;
            (line["gtid"], line["time"]) = (gtid.to_string().into(), event.timestamp.into());
            if is_last {
                position.insert(gtid);
                line["position"] = position.to_string().into();
            }
            writeln!(out, "{line}")?;
        }
        if is_last {
            out.flush()?;
        }
        if options.no_follow && position.contains_all(&end) {
            return Ok(());
        }
    }
}

fn row_lines(rows: &RowsEvent) -> anyhow::Result<Vec<Value>> {
    let columns =
        rows.table.definitions().context("the log has no column names; binlog_row_metadata must be FULL")?;
    let (names, types): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
    let object = |image: Image| -> Value {
        let present = names.iter().zip(&types).zip(image);
        present.filter_map(|((name, column), datum)| Some((name.clone(), value(column, &datum?)))).collect()
    };
    let lines = rows.decode(&types)?.into_iter().map(|change| {
        let kind = match (&change.before, &change.after) {
            (None, _) => "insert",
            (_, None) => "delete",
            _ => "update",
        };
        let (table, [before, after]) = (&rows.table, [change.before, change.after].map(|image| image.map(object)));
        json!({"type": kind, "database": table.database, "table": table.name, "before": before, "after": after})
    });
    Ok(lines.collect())
}

fn value(column: &FieldType, datum: &Datum) -> Value {
    let text = || {
        let mut text = Vec::new();
        column.write_text(datum, &mut text);
        String::from_utf8_lossy(&text).into_owned()
    };
    match datum {
        Datum::Null => Value::Null,
        _ if matches!(column.code, TypeCode::Enum | TypeCode::Set) => text().into(),
        Datum::Int(number) => (*number).into(),
        Datum::UInt(number) => (*number).into(),
        Datum::Float(number) => (*number).into(),
        Datum::Double(number) => (*number).into(),
        Datum::Json(_) => serde_json::from_str(&text()).unwrap_or_else(|_| text().into()),
        Datum::Bytes(bytes) if !column.is_text() => BASE64_STANDARD.encode(bytes).into(),
        _ => text().into(),
    }
}
