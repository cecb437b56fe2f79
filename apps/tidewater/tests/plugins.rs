//! Plugins in real servers.

#[path = "../examples/custom_login.rs"]
mod custom_login;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, OptsBuilder};
use serde_json::Value;

use crate::cluster_process::{ClusterProcess, Part, accepted, free_port, root_at};
use crate::server_process::ServerProcess;

#[test]
fn the_login_example_runs() -> anyhow::Result<()> {
    custom_login::main()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plugins_of_one_node_are_controlled_from_another() -> anyhow::Result<()> {
    let (cluster, logs) = (ClusterProcess::start(1), tempfile::tempdir()?);
    let manifest = "interface = 1\nname = 'probe'\nversion = '1'\nkind = 'Function'\nvariables.level = 1\n\
                    functions.echo = { parameters = ['int'], returns = 'int' }";
    std::fs::write(logs.path().join("probe.toml"), manifest)?;
    std::fs::write(logs.path().join("probe.wasm"), wat::parse_file("../../crates/plugin/tests/probe.wat")?)?;
    let plugins = format!("--plugin-dir={}", logs.path().display());
    let [(_first, first), (_second, second)] = ["first", "second"].map(|name| {
        let (port, file) = (free_port(), format!("--audit-log-file={}", logs.path().join(name).display()));
        let (pd, listen) = (format!("--path={}", cluster.pd_address()), format!("--port={port}"));
        let arguments = ["sql", &pd, &listen, "--status=0", "--plugin-load=audit,probe", &plugins, &file];
        (Part::start(name, &arguments), root_at(port))
    });
    let mut admin = accepted(&first).await;
    admin
        .query_drop(
            "CREATE USER app; GRANT SYSTEM_VARIABLES_ADMIN ON *.* TO app; \
             CREATE TABLE test.t (n INT); SET GLOBAL audit_log_include_users = 'app'",
        )
        .await?;
    let mut root = accepted(&second).await;
    let login = OptsBuilder::from_opts(second).user(Some("app"));
    assert_eq!(code(Conn::new(login.clone().pass(Some("wrong"))).await), 1045);
    let mut app = Conn::new(login).await?;
    assert_eq!(code(app.query_drop("SELECT * FROM test.t").await), 1142);
    for sql in
        ["ADMIN PLUGINS DISABLE audit", "FLUSH TIDB PLUGINS audit", "SET GLOBAL audit_log_classes = ''"]
    {
        assert_eq!(code(app.query_drop(sql).await), 1227, "{sql}");
    }
    admin.query_drop("ADMIN PLUGINS DISABLE audit; FLUSH TIDB PLUGINS audit").await?;
    let mut events = Vec::new();
    for line in std::fs::read_to_string(logs.path().join("second"))?.lines() {
        events.extend(serde_json::from_str::<Value>(line)?["event"].as_str().map(str::to_owned));
    }
    assert_eq!(events.join(" "), "start reject connect select admin_commands flush set_option disable");
    let status = "SELECT plugin_status FROM information_schema.plugins WHERE plugin_name = 'audit'";
    assert_eq!(root.query::<String, _>(status).await?, ["DISABLED"]);

    admin.query_drop("SET GLOBAL probe_level = 7; ADMIN PLUGINS DISABLE probe").await?;
    assert_eq!(code(root.query_drop("SELECT echo(1)").await), 1524);
    admin.query_drop("ADMIN PLUGINS ENABLE probe").await?;
    assert_eq!(root.query_first("SELECT echo(@@probe_level)").await?, Some(7));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sdk_examples_work_and_keep_their_settings_across_a_crash() -> anyhow::Result<()> {
    let Ok(plugins) = std::env::var("TIDEWATER_PLUGIN_EXAMPLES") else {
        eprintln!(
            "skipped: set TIDEWATER_PLUGIN_EXAMPLES to the directory that `cargo xtask plugins` prints"
        );
        return Ok(());
    };
    let options = ["--plugin-dir", &plugins, "--plugin-load", "ip_allow_list-1,levenshtein,require_where"];
    let data = tempfile::tempdir()?;
    let mut server = ServerProcess::start_with(data.path(), &options);
    let mut sql = server.connect().await;
    sql.query_drop(
        "CREATE TABLE test.t (s TEXT); INSERT INTO test.t VALUES ('kitten'), ('sïtting'), (''), (NULL)",
    )
    .await?;
    let distances: Vec<Option<i64>> =
        sql.query("SELECT LEVENSHTEIN(s, 'sitting') FROM test.t ORDER BY 1").await?;
    assert_eq!(distances, [None, Some(1), Some(3), Some(7)]);
    assert_eq!(code(sql.query_drop("DELETE FROM test.t -- where s").await), 3164);
    sql.exec_drop("DELETE FROM test.t WHERE s = ?", ("",)).await?;
    assert_eq!(code(sql.query_drop("SET GLOBAL ip_allow_list_networks = '10.0.0.0/33'").await), 1231);
    sql.query_drop("SET GLOBAL ip_allow_list_networks = '10.0.0.0/8'").await?;
    assert_eq!(code(Conn::new(server.options()).await), 3164);
    sql.query_drop("ADMIN PLUGINS DISABLE ip_allow_list").await?;

    server.kill();
    let server = ServerProcess::start_with(data.path(), &options);
    server.connect().await.query_drop("ADMIN PLUGINS ENABLE ip_allow_list").await?;
    assert_eq!(code(Conn::new(server.options()).await), 3164);
    Ok(())
}

fn code<T>(result: Result<T, Error>) -> u16 {
    if let Err(Error::Server(error)) = result { error.code } else { 0 }
}
