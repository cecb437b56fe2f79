//! The columns of each grant table, and the conversion of its rows.

use jiff::Timestamp;

use super::{Row, Table};
use crate::accounts::{DynamicGrant, ObjectGrant, PastPassword};
use crate::roles::RoleGrant;
use crate::tls::TlsRequirement;
use crate::{Account, AccountName, Rights};

pub(super) static USER: Table<Account> = Table {
    name: "user",
    key: &["User", "Host"],
    values: &[
        "plugin",
        "authentication_string",
        "account_locked",
        "password_expired",
        "password_last_changed",
        "User_attributes",
        "ssl_type",
        "x509_subject",
        "x509_issuer",
        "ssl_cipher",
        "max_questions",
        "max_updates",
        "max_connections",
        "max_user_connections",
        "password_lifetime",
        "Password_reuse_history",
        "Password_reuse_time",
        "Password_require_current",
    ],
    flags: Rights::all(),
    decode: |row| Account {
        user: row.text(),
        host: row.text(),
        plugin: row.text(),
        auth_string: row.text().into_bytes(),
        locked: row.flag(),
        expired: row.flag(),
        changed_micros: row.time(),
        attributes: row.parse().unwrap_or_default(),
        tls: match (row.text().as_str(), [row.text(), row.text(), row.text()]) {
            ("", _) => TlsRequirement::None,
            ("ANY", _) => TlsRequirement::Encrypted,
            // System tables before version 6 recorded SPECIFIED without its values.
            ("SPECIFIED", values) if values.iter().any(|value| !value.is_empty()) => {
                TlsRequirement::Specified(values)
            }
            _ => TlsRequirement::Certificate,
        },
        limits: std::array::from_fn(|_| row.parse().unwrap_or(0)),
        lifetime_days: row.parse(),
        reuse_history: row.parse(),
        reuse_days: row.parse(),
        require_current: row.parse::<char>().map(|flag| flag == 'Y'),
        rights: row.flags(Rights::all()),
    },
    encode: |account| {
        let (ssl_type, specified) = match &account.tls {
            TlsRequirement::None => ("", Default::default()),
            TlsRequirement::Encrypted => ("ANY", Default::default()),
            TlsRequirement::Certificate => ("X509", Default::default()),
            TlsRequirement::Specified(values) => ("SPECIFIED", values.clone()),
        };
        let values = [
            account.plugin.clone(),
            String::from_utf8_lossy(&account.auth_string).into_owned(),
            flag(account.locked),
            flag(account.expired),
            // The column would round a fraction up.
            time(account.changed_micros / 1_000_000 * 1_000_000),
            account.attributes.to_string(),
            ssl_type.to_owned(),
        ];
        let limits = account.limits.map(|limit| limit.to_string());
        let mut row = row(&account.name(), values.into_iter().chain(specified).chain(limits));
        let rules = [account.lifetime_days, account.reuse_history, account.reuse_days];
        row.extend(rules.map(|rule| rule.map(|number| number.to_string())));
        row.push(account.require_current.map(flag));
        row.extend(flags(account.rights, Rights::all()).map(Some));
        row
    },
};

pub(super) static DB: Table<ObjectGrant> = Table {
    name: "db",
    key: &["User", "Host", "DB"],
    values: &[],
    flags: Rights::DATABASE.union(Rights::GRANT),
    decode: |row| ObjectGrant {
        to: row.name(),
        path: vec![row.text()],
        rights: row.flags(DB.flags),
        grantor: String::new(),
    },
    encode: |grant| row(&grant.to, grant.path.iter().cloned().chain(flags(grant.rights, DB.flags))),
};

pub(super) static TABLES_PRIV: Table<ObjectGrant> = Table {
    name: "tables_priv",
    key: &["User", "Host", "DB", "Table_name"],
    values: &["Table_priv", "Grantor"],
    flags: Rights::empty(),
    decode: |row| row.grant(2),
    encode: |grant| {
        row(&grant.to, grant.path.iter().cloned().chain([words(grant.rights), grant.grantor.clone()]))
    },
};

pub(super) static COLUMNS_PRIV: Table<ObjectGrant> = Table {
    name: "columns_priv",
    key: &["User", "Host", "DB", "Table_name", "Column_name"],
    values: &["Column_priv"],
    flags: Rights::empty(),
    decode: |row| row.grant(3),
    encode: |grant| row(&grant.to, grant.path.iter().cloned().chain([words(grant.rights)])),
};

