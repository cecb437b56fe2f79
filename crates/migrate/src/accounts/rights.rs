//! The lines of `SHOW GRANTS` as single rights, which can be compared and granted one by one.

use std::collections::BTreeSet;
use std::fmt;

use tidewater_accounts::{Privileges, Rights, like};

use super::quoted;
use crate::server::{identifier, qualified};
use crate::tokens::{self, Kind, Token};

const GRANT_OPTION: &str = "GRANT OPTION";
pub(super) const DEFAULT_ROLE: &str = "DEFAULT ROLE";
const ROLE: &str = "ROLE";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Right {
    pub(crate) object: Object,
    /// A privilege, `ROLE` or `DEFAULT ROLE`.
    pub(crate) name: String,
    pub(crate) column: Option<String>,
    /// For a role or a dynamic privilege: this is the additional right to pass it on.
    pub(crate) is_grantable: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Object {
    Server,
    /// A pattern of `LIKE`.
    Database(String),
    /// The kind is `TABLE`, `FUNCTION` or `PROCEDURE`.
    Named {
        kind: String,
        database: String,
        name: String,
    },
    /// Quoted.
    Account(String),
}

/// Returns the account that a line is about, and what it grants. Returns `None` for any other statement.
pub(crate) fn parse(line: &str) -> Option<(String, Vec<Right>)> {
    let tokens = tokens::split(line.as_bytes());
    let (is_default, rest) = match tokens.as_slice() {
        [grant, rest @ ..] if grant.is("GRANT") => (false, rest),
        [set, _, _, rest @ ..] if set.is("SET") => (true, rest),
        _ => return None,
    };
    let to = rest.iter().position(|token| token.is("TO") || token.is("FOR"))?;
    let (granted, grantee) = (&rest[..to], account(&rest[to + 1..])?);
    let has_option = rest[to..].windows(2).any(|words| words[1].is("OPTION"));
    let Some(on) = granted.iter().position(|token| token.is("ON")) else {
        let roles = granted.split(|token| token.is(",")).map(account).collect::<Option<Vec<_>>>()?;
        let right =
            |role: String| Right::new(Object::Account(role), if is_default { DEFAULT_ROLE } else { ROLE });
        return Some((
            grantee,
            roles.into_iter().flat_map(|role| right(role).with_option(has_option)).collect(),
        ));
    };
    let object = match &granted[on + 1..] {
        proxied if granted[0].is("PROXY") => Object::Account(account(proxied)?),
        [all, _, _] if all.is("*") => Object::Server,
        [database, _, all] if all.is("*") => Object::Database(database.text()),
        [kind @ .., database, _, name] => Object::Named {
            kind: kind.first().map_or("TABLE".to_owned(), |kind| kind.text().to_uppercase()),
            database: database.text(),
            name: name.text(),
        },
        _ => return None,
    };
    let (mut rights, mut is_static, mut depth) = (Vec::new(), false, 0);
    let privileges = granted[..on].split(|token| {
        depth += i32::from(token.is("(")) - i32::from(token.is(")"));
        depth == 0 && token.is(",")
    });
    for privilege in privileges {
        let (words, columns) =
            privilege.split_at(privilege.iter().position(|t| t.is("(")).unwrap_or(privilege.len()));
        let name = words.iter().map(Token::text).collect::<Vec<_>>().join(" ").to_uppercase();
        let right =
            Right::new(object.clone(), if name == "BINLOG MONITOR" { "REPLICATION CLIENT" } else { &name });
        is_static |= !right.is_dynamic();
        match name.as_str() {
            "USAGE" => {}
            "ALL" | "ALL PRIVILEGES" => {
                rights.extend(all(&object).into_iter().map(|name| Right::new(object.clone(), name)))
            }
            _ if columns.is_empty() => {
                let is_grantable = has_option && right.is_dynamic();
                rights.extend(right.with_option(is_grantable));
            }
            _ => {
                let names = columns.iter().filter(|token| token.kind != Kind::Symbol);
                rights.extend(names.map(|column| Right { column: Some(column.text()), ..right.clone() }));
            }
        }
    }
    if has_option && is_static && !matches!(object, Object::Account(_)) {
        rights.push(Right::new(object, GRANT_OPTION));
    }
    Some((grantee, rights))
}

fn all(object: &Object) -> Vec<&'static str> {
    match object {
        Object::Server => Rights::all().names(),
        Object::Database(_) => Rights::DATABASE.names(),
        Object::Named { kind, .. } if kind == "TABLE" => Rights::TABLE.names(),
        Object::Named { .. } | Object::Account(_) => vec!["EXECUTE", "ALTER ROUTINE"],
    }
}

