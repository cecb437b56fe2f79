//! Percona Toolkit, mytop, mycli and pprof.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use super::process::{Scratch, Server};
use super::report;
use crate::command;

const ROWS: u64 = 2000;
const CHUNK_ROWS: u64 = 100;
/// Without these, Percona's tools contact its servers and look for replicas.
const LOCAL_ONLY: [&str; 2] = ["--no-version-check", "--recursion-method=none"];

pub fn check(program: &Path) -> anyhow::Result<()> {
    let scratch = Scratch::new()?;
    // Every tool is given this socket, because the system's option files may name another server's.
    let socket = format!("--socket={}", scratch.0.join("mysql.sock").display());
    let server = Server::start(&scratch, program, &["serve", "--reserve-space=0", &socket], "stop:")?;
    let rows: Vec<_> = (1..=ROWS).map(|id| format!("({id}, {id})")).collect();
    server.sql("SET GLOBAL explain_format = TRADITIONAL; CREATE TABLE test.t (id INT PRIMARY KEY, n INT)")?;
    server.sql(&format!("INSERT INTO test.t VALUES {}; ANALYZE TABLE test.t", rows.join(",")))?;
    let tool = |name: &str| {
        let mut command = scratch.command(name);
        command
            .args([&socket, "--host=localhost", "--user=root", "--port", &server.port])
            .env("TERM", "xterm");
        command
    };
    report([
        ("pt-query-digest", query_digest(&scratch, &server)),
        (
            "pt-mysql-summary",
            expect(
                tool("pt-mysql-summary").args(["--sleep=1", "--databases=test"]),
                &["Com_select", "# The End"],
            ),
        ),
        ("pt-online-schema-change", schema_change(tool("pt-online-schema-change"), &server)),
        ("pt-table-checksum", checksum(tool("pt-table-checksum"), &server)),
        ("mytop", expect(tool("mytop").args(["--db=test", "--batch", "--nocolor"]), &["Queries:", "Bps in"])),
        (
            "mycli",
            expect(tool("mycli").args(["-e", "status; SELECT SUM(n) FROM test.t"]), &["Uptime", "2001000"]),
        ),
    ])
}

fn query_digest(scratch: &Scratch, server: &Server) -> anyhow::Result<()> {
    server.sql(
        "SET long_query_time = 0.05; SELECT SLEEP(0.1) AS probe; SELECT SLEEP(0.2) AS probe; FLUSH LOGS",
    )?;
    let file = server.sql("SELECT @@slow_query_log_file")?;
    let arguments = ["--no-version-check", "--filter", "$event->{arg} =~ /probe/", &file];
    expect(
        scratch.command("pt-query-digest").args(arguments),
        &["2 total, 1 unique", "SELECT SLEEP(0.2)", "Rows examine"],
    )
}

fn schema_change(mut tool: Command, server: &Server) -> anyhow::Result<()> {
    tool.args(LOCAL_ONLY).arg(format!("--chunk-size={CHUNK_ROWS}"));
    expect(tool.args(["--execute", "--alter=ADD c INT DEFAULT 1", "D=test,t=t"]), &["Successfully altered"])?;
    ensure!(server.sql("SELECT SUM(c) FROM test.t")? == ROWS.to_string(), "rows were lost");
    let copies = "SELECT SUM(count_star) FROM performance_schema.events_statements_summary_by_digest \
        WHERE LOWER(digest_text) LIKE 'insert%_t_new%select%'";
    let chunks: u64 = server.sql(copies)?.parse()?;
    ensure!(chunks >= ROWS / CHUNK_ROWS, "copied in {chunks} chunks");
    Ok(())
}

fn checksum(mut tool: Command, server: &Server) -> anyhow::Result<()> {
    expect(
        tool.args(LOCAL_ONLY).arg(format!("--chunk-size={CHUNK_ROWS}")).arg("--databases=test"),
        &["test.t"],
    )?;
    let counts = server.sql("SELECT SUM(this_cnt), MAX(this_cnt) FROM percona.checksums WHERE tbl = 't'")?;
    ensure!(counts == format!("{ROWS}\t{CHUNK_ROWS}"), "all rows and the largest chunk: {counts}");
    Ok(())
}

/// Both profiles must open without the executable, and name functions of Tidewater or its runtime.
pub fn pprof(scratch: &Scratch, address: &str) -> anyhow::Result<()> {
    for (path, kind) in [("profile?seconds=3", "Type: cpu"), ("heap", "Type: inuse_space")] {
        // The real home directory has Go's build cache.
        let mut go = Command::new("go");
        go.env("PPROF_TMPDIR", &scratch.0).args([
            "tool",
            "pprof",
            "-top",
            &format!("http://root@{address}/debug/pprof/{path}"),
        ]);
        let top = command::output(&mut go)?;
        // A process that is nearly idle may have no sample.
        ensure!(top.contains(kind) && (top.contains("::") || top.contains("of 0 total")), "{top}");
    }
    Ok(())
}

/// The tool must succeed, print all the given texts, and report no SQL error or Perl warning.
fn expect(tool: &mut Command, texts: &[&str]) -> anyhow::Result<()> {
    let output = tool.output().with_context(|| format!("cannot start {}", command::display(tool)))?;
    let (printed, errors) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let has_complaint = ["error", "failed", "uninitialized", " line "]
        .iter()
        .any(|word| errors.to_lowercase().contains(word));
    let is_complete = texts.iter().all(|text| printed.contains(text));
    ensure!(
        output.status.success() && is_complete && !has_complaint,
        "{}; expected {texts:?}:\n{printed}{errors}",
        output.status
    );
    Ok(())
}
