//! Loads small modules, well-behaved and otherwise, into an embedded database.

use tidewater_embedded::{Connection, Database, Error, Extensions, NewDatabase, OpenOptions};
use tidewater_plugin::LoadError;
use tidewater_plugin_sdk::abi::Operation;
use tidewater_session::extensions::Transport;

const PROBE: &str = include_str!("probe.wat");
const MANIFEST: &str = r#"
interface = 1
name = "probe"
version = "1"
kind = "Audit"
events = ["pre-auth", "starting", "completed"]
limits = { memory-mib = 1, instructions = 20000, instances = 1 }
functions.probe_echo = { parameters = ["text"], returns = "text" }
"#;
const LOOP: &str = "(loop (br 0))";

#[test]
fn an_invalid_plugin_is_refused_with_the_reason() {
    let reason = |id, manifest: &str, module: &str| {
        load(&mut Extensions::default(), id, manifest, module).expect_err("it is invalid").to_string()
    };
    for (old, new, expected) in [
        ("interface = 1", "interface = 2\nnovelty = 1", "probe.toml needs plugin interface 2"),
        ("interface = 1", "", "missing field `interface`"),
        ("events", "evnets", "unknown field `evnets`"),
        ("starting", "start", "unknown variant `start`"),
        ("pre-auth", "connected", "requires 'change-user'"),
        ("\"probe\"", "\"other\"", "the name is 'other'"),
        ("instances = 1", "instances = 0", "limits.instances must be between"),
        ("probe_echo", "concat", "function 'concat'"),
    ] {
        assert_contains(&reason("probe", &MANIFEST.replace(old, new), PROBE), expected);
    }
    for (old, new, expected) in [
        ("(i32.const 1))", "(i32.const 7))", "probe.wasm needs plugin interface 7"),
        ("tidewater_call", "main", "the export 'tidewater_call'"),
        ("\"tidewater\" \"copy\"", "\"wasi\" \"path_open\"", "wasi.path_open is not available"),
        ("\"memory\") 1", "\"memory\") 17", "memory limit of 1 MiB"),
        ("(memory", "(func $start (loop (br 0))) (start $start) (memory", "20000 instructions"),
        ("(;inserted;)", "(return (i32.const 1))", "Refused by plugin 'probe'"),
    ] {
        assert_contains(&reason("probe", MANIFEST, &PROBE.replace(old, new)), expected);
    }
    assert_contains(&reason("probe-2", MANIFEST, PROBE), "the version is '1', not '2'");
    assert_contains(&reason("Probe", MANIFEST, PROBE), "invalid plugin name");
}

#[tokio::test]
async fn a_faulty_function_fails_only_its_statement() -> Result<(), Error> {
    let faults = [
        ("traps", "unreachable", "unreachable"),
        ("loops", LOOP, "20000 instructions"),
        ("recurses", "(call $recurse)", "stack"),
        ("grows", "(drop (memory.grow (i32.const 16)))", "memory limit"),
        ("strays", "(call $output (i32.const -1) (i32.const -1))", "out of bounds"),
        ("floods", "(loop (call $output (i32.const 0) (i32.const 65536)) (br 0))", "calls to the server"),
        ("omits", "(return (i32.const 0))", "one value for each row"),
    ];
    let mut plugins = faults.map(|(name, code, _)| (name, on(Operation::Function, code))).to_vec();
    plugins.push(("probe", String::new()));
    let database = open(MANIFEST, &plugins).await?;
    let sql = &mut database.connect()?;
    for (name, _, expected) in faults {
        let message = error(sql, &format!("SELECT {name}_echo('a')")).await;
        assert_contains(&message, &format!("Plugin '{name}' failed"));
        assert_contains(&message, expected);
    }
    // The arguments are several times as large as the module's memory.
    let query = "WITH RECURSIVE t (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < 500) \
                 SELECT COUNT(*) FROM (SELECT REPEAT(NULLIF(n, 7), 300) s FROM t ORDER BY n LIMIT 500) u \
                 WHERE probe_echo(s) <=> s";
    assert_eq!(sql.query_one::<i64>(query, ()).await?, 500);
    Ok(())
}