/// Returns the quoted account that the tokens begin with. A role of MariaDB has no host.
pub(super) fn account(tokens: &[Token]) -> Option<String> {
    match tokens {
        [user, at, host, ..] if at.is("@") => Some(quoted(&user.text(), &host.text())),
        [role, ..] => Some(quoted(&role.text(), "%")),
        [] => None,
    }
}

impl Right {
    pub(super) fn new(object: Object, name: &str) -> Self {
        Self { object, name: name.to_owned(), column: None, is_grantable: false }
    }

    fn with_option(self, has_option: bool) -> Vec<Self> {
        has_option.then(|| Self { is_grantable: true, ..self.clone() }).into_iter().chain([self]).collect()
    }

    pub(super) fn is_dynamic(&self) -> bool {
        self.object == Object::Server && self.name.contains('_')
    }

    /// Whether Tidewater has this privilege.
    pub(super) fn is_supported(&self) -> bool {
        [ROLE, DEFAULT_ROLE].contains(&self.name.as_str())
            || Rights::named(&self.name).is_some()
            || Privileges::dynamic_names().contains(&self.name.as_str())
    }

    /// Whether the right applies to everything in a database.
    pub(crate) fn covers(&self, database: &str) -> bool {
        match &self.object {
            Object::Server => true,
            Object::Database(pattern) => like(database, pattern),
            Object::Named { .. } | Object::Account(_) => false,
        }
    }

    /// Tidewater ignores the case of these names.
    pub(super) fn folded(&self) -> Self {
        let object = match &self.object {
            Object::Database(pattern) => Object::Database(pattern.to_lowercase()),
            Object::Named { kind, database, name } => Object::Named {
                kind: kind.clone(),
                database: database.to_lowercase(),
                name: name.to_lowercase(),
            },
            other => other.clone(),
        };
        Self { object, column: self.column.as_deref().map(str::to_lowercase), ..self.clone() }
    }

    fn privilege(&self) -> String {
        self.column
            .as_ref()
            .map_or(self.name.clone(), |column| format!("{} ({})", self.name, identifier(column)))
    }
}

/// Returns the statements that give rights to an account, each with the rights that it gives.
pub(super) fn statements<'a>(account: &str, rights: &'a BTreeSet<Right>) -> Vec<(String, Vec<&'a Right>)> {
    let (defaults, mut others): (Vec<&Right>, Vec<&Right>) =
        rights.iter().partition(|right| right.name == DEFAULT_ROLE);
    let group = |right: &'a Right| (&right.object, right.is_grantable, right.is_dynamic());
    others.sort_by_key(|right| group(right));
    let mut statements = Vec::new();
    for rights in others.chunk_by(|left, right| group(left) == group(right)) {
        let privileges = rights.iter().map(|right| right.privilege()).collect::<Vec<_>>().join(", ");
        let sql = match (&rights[0].object, rights[0].is_grantable) {
            (Object::Account(role), true) => format!("GRANT {role} TO {account} WITH ADMIN OPTION"),
            (Object::Account(role), false) => format!("GRANT {role} TO {account}"),
            (object, true) => format!("GRANT {privileges} ON {object} TO {account} WITH GRANT OPTION"),
            (object, false) => format!("GRANT {privileges} ON {object} TO {account}"),
        };
        statements.push((sql, rights.to_vec()));
    }
    if !defaults.is_empty() {
        let roles = defaults.iter().map(|right| right.object.to_string()).collect::<Vec<_>>().join(", ");
        statements.push((format!("ALTER USER {account} DEFAULT ROLE {roles}"), defaults));
    }
    statements
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server => f.write_str("*.*"),
            Self::Database(pattern) => write!(f, "{}.*", identifier(pattern)),
            Self::Named { kind, database, name } if kind == "TABLE" => {
                f.write_str(&qualified(database, name))
            }
            Self::Named { kind, database, name } => write!(f, "{kind} {}", qualified(database, name)),
            Self::Account(name) => f.write_str(name),
        }
    }
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_role = [ROLE, DEFAULT_ROLE].contains(&self.name.as_str());
        let option = match (self.is_grantable, is_role) {
            (false, _) => "",
            (true, true) => " WITH ADMIN OPTION",
            (true, false) => " WITH GRANT OPTION",
        };
        write!(f, "{} {}{}{option}", self.privilege(), if is_role { "" } else { "ON " }, self.object)
    }
}

/// Returns the rights in lines of `SHOW GRANTS`, in a form that does not depend on the server that printed them.
pub fn rights_in(lines: &[&str]) -> BTreeSet<String> {
    let rights = lines.iter().filter_map(|line| parse(line)).flat_map(|(_, rights)| rights);
    rights.map(|right| right.folded().to_string()).collect()
}
