//! The extension API, as an embedding program uses it.

#[path = "../examples/scalar_function.rs"]
mod scalar_function;
#[path = "../examples/statement_hook.rs"]
mod statement_hook;
#[path = "../examples/virtual_table.rs"]
mod virtual_table;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tidewater_embedded::blocking::{Connection, Database};
use tidewater_embedded::extensions::{
    Authenticator, LoginAttempt, ScalarFunction, ScalarType, Variable, async_trait,
};
use tidewater_embedded::{Datum, Error, ErrorCode, Extensions, NewDatabase, OpenOptions, SqlError};

#[test]
fn the_examples_run() -> Result<(), Error> {
    scalar_function::main().and(statement_hook::main()).and(virtual_table::main())
}

#[test]
fn functions_get_batches_and_stay_out_of_table_definitions() -> Result<(), Error> {
    static LARGEST_BATCH: AtomicUsize = AtomicUsize::new(0);
    let identity = |name, parameter, result| {
        let function = ScalarFunction::new(name, &[parameter], result, |batch| {
            LARGEST_BATCH.fetch_max(batch.rows().len(), Relaxed);
            Ok(batch.rows().map(|row| row[0].clone()).collect())
        });
        function.deterministic()
    };
    let mut extensions = Extensions::default();
    extensions.add_function(identity("as_int", ScalarType::Int, ScalarType::Int));
    extensions.add_function(identity("as_text", ScalarType::Text, ScalarType::Text));
    extensions.add_function(identity("mistyped", ScalarType::Text, ScalarType::Int));
    let database = Database::open_with_extensions(OpenOptions::default(), extensions)?;
    let sql = &mut database.connect()?;
    sql.execute("CREATE TABLE test.t (n INT, s CHAR(2) CHARSET latin1)", ())?;
    sql.execute("INSERT INTO test.t VALUES (1, 'é'), (2, 'b'), (NULL, NULL), (as_int('4'), as_text(4))", ())?;
    let query = "SELECT GROUP_CONCAT(as_text(s) ORDER BY n) FROM test.t WHERE as_int(n) <> 2";
    assert_eq!(sql.query_one::<String>(query, ())?, "é,4");
    assert_eq!(LARGEST_BATCH.load(Relaxed), 4);
    for (statement, code) in [
        ("DO as_int(1, 2)", 1582),
        ("DO as_int(18446744073709551615)", 1210),
        ("DO as_text(x'ff')", 1210),
        ("DO mistyped('a')", 1105),
        ("DO test.as_int(1)", 1305),
    ] {
        assert_eq!(error_code(sql, statement), code, "{statement}");
    }
    for part in
        ["m INT AS (as_int(n))", "m INT DEFAULT (as_int(1))", "CHECK (as_int(n) > 0)", "KEY ((as_int(n)))"]
    {
        assert_ne!(error_code(sql, &format!("CREATE TABLE test.u (n INT, {part})")), 0, "{part}");
    }
    Ok(())
}

#[test]
fn names_that_are_in_use_are_refused() {
    let function = |name| ScalarFunction::new(name, &[], ScalarType::Int, |_| Ok(vec![Datum::Null]));
    for name in ["CONCAT", "sum", "rank", "cast", "any_value", "nextval", "two words", "taken"] {
        let mut extensions = Extensions::default();
        assert!(extensions.add_function(function("taken")).check().is_ok());
        assert!(extensions.add_function(function(name)).check().is_err(), "{name}");
    }
    assert!(Extensions::default().add_variable(&Variable::text("sql_mode", "")).check().is_err());
}

#[test]
fn variables_are_typed_and_global() -> Result<(), Error> {
    let (mut extensions, level) = (Extensions::default(), Variable::integer("app_level", 1, 0..=9));
    extensions.add_variable(&level);
    let database = Database::open_with_extensions(OpenOptions::default(), extensions)?;
    let sql = &mut database.connect()?;
    sql.execute("CREATE PROCEDURE test.raise() SET GLOBAL app_level = @@app_level + 2", ())?;
    sql.execute("CALL test.raise()", ())?;
    assert_eq!(error_code(sql, "SET app_level = 2"), 1229);
    assert_eq!(error_code(sql, "SET GLOBAL app_level = 5, GLOBAL app_level = 10"), 1231);
    assert_eq!(*level.value(), "3");
    assert_eq!(sql.query_one::<(String, String)>("SHOW VARIABLES LIKE 'app_l%'", ())?.1, "3");
    sql.execute("SET GLOBAL app_level = DEFAULT", ())?;
    assert_eq!(sql.query_one::<i64>("SELECT @@GLOBAL.app_level", ())?, 1);
    Ok(())
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn an_authenticator_that_fails_denies_access() -> Result<(), Error> {
    struct Faulty;
    #[async_trait]
    impl Authenticator for Faulty {
        fn name(&self) -> &str {
            "faulty"
        }

        async fn authenticate(&self, attempt: &LoginAttempt<'_>) -> Result<bool, SqlError> {
            match attempt.user {
                "fails" => Err(SqlError::new(ErrorCode::UnknownError, "no directory")),
                "panics" => panic!("a bug in the authenticator"),
                "hangs" => std::future::pending().await,
                _ => Ok(true),
            }
        }
    }
    let (mut extensions, new) = (Extensions::default(), NewDatabase::default());
    extensions.add_authenticator(Arc::new(Faulty));
    let database =
        tidewater_embedded::Database::open_with_extensions(OpenOptions::default(), &new, extensions).await?;
    for (plugin, user) in [
        ("faulty", "good"),
        ("faulty", "fails"),
        ("faulty", "panics"),
        ("faulty", "hangs"),
        ("absent", "any"),
    ] {
        let method = database.sql().authenticator(plugin).expect("it is not a password plugin");
        assert_eq!(method.authenticate(&LoginAttempt::new(user, "::1", b"")).await?, user == "good");
    }
    Ok(())
}

fn error_code(sql: &mut Connection, statement: &str) -> u16 {
    if let Err(Error::Sql(error)) = sql.execute(statement, ()) { error.code } else { 0 }
}
