//! The options. A row without help is accepted for compatibility, and describes what the shell always does.

use Kind::{Choice, Count, Flag, Number, Optional, Statements, Text};

pub(crate) struct Definition {
    pub name: &'static str,
    pub short: Option<char>,
    pub kind: Kind,
    pub help: &'static str,
}

/// The strings are placeholders for the help.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Flag,
    Count,
    /// SQL, which may be given several times.
    Statements,
    Text(&'static str),
    Optional(&'static str),
    /// With its maximum.
    Number(&'static str, u64),
    Choice(&'static str, &'static [&'static str]),
}

const fn row(name: &'static str, short: char, kind: Kind, help: &'static str) -> Definition {
    Definition { name, short: if short == ' ' { None } else { Some(short) }, kind, help }
}

const SSL_MODES: &[&str] = &["disabled", "preferred", "required", "verify-ca", "verify-identity"];
const FORMATS: &[&str] = &["auto", "table", "vertical", "tsv", "csv", "json", "jsonl"];

#[rustfmt::skip]
pub(super) const CONNECTION: &[Definition] = &[
    row("database", 'D', Text("NAME"), "Database to use"),
    row("host", 'h', Text("HOST"), "Host of the server [default: 127.0.0.1]"),
    row("port", 'P', Number("PORT", 65535), "Port of the server [default: 4000]"),
    row("socket", 'S', Text("FILE"), "Connect through this Unix socket"),
    row("protocol", ' ', Choice("NAME", &["tcp", "socket"]), "Use tcp or socket, whatever else is set"),
    row("user", 'u', Text("USER"), "User name [default: root]"),
    row("password", 'p', Optional("TEXT"), "Ask for the password. -pTEXT, TIDEWATER_PASSWORD or MYSQL_PWD sets it"),
    row("url", ' ', Text("URL"), "Connect to mysql://user:password@host:port/database [env: TIDEWATER_URL]"),
    row("ssl-mode", ' ', Choice("MODE", SSL_MODES), "disabled, preferred, required, verify-ca or verify-identity"),
    row("ssl", ' ', Flag, "Require TLS. --skip-ssl disables it"),
    row("ssl-ca", ' ', Text("FILE"), "PEM file with the authorities that sign the server's certificate"),
    row("ssl-cert", ' ', Text("FILE"), "PEM file with a client certificate"),
    row("ssl-key", ' ', Text("FILE"), "PEM file with the private key of --ssl-cert"),
    row("tls-sni-servername", ' ', Text("NAME"), "The name in the server's certificate, if it is not the host"),
    row("connect-timeout", ' ', Number("SECONDS", 43200), "Time limit for connecting; 0 for none [default: 15]"),
    row("init-command", ' ', Text("SQL"), "Run this statement after connecting or reconnecting"),
    row("compress", 'C', Flag, "Compress the traffic"),
    row("max-allowed-packet", ' ', Number("BYTES", 1 << 31), "Largest statement or row [default: 1G]"),
    row("enable-cleartext-plugin", ' ', Flag, "Send the password itself if the server asks for it"),
    row("get-server-public-key", ' ', Flag, ""),
    row("mysql-defaults", ' ', Flag, "Use the option groups, environment variables, socket and port of mysql"),
    row("no-defaults", ' ', Flag, "Read no option file"),
    row("defaults-file", ' ', Text("FILE"), "Read only this option file"),
    row("defaults-extra-file", ' ', Text("FILE"), "Also read this option file"),
    row("defaults-group-suffix", ' ', Text("TEXT"), "Also read the groups whose names end in this text"),
];

#[rustfmt::skip]
pub(super) const SHELL: &[Definition] = &[
    row("print-defaults", ' ', Flag, "Print the options from option files and exit"),
    row("execute", 'e', Statements, "Run these statements and exit"),
    row("force", 'f', Flag, "Continue a script after an error"),
    row("format", ' ', Choice("FORMAT", FORMATS), "auto, table, vertical, tsv, csv, json or jsonl"),
    row("batch", 'B', Flag, "Print tab-separated values; the default unless the output is a terminal"),
    row("table", 't', Flag, "Print tables"),
    row("vertical", 'E', Flag, "Print each value on a line of its own"),
    row("auto-vertical-output", ' ', Flag, "Print vertically what is too wide; the default in interactive use"),
    row("skip-column-names", 'N', Flag, "Omit the column names"),
    row("column-names", ' ', Flag, "Print the column names; the default"),
    row("raw", 'r', Flag, "Do not escape tabs, line feeds and backslashes"),
    row("binary-as-hex", ' ', Flag, "Print binary values as 0x...; the default in interactive use"),
    row("silent", 's', Count, "Print tab-separated values without summaries; in a pipe, also without names"),
    row("verbose", 'v', Count, "Print each statement; twice, also its summary; three times, also tables"),
    row("show-warnings", ' ', Flag, "Print warnings after each statement; the default in interactive use"),
    row("pager", ' ', Optional("COMMAND"), "Send interactive results to this command. --skip-pager disables paging"),
    row("tee", ' ', Text("FILE"), "Append interactive statements and their output to this file"),
    row("prompt", ' ', Text("TEXT"), r"The prompt, with \u, \h, \p, \d and \T"),
    row("no-auto-rehash", 'A', Flag, "Do not load names for completion"),
    row("auto-rehash", ' ', Flag, "Load names at the first completion; the default"),
    row("reconnect", ' ', Flag, "Reconnect in interactive use; the default"),
    row("default-character-set", ' ', Text("NAME"), "Character set of statements and results [default: utf8mb4]"),
    row("delimiter", ' ', Text("TEXT"), "The end of a statement [default: ;]"),
    row("comments", 'c', Flag, "Send comments to the server; the default"),
    row("binary-mode", ' ', Flag, "Refuse shell commands in scripts, except DELIMITER, CHARSET and USE"),
    row("system-command", ' ', Flag, "Let scripts use SYSTEM and TEE"),
    row("local-infile", ' ', Flag, "Send the file that LOAD DATA LOCAL names; the default"),
    row("safe-updates", 'U', Flag, "Refuse UPDATE and DELETE without a key or LIMIT"),
    row("select-limit", ' ', Number("ROWS", u64::MAX), "sql_select_limit under --safe-updates [default: 1000]"),
    row("max-join-size", ' ', Number("ROWS", u64::MAX), "max_join_size under --safe-updates [default: 1000000]"),
    row("quick", 'q', Flag, "Print the column names of an empty tab-separated result. Rows are always streamed"),
    row("unbuffered", 'n', Flag, ""),
    row("no-beep", 'b', Flag, ""),
];

impl Definition {
    pub fn is_negatable(&self) -> bool {
        matches!(self.kind, Flag | Count | Optional(_)) || self.name == "tee"
    }

    /// Returns the value in its normal form.
    pub fn check(&self, text: &str) -> Result<String, String> {
        match self.kind {
            Number(_, maximum) => {
                let unit = text.chars().last().and_then(|last| "KMG".find(last.to_ascii_uppercase()));
                let digits = &text[..text.len() - usize::from(unit.is_some())];
                let factor = unit.map_or(1, |unit| 1_u64 << (10 * (unit + 1)));
                let number = digits.parse::<u64>().ok().and_then(|number| number.checked_mul(factor));
                let number = number.filter(|number| *number <= maximum).map(|number| number.to_string());
                number.ok_or_else(|| format!("expected a number from 0 to {maximum}"))
            }
            Choice(_, choices) => Some(text.to_lowercase().replace('_', "-"))
                .filter(|text| choices.contains(&text.as_str()))
                .ok_or_else(|| format!("expected one of {}", choices.join(", "))),
            _ => Ok(text.to_owned()),
        }
    }
}

pub(super) fn all() -> impl Iterator<Item = &'static Definition> {
    CONNECTION.iter().chain(SHELL)
}

/// Finds the option that a long name without its dashes means, and whether the name switches it on. Also returns
/// whether the name has the prefix `loose`.
pub(super) fn find(name: &str) -> (Option<(&'static Definition, bool)>, bool) {
    let name = name.replace('_', "-").replace("i-am-a-dummy", "safe-updates");
    let bare = name.strip_prefix("loose-").unwrap_or(&name);
    let prefixes = [("", true), ("enable-", true), ("skip-", false), ("disable-", false)];
    let found = prefixes.into_iter().find_map(|(prefix, is_on)| {
        let name = bare.strip_prefix(prefix)?;
        Some((all().find(|found| found.name == name && (prefix.is_empty() || found.is_negatable()))?, is_on))
    });
    (found, bare.len() < name.len())
}

pub(super) fn boolean(text: &str) -> Option<bool> {
    match &*text.to_lowercase() {
        "1" | "on" | "true" => Some(true),
        "0" | "off" | "false" => Some(false),
        _ => None,
    }
}
