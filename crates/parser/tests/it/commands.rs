//! Diagnostic commands, fingerprints and statement text for logs.

use proptest::prelude::*;
use tidewater_parser::ast::{ColumnarCommand, Command, Recommend, ShowSlow};
use tidewater_parser::{
    ParserOptions, fingerprint, inline_parameters, mask_passwords, normalize, parse_command,
};
use tidewater_types::SqlMode;

const MODE: SqlMode = SqlMode::DEFAULT;

fn command(sql: &str) -> Result<Command, u16> {
    parse_command(sql, &ParserOptions::default())
        .map(|parsed| parsed.command)
        .map_err(|error| error.mysql_code())
}

#[test]
fn branch_commands_parse_beside_the_other_statements_on_databases() {
    let sql = "create schema if not exists clone clone expire as of timestamp now() - interval 1 day \
               expire after 2 hour";
    let Ok(Command::Branch(branch)) = command(sql) else { panic!() };
    let tidewater_parser::ast::BranchCommand::Clone(clone) = *branch else { panic!() };
    assert_eq!((clone.if_not_exists, clone.name.as_str(), clone.parent.as_str()), (true, "clone", "expire"));
    assert_eq!((clone.as_of.is_some(), clone.lifetime.map(|time| time.as_secs())), (true, Some(7200)));
    for sql in
        ["alter database b reset", "alter schema b detach", "alter database b expire never", "diff table t"]
    {
        assert!(matches!(command(sql), Ok(Command::Branch(_))), "{sql}");
    }
    for sql in
        ["create database clone", "alter database reset charset utf8mb4", "alter database charset utf8mb4"]
    {
        assert!(matches!(command(sql), Ok(Command::Statement(_))), "{sql}");
    }
    for sql in [
        "create database b clone",
        "create database b clone a charset utf8",
        "alter database b expire after 1",
    ] {
        assert_eq!(command(sql), Err(1064), "{sql}");
    }
}

#[test]
fn columnar_commands_parse() {
    let columnar = |sql| match command(sql) {
        Ok(Command::Columnar(command)) => command,
        other => panic!("{sql}: {other:?}"),
    };
    let set = columnar("alter table d.t set columnar replica 2 location labels 'zone', 'rack'");
    let ColumnarCommand::SetTable(_, setting) = set else { panic!() };
    assert_eq!((setting.count, setting.location_labels.join(",").as_str()), (2, "zone,rack"));
    assert!(matches!(columnar("alter schema set tiflash replica 0"), ColumnarCommand::SetDatabase(None, _)));
    let ColumnarCommand::SetTable(_, reset) = columnar("alter table t set columnar replica default") else {
        panic!()
    };
    assert!(reset.is_default && !setting.is_default);
    let compact = columnar("alter table t compact partition a, b tiflash replica");
    assert!(matches!(compact, ColumnarCommand::Compact(_, partitions) if partitions.len() == 2));
    for sql in ["alter table compact add a int", "alter database character set utf8mb4"] {
        assert!(matches!(command(sql), Ok(Command::Statement(_))), "{sql}");
    }
    for sql in ["alter table t set tiflash replica -1", "alter table t compact tikv replica"] {
        assert_eq!(command(sql), Err(1064), "{sql}");
    }
}

#[test]
fn diagnostic_commands_parse() {
    let Ok(Command::Trace { format, text, .. }) = command(" trace format='ROW' select 1;") else { panic!() };
    assert_eq!((format.as_deref(), text), (Some("row"), 19..27));
    let run = Recommend::Run { sql: Some("select 1".into()), options: vec![("a".into(), "3".into())] };
    assert_eq!(command("recommend index run for 'select 1' with A = 3"), Ok(Command::Recommend(run)));
    assert_eq!(command("admin show slow top all 3"), Ok(Command::ShowSlow(ShowSlow::TopAll(3))));
    let Ok(Command::ShowProfile(show)) = command("show profile cpu, block io for query 7 limit 1, 2") else {
        panic!()
    };
    assert_eq!(show.types, ["CPU", "BLOCK IO"]);
    assert_eq!((show.query, show.offset, show.limit), (Some(7), 1, Some(2)));
    assert_eq!(command("show slave hosts"), Ok(Command::ShowReplicas));
    for sql in ["admin show slow next_row_id", "trace plan select 1", "show profiles"] {
        assert!(matches!(command(sql), Ok(Command::Statement(_))), "{sql}");
    }
    for sql in
        ["trace", "trace trace select 1", "trace drop table t", "show profile x", "admin show slow top -1"]
    {
        assert_eq!(command(sql), Err(1064), "{sql}");
    }
}

