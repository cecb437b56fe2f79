//! Account statements and checks on snapshots in memory.

use std::sync::Arc;

use tidewater_accounts::{
    Account, Accounts, ClientTls, Context, FailedLogins, Privileges, ResourceUsage, StatementKind, SystemSql,
    password,
};
use tidewater_parser::ast::{UserName, UserRef};
use tidewater_sysvars::GlobalVariables;
use tidewater_types::SqlError;

const HOUR: i64 = 3_600_000_000;

fn run(accounts: &mut Arc<Accounts>, user: &str, sql: &str) -> u16 {
    let statement = match tidewater_parser::parse_one(sql, &Default::default()) {
        Ok(parsed) => parsed.statement,
        Err(error) => return error.mysql_code(),
    };
    let schema = tidewater_catalog::InfoSchemaBuilder::new().build(0);
    let mut context = Context::new(&schema, GlobalVariables::new("").values(), HOUR, &|| 7);
    context.account = Some((user.to_owned(), "%".to_owned()));
    code(accounts.execute(&context, &statement).map(|(next, _)| *accounts = Arc::new(next)))
}

fn code<T>(result: Result<T, SqlError>) -> u16 {
    result.err().map_or(0, |error| error.code)
}

fn after(statements: &[&str]) -> Arc<Accounts> {
    let mut accounts = Arc::new(Accounts::default().with_root("mysql_native_password", Vec::new(), 0));
    statements.iter().for_each(|sql| assert_eq!(run(&mut accounts, "root", sql), 0, "{sql}"));
    accounts
}

fn user(accounts: &Accounts) -> Account {
    accounts.find("u", "%").expect("the account exists").clone()
}

#[test]
fn statements_return_the_expected_errors() {
    let mut accounts = after(&[]);
    for line in
        include_str!("statements.test").lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let parts: Vec<_> = line.splitn(3, ' ').collect();
        assert_eq!(run(&mut accounts, parts[1], parts[2]).to_string(), parts[0], "{line}");
    }
}

#[test]
fn the_most_specific_host_wins() {
    let accounts =
        after(&["CREATE USER '', u, u@'10.%', u@'10.1.0.0/255.255.0.0', u@'10.1.0.0/20', u@'10.1.2.0/24', \
                            u@'10.1.2.3', u@'11.0.0.1/8', u@'11.0.0.0/33', u@localhost"]);
    for (client, host) in [
        ("10.1.2.3", "10.1.2.3"),
        ("10.1.2.4", "10.1.2.0/24"),
        ("10.1.15.1", "10.1.0.0/20"),
        ("10.1.16.1", "10.1.0.0/255.255.0.0"),
        ("10.2.0.1", "10.%"),
        ("11.0.0.1", "%"),
        ("127.0.0.1", "localhost"),
    ] {
        let found = accounts.matching("u", client).unwrap();
        assert_eq!((found.user.as_str(), found.host.as_str()), ("u", host));
    }
    assert_eq!(accounts.matching("other", "10.1.2.3").unwrap().user, "");
}

#[test]
fn open_accounts_are_reported() {
    let mut accounts = after(&[
        "CREATE USER harmless, u@localhost",
        "CREATE ROLE r",
        "CREATE USER certified REQUIRE X509",
        "GRANT SELECT ON d.* TO u@localhost, r, certified",
    ]);
    assert_eq!(accounts.without_password(), ["ALTER USER 'root'@'%' IDENTIFIED BY '...'"]);
    run(&mut accounts, "root", "SET PASSWORD TO RANDOM");
    assert!(accounts.without_password().is_empty());
}

#[test]
fn the_secondary_password_lasts_until_it_is_discarded() {
    let mut accounts = after(&["CREATE USER u IDENTIFIED BY 'a'"]);
    for (clause, secondary) in [
        ("IDENTIFIED BY 'b' RETAIN CURRENT PASSWORD", "a"),
        ("IDENTIFIED BY 'c'", "a"),
        ("DISCARD OLD PASSWORD", ""),
        ("IDENTIFIED BY 'd' RETAIN CURRENT PASSWORD", "c"),
        ("IDENTIFIED BY ''", ""),
    ] {
        assert_eq!(run(&mut accounts, "root", &format!("ALTER USER u {clause}")), 0);
        let expected = password::native_hash(secondary.as_bytes());
        assert_eq!(user(&accounts).secondary_password().unwrap_or_default(), expected, "{clause}");
    }
}

#[test]
fn every_part_of_a_require_clause_is_checked() {
    let encrypted = ClientTls::new("c".into());
    let certified = encrypted.clone().with_certificate("s".into(), "i".into());
    for (clause, expected) in [
        ("NONE", [true, true, true]),
        ("SSL", [false, true, true]),
        ("X509", [false, false, true]),
        ("SUBJECT 's' ISSUER 'i' CIPHER 'c'", [false, false, true]),
        ("SUBJECT 'x' ISSUER 'i'", [false; 3]),
        ("SUBJECT 's' ISSUER 'x'", [false; 3]),
        ("CIPHER 'x'", [false; 3]),
    ] {
        let account = user(&after(&["CREATE USER u", &format!("GRANT USAGE ON *.* TO u REQUIRE {clause}")]));
        assert_eq!(
            [None, Some(&encrypted), Some(&certified)].map(|tls| account.accepts(tls)),
            expected,
            "{clause}"
        );
    }
}

