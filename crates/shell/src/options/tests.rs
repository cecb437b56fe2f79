use std::os::unix::fs::PermissionsExt;

use mysql_async::Opts;

use super::settings::Surroundings;
use super::*;
use crate::login::Login;

/// Resolves a command line beside this `~/.my.cnf` and these variables. Nothing is connected to.
fn load(line: &str, file: &str, variables: &[(&str, &str)]) -> Result<Settings, String> {
    let home = tempfile::tempdir().unwrap();
    let (path, folder) = (home.path().join(".my.cnf"), home.path().to_str().unwrap());
    std::fs::write(&path, file.replace('~', folder)).unwrap();
    let mode = if file.contains("# public") { 0o666 } else { 0o600 };
    std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
    let line = format!("shell {}", line.replace('~', folder));
    let options = Options::try_parse_from(line.split_whitespace()).map_err(|error| error.to_string())?;
    let surroundings = Surroundings {
        variable: &|name| variables.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned()),
        system_files: &[],
        home: Some(home.path().to_owned()),
        mysql_socket: Some("/default.sock"),
    };
    Settings::load_in(&surroundings, &options.given, options.target.as_deref())
}

/// `user:password@address/database`, where `?` is a password that is asked for; or the error.
fn target(line: &str, file: &str, variables: &[(&str, &str)]) -> String {
    let describe = |settings: Settings| {
        let login = Login::new(&settings).map_err(|error| error.to_string())?;
        let driver = Opts::from(login.driver);
        let password = settings.text("password").unwrap_or(if settings.is_on("password") { "?" } else { "" });
        let (user, database) = (driver.user().unwrap(), driver.db_name().unwrap_or_default());
        Ok(format!("{user}:{password}@{}/{database}", login.address))
    };
    load(line, file, variables).and_then(describe).unwrap_or_else(|error| error)
}

#[test]
fn command_lines_have_the_meaning_that_they_have_for_mysql() {
    for (line, expected) in [
        ("", "root:@127.0.0.1:4000/"),
        ("-p shop", "root:?@127.0.0.1:4000/shop"),
        ("-puser1 -uapp", "app:user1@127.0.0.1:4000/"),
        ("-Nphost=x shop", "root:host=x@127.0.0.1:4000/shop"),
        ("-p-é", "root:-é@127.0.0.1:4000/"),
        ("-p=x", "root:x@127.0.0.1:4000/"),
        ("-pNu app", "app:?@127.0.0.1:4000/"),
        ("-upaul -e -px", "paul:@127.0.0.1:4000/"),
        ("-px --skip-password", "root:@127.0.0.1:4000/"),
        ("-P1 -P 2 --loose-other=1 --connect_timeout 3 -- -px", "root:@127.0.0.1:2/-px"),
        ("-h localhost -P 1 -S s", "root:@s/"),
        ("-h db -S s", "root:@db:4000/"),
        ("-S s --protocol=TCP --ssl-mode=VERIFY_CA", "root:@127.0.0.1:4000/"),
        ("-S s --ssl-mode=required", "TLS is not available on a Unix socket"),
        ("--mysql-defaults", "root:@/default.sock/"),
        ("--mysql-defaults -h db", "root:@db:3306/"),
        ("mysql://a%40b:p%2F%23@db:1/my%20shop", "a@b:p/#@db:1/my shop"),
        ("-u app --url mysql://x@[::1]?ssl-mode=REQUIRED", "app:@::1:3306/"),
        ("mysql://localhost/shop?socket=%2Fs", "root:@/s/shop"),
        ("mysql://db?init-command=DO", "invalid URL: parameter 1 is unknown or has an invalid value"),
    ] {
        assert_eq!(target(line, "", &[]), expected, "{line}");
    }
    for line in ["mysql://a:se/cret@db/x", "mysql://a:1#secret@db", "mysql://a:1?secret@db", "-P 65536"] {
        assert!(load(line, "", &[]).is_err_and(|error| !error.contains("cret")), "{line}");
    }
}

#[test]
fn the_last_spelling_of_a_switch_wins() {
    let file = "[tidewater]\nforce\nskip-column-names\nverbose";
    for (line, expected) in [
        ("", (true, false, 1)),
        ("--skip-force --column-names -vv", (false, true, 3)),
        ("--force=0 -f --column_names=on -N --verbose=0", (true, false, 0)),
        ("-f --disable-force --skip-column-names=false", (false, true, 1)),
    ] {
        let settings = load(line, file, &[]).unwrap();
        let has_names = settings.is_on_unless("column-names", "skip-column-names");
        assert_eq!((settings.is_on("force"), has_names, settings.all("verbose").len()), expected, "{line}");
    }
}

#[test]
fn settings_for_mysql_apply_only_on_request() {
    let file = "stray\n[client]\nhost=other\nunknown=1\n!include /absent";
    let variables = [("MYSQL_HOST", "elsewhere"), ("MYSQL_TCP_PORT", "7")];
    assert_eq!(target("", file, &variables), "root:@127.0.0.1:4000/");
    assert!(target("--mysql-defaults", file, &[]).contains("line 4: unsupported option \"unknown\""));

    let file =
        "[client]\nhost=other\npassword='a#b' # c\n[mysql]\nuser=u\n[client_x]\nport=9\n[mysqld]\nport=1";
    for (line, expected) in [
        ("--mysql-defaults", "u:a#b@other:7/"),
        ("--mysql-defaults --no-defaults", "root:@elsewhere:7/"),
        ("--mysql-defaults -S s -p", "u:?@s/"),
        ("--defaults-file ~/.my.cnf", "u:a#b@other:4000/"),
        ("--defaults-group-suffix=_x", "u:a#b@other:9/"),
    ] {
        assert_eq!(target(line, file, &variables), expected, "{line}");
    }
    assert_eq!(target("", &format!("{file}\n[tidewater]\nmysql-defaults"), &[]), "u:a#b@other:3306/");
}

#[test]
fn the_own_group_always_applies_below_the_command_line() {
    let file = "[tidewater]\nsocket=s\nport=3306\npassword=f";
    assert_eq!(target("", file, &[("MYSQL_PWD", "m")]), "root:f@s/");
    assert_eq!(target("-P 1", file, &[("TIDEWATER_PASSWORD", "t")]), "root:t@127.0.0.1:1/");
    assert_eq!(target("-Dx", file, &[("TIDEWATER_URL", "mysql://u:p@localhost:2/y")]), "u:p@localhost:2/x");
    assert_eq!(target("", &format!("# public\n{file}"), &[]), "root:@127.0.0.1:4000/");
    let endless = "[tidewater]\nuser=u\n!include ~/.my.cnf\n!includedir ~";
    assert_eq!(target("", endless, &[]), "u:@127.0.0.1:4000/");
    assert!(target("--defaults-file ~/absent", "", &[]).starts_with("cannot read"));
}

#[test]
fn a_program_named_mysql_runs_the_shell() {
    let rewrite = |line: &str| arguments::program_arguments(line.split(' ').map(Into::into).collect());
    assert_eq!(rewrite("/bin/mysql -px"), ["tidewater", "shell", "--mysql-defaults", "-p=x"]);
    assert_eq!(rewrite("tidewater serve -px"), ["tidewater", "serve", "-px"]);
    assert!(
        ImportOptions::try_parse_from(["import", "-psecret", "--all-text", "--create", "t", "-"]).is_ok()
    );
}