#[test]
fn fingerprints_ignore_constants_case_and_list_lengths() {
    for (one, other) in [
        ("select a from t where b = -1", "SELECT /*+ x() */ `A` FROM t /* c */ WHERE b = ?;"),
        ("select 1 from t where a in (1)", "select 2 from t where a in ('a', null, -3, _binary 'x')"),
        ("insert into t values (1, 2), (3, 4)", "insert into t values (1, 2), (3, null), (5, 6)"),
    ] {
        assert_eq!(
            fingerprint(one, MODE),
            parse_command(other, &ParserOptions::default()).unwrap().fingerprint
        );
    }
}

#[test]
fn equal_fingerprints_imply_equal_digests() {
    let words = ["1", "'a'", "null", "-", ",", "(", ")", "in", "a", "(1)", "(1,2)", ",(1)", ",(1,2)"];
    let mut seen = std::collections::HashMap::new();
    for number in 0..words.len().pow(4) {
        let sql = [0, 1, 2, 3].map(|place| words[number / words.len().pow(place) % words.len()]).join(" ");
        let text = normalize(&sql, MODE).text;
        let (first, expected) = seen.entry(fingerprint(&sql, MODE)).or_insert((sql.clone(), text.clone()));
        assert_eq!(text, *expected, "{sql} and {first}");
    }
}

#[test]
fn passwords_are_masked() {
    for sql in [
        "create user a identified by 's3cret', b identified with x as 's3cret'",
        "alter user a identified/**/by 'x' 's3cret' replace \"s3cret\" -- s3cret",
        "create user a /*!99999 identified by 's3cret' */",
        "create user a identified by 'it's s3cret'",
        "create user a identified by s3cret",
        "create user a identifed by 's3cret'",
        "create user a with password 's3cret'",
        "grant all on *.* to a identified by 's3cret",
        "set password for a = password('s3cret')",
        "set password to random replace 's3cret'",
        "set global authentication_ldap_sasl_bind_root_pwd = s3cret",
        "change master to master_password='s3cret'",
        "prepare p from 'create user a\\nidentified\\nby ''s3cret'''",
        "set @s = concat('alter user a identified by ', quote('s3cret'))",
        "create procedure p() begin select 1; create user a identified by 's3cret'; end",
        "update mysql.user set authentication_string = 's3cret'",
        "select aes_encrypt(a, 's3cret')",
        "select validate_password_strength('s3cret')",
    ] {
        assert!(!mask_passwords(sql, MODE).contains("s3cret"), "{sql}");
    }
    let harmless = "select password, identified from users where name = 'ann' /* login */";
    assert_eq!(mask_passwords(harmless, MODE), harmless);
}

#[test]
fn parameters_are_inlined_outside_of_strings() {
    let value = |index: usize| (index < 2).then(|| index.to_string());
    assert_eq!(inline_parameters("select ?, '?', ?, ?", MODE, value), "select 0, '?', 1, ?");
}

proptest! {
    #[test]
    fn no_text_causes_a_panic(sql in "(do |password=|identified by|[é'`\"\\\\;?(),1 \\x00-]|/\\*!?|\\*/){0,12}") {
        mask_passwords(&sql, MODE);
        inline_parameters(&sql, MODE, |_| Some("1".into()));
        prop_assert_ne!(fingerprint(&sql, MODE), 0);
    }
}