#[tokio::test]
async fn a_failing_hook_denies_access_until_its_plugin_is_disabled() -> Result<(), Error> {
    let hooks =
        on(Operation::PreAuth, LOOP) + &on(Operation::Starting, "(call $echo (i32.const 12)) unreachable");
    let database =
        open(MANIFEST, &[("probe", hooks), ("late", on(Operation::Completed, "unreachable"))]).await?;
    let connects = || database.sql().connection_events(1, "127.0.0.1", Transport::Tcp).is_ok();
    let sql = &mut database.connect()?;
    assert!(!connects());
    let create = "CREATE USER u IDENTIFIED BY 'secret'";
    assert_contains(&error(sql, create).await, "'probe' failed: CREATE USER u IDENTIFIED BY '***'");
    assert_contains(&error(sql, "ADMIN PLUGINS DISABLE probe, absent").await, "'absent' is not loaded");
    assert!(!connects());
    sql.execute("ADMIN PLUGINS DISABLE probe", ()).await?;
    assert!(connects());
    sql.execute(create, ()).await?;
    assert_contains(&error(sql, "SELECT probe_echo('a')").await, "'probe' is disabled");
    sql.execute("ADMIN PLUGINS ENABLE probe", ()).await?;
    assert!(!connects());
    Ok(())
}

#[tokio::test]
async fn an_instance_keeps_its_state_until_it_traps() -> Result<(), Error> {
    let traps_when_repeated = "(if (global.get $count) (then unreachable)) (global.set $count (i32.const 1))";
    let database = open(MANIFEST, &[("probe", on(Operation::Flush, traps_when_repeated))]).await?;
    let mut sql = database.connect()?;
    for succeeds in [true, false, true, false] {
        assert_eq!(sql.execute("FLUSH TIDB PLUGINS probe", ()).await.is_ok(), succeeds);
    }
    let refused = open(MANIFEST, &[("probe", on(Operation::Init, "unreachable"))]).await;
    assert_contains(&refused.expect_err("init fails").to_string(), "Plugin 'probe' failed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_time_limit_interrupts_a_function() -> Result<(), Error> {
    // The query runs on the test's thread, which leaves the worker free for the timer.
    let database =
        open(&MANIFEST.replace("20000", "1000000000"), &[("probe", on(Operation::Function, LOOP))]).await?;
    let query = "SELECT /*+ MAX_EXECUTION_TIME(50) */ probe_echo('a')";
    assert_contains(&error(&mut database.connect()?, query).await, "execution time exceeded");
    Ok(())
}

fn on(operation: Operation, code: &str) -> String {
    format!("(if (i32.eq (local.get $operation) (i32.const {})) (then {code}))", operation as u32)
}

/// Opens a database with variants of the probe, each given by its name and inserted code.
async fn open(manifest: &str, plugins: &[(&str, String)]) -> Result<Database, Error> {
    let mut extensions = Extensions::default();
    for (name, code) in plugins {
        let module = PROBE.replace("(;inserted;)", code);
        load(&mut extensions, name, &manifest.replace("probe", name), &module).expect("it is valid");
    }
    Ok(Database::open_with_extensions(OpenOptions::default(), &NewDatabase::default(), extensions).await?)
}

fn load(extensions: &mut Extensions, id: &str, manifest: &str, module: &str) -> Result<(), LoadError> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(id.split('-').next().unwrap());
    std::fs::write(path.with_extension("toml"), manifest).unwrap();
    std::fs::write(path.with_extension("wasm"), wat::parse_str(module).unwrap()).unwrap();
    tidewater_plugin::load(extensions, directory.path(), id)
}

async fn error(sql: &mut Connection, statement: &str) -> String {
    sql.execute(statement, ()).await.expect_err(statement).to_string()
}

#[track_caller]
fn assert_contains(message: &str, expected: &str) {
    assert!(message.contains(expected), "{expected:?} is not in {message:?}");
}