#[test]
fn limits_apply_to_open_connections_and_per_hour() {
    let account = user(&after(&["CREATE USER u WITH MAX_USER_CONNECTIONS 1 MAX_CONNECTIONS_PER_HOUR 2 \
                                 MAX_QUERIES_PER_HOUR 3 MAX_UPDATES_PER_HOUR 1"]));
    let (usage, globals) = (ResourceUsage::default(), GlobalVariables::new(""));
    let connect = |account, now| usage.connect(account, &globals.values(), now);
    let permit = connect(&account, 0).unwrap();
    assert_eq!(code(connect(&account, 0)), 1226);
    let kinds = [StatementKind::Write, StatementKind::Write, StatementKind::Read, StatementKind::Read];
    assert_eq!(kinds.map(|kind| code(permit.count_statement(kind, 1))), [0, 1226, 0, 1226]);
    drop(permit);
    assert_eq!([1, HOUR - 1, HOUR].map(|now| code(connect(&account, now))), [0, 1226, 0]);

    globals.set(tidewater_sysvars::find("max_user_connections").unwrap(), "1");
    let unlimited = user(&after(&["CREATE USER u"]));
    assert_eq!([connect(&unlimited, 0), connect(&unlimited, 0)].map(code), [0, 1203]);
}

#[test]
fn an_update_gives_each_account_its_own_limits_and_forgets_dropped_ones() {
    let create = "CREATE USER u, v WITH MAX_USER_CONNECTIONS 1";
    let (accounts, usage, globals) = (after(&[create]), ResourceUsage::default(), GlobalVariables::new(""));
    let connect = |name: &str| usage.connect(accounts.find(name, "%").unwrap(), &globals.values(), 0);
    let permits = ["u", "v"].map(|name| connect(name).unwrap());
    let read = || permits.each_ref().map(|permit| code(permit.count_statement(StatementKind::Read, 0)));

    let limited = after(&[create, "ALTER USER v WITH MAX_QUERIES_PER_HOUR 1"]);
    usage.update(&limited);
    assert_eq!(permits.each_ref().map(|permit| permit.limits_statements()), [false, true]);
    assert_eq!([read(), read()], [[0, 0], [0, 1226]]);
    usage.update(&limited);
    assert_eq!(read(), [0, 1226], "unchanged limits keep their counts");

    // A new account of the same name does not inherit the connections of a dropped one.
    usage.update(&after(&[create, "DROP USER u"]));
    assert_eq!([connect("u"), connect("v")].map(code), [0, 1226]);
}

#[test]
fn a_block_ends_with_its_lock_time_or_an_unlock() {
    let create = "CREATE USER u FAILED_LOGIN_ATTEMPTS 2 PASSWORD_LOCK_TIME 1";
    let (accounts, logins) = (after(&[create]), FailedLogins::default());
    let account = user(&accounts);
    let block = || assert_eq!([0, 0].map(|now| code(logins.failed(&account, now))), [0, 3955]);
    block();
    logins.update(&accounts, &accounts);
    assert_eq!([23, 24].map(|hours| code(logins.check(&account, hours * HOUR))), [3955, 0]);
    block();
    logins.update(&accounts, &after(&[create, "ALTER USER u ACCOUNT UNLOCK"]));
    assert_eq!(code(logins.check(&account, 0)), 0);
}

#[test]
fn show_create_user_recreates_the_account() {
    let accounts = after(&[
        "CREATE USER u IDENTIFIED BY 'p' REQUIRE SUBJECT 'it''s' WITH MAX_USER_CONNECTIONS 2 \
                            PASSWORD EXPIRE NEVER PASSWORD REUSE INTERVAL 3 DAY PASSWORD REQUIRE CURRENT ACCOUNT LOCK \
                            FAILED_LOGIN_ATTEMPTS 3 PASSWORD_LOCK_TIME UNBOUNDED COMMENT 'a \"b\"'",
    ]);
    let name = UserRef::Named(UserName { user: "u".into(), host: "%".into() });
    let (_, statement) = Privileges::new(accounts.clone(), None, &[]).show_create_user(&name).unwrap();
    assert_eq!(user(&after(&[&statement])), user(&accounts));
}

struct Recorder(Vec<String>);

#[async_trait::async_trait]
impl SystemSql for Recorder {
    async fn query(&mut self, sql: &str) -> Result<Vec<Vec<String>>, SqlError> {
        panic!("saving must not read: {sql}")
    }

    async fn execute(&mut self, sql: &str, parameters: &[Option<String>]) -> Result<(), SqlError> {
        self.0.push(format!("{sql} {:?}", parameters.iter().flatten().collect::<Vec<_>>()));
        Ok(())
    }
}

#[test]
fn only_changed_columns_are_written_and_values_are_bound() {
    let create = "CREATE USER `o'k`, other";
    let (stored, next) = (after(&[create]), after(&[create, "GRANT FILE ON *.* TO `o'k`"]));
    let mut recorder = Recorder(Vec::new());
    futures::executor::block_on(next.save(&mut recorder, &stored)).unwrap();
    assert_eq!(
        recorder.0,
        [r#"UPDATE mysql.user SET File_priv = ? WHERE User = ? AND Host = ? ["Y", "o'k", "%"]"#]
    );
}