pub(super) static PROCS_PRIV: Table<ObjectGrant> = Table {
    name: "procs_priv",
    key: &["User", "Host", "DB", "Routine_name", "Routine_type"],
    values: &["Proc_priv"],
    ..COLUMNS_PRIV
};

pub(super) static GLOBAL_GRANTS: Table<DynamicGrant> = Table {
    name: "global_grants",
    key: &["User", "Host", "PRIV"],
    values: &["WITH_GRANT_OPTION"],
    flags: Rights::empty(),
    decode: |row| DynamicGrant { to: row.name(), privilege: row.text(), grantable: row.flag() },
    encode: |grant| row(&grant.to, [grant.privilege.clone(), flag(grant.grantable)]),
};

pub(super) static ROLE_EDGES: Table<RoleGrant> = Table {
    name: "role_edges",
    key: &["TO_USER", "TO_HOST", "FROM_USER", "FROM_HOST"],
    values: &["WITH_ADMIN_OPTION"],
    flags: Rights::empty(),
    decode: |row| RoleGrant { to: row.name(), role: row.name(), admin: row.flag() },
    encode: |grant| row(&grant.to, [grant.role.0.clone(), grant.role.1.clone(), flag(grant.admin)]),
};

pub(super) static DEFAULT_ROLES: Table<RoleGrant> = Table {
    name: "default_roles",
    key: &["User", "Host", "DEFAULT_ROLE_USER", "DEFAULT_ROLE_HOST"],
    values: &[],
    encode: |grant| row(&grant.to, [grant.role.0.clone(), grant.role.1.clone()]),
    ..ROLE_EDGES
};

pub(super) static PASSWORD_HISTORY: Table<PastPassword> = Table {
    name: "password_history",
    key: &["User", "Host", "Password_timestamp"],
    values: &["Password"],
    flags: Rights::empty(),
    decode: |row| PastPassword { account: row.name(), set_micros: row.time(), hash: row.text().into_bytes() },
    encode: |past| {
        row(&past.account, [time(past.set_micros), String::from_utf8_lossy(&past.hash).into_owned()])
    },
};

/// The unread values of a row. Values after the last are empty.
pub(super) struct Fields(pub(super) std::vec::IntoIter<String>);

impl Fields {
    fn text(&mut self) -> String {
        self.0.next().unwrap_or_default()
    }

    fn parse<T: std::str::FromStr>(&mut self) -> Option<T> {
        self.text().parse().ok()
    }

    fn name(&mut self) -> AccountName {
        (self.text(), self.text())
    }

    fn flag(&mut self) -> bool {
        self.text() == "Y"
    }

    fn flags(&mut self, columns: Rights) -> Rights {
        columns.columns().filter_map(|(right, _)| self.flag().then_some(right)).collect()
    }

    fn time(&mut self) -> i64 {
        format!("{}Z", self.text()).parse().map_or(0, Timestamp::as_microsecond)
    }

    fn grant(&mut self, path_len: usize) -> ObjectGrant {
        // Older versions stored the words of the GRANT statement, in upper case.
        let right = |word: &str| {
            if word == "Grant" { Some(Rights::GRANT) } else { Rights::named(&word.to_uppercase()) }
        };
        ObjectGrant {
            to: self.name(),
            path: (0..path_len).map(|_| self.text()).collect(),
            rights: self.text().split(',').filter_map(right).collect(),
            grantor: self.text(),
        }
    }
}

fn row((user, host): &AccountName, rest: impl IntoIterator<Item = String>) -> Row {
    [user.clone(), host.clone()].into_iter().chain(rest).map(Some).collect()
}

fn flag(is_set: bool) -> String {
    if is_set { "Y" } else { "N" }.to_owned()
}

fn flags(rights: Rights, columns: Rights) -> impl Iterator<Item = String> {
    columns.columns().map(move |(right, _)| flag(rights.contains(right)))
}

fn time(micros: i64) -> String {
    // The range of TIMESTAMP starts one second after the epoch.
    let time = Timestamp::from_microsecond(micros.max(1_000_000)).unwrap_or(Timestamp::MAX);
    time.strftime("%Y-%m-%d %H:%M:%S%.6f").to_string()
}

/// Returns privileges as the grant tables list them: `Select,Create View,Grant`.
fn words(rights: Rights) -> String {
    let word = |word: &str| format!("{}{}", &word[..1], word[1..].to_lowercase());
    let names = rights.names().into_iter().chain(rights.contains(Rights::GRANT).then_some("GRANT"));
    names.map(|name| name.split(' ').map(word).collect::<Vec<_>>().join(" ")).collect::<Vec<_>>().join(",")
}
