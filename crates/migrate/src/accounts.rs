//! Reads accounts with their password hashes, roles and privileges, and decides which of them are moved.

mod compare;
mod copy;
pub(crate) mod rights;

use std::collections::BTreeSet;

use tidewater_accounts::like;
use tidewater_binlog_client::internal::mariadb::Definitions;

use crate::check::{Report, variable};
use crate::error::Result;
use crate::inventory::{Inventory, is_system_database};
use crate::options::Plan;
use crate::server::{Server, identifier, literal, rejection};
use crate::state::Baseline;
use crate::tokens;
pub(crate) use compare::compare;
pub(crate) use copy::create;
use rights::{DEFAULT_ROLE, Object, Right};

/// A user and a host.
pub(crate) type Name = (String, String);

pub(crate) struct Account {
    pub(crate) key: Name,
    /// Quoted, as in `DEFINER`.
    pub(crate) name: String,
    /// Without the default roles. It contains the password hash, so it is never printed.
    pub(crate) create: String,
    pub(crate) second_password: String,
    password_changed: String,
    pub(crate) rights: BTreeSet<Right>,
    /// The lines of `SHOW GRANTS` that take rights away, or that are not understood.
    pub(crate) restrictions: Vec<String>,
}

impl Account {
    pub(crate) fn subject(&self) -> String {
        format!("{}@{}", self.key.0, self.key.1)
    }
}

/// Returns `None` if the accounts cannot be read.
pub(crate) async fn read(server: &mut Server, report: &mut Report) -> Result<Option<Vec<Account>>> {
    // Only MySQL has this variable. Its hashes contain control characters.
    _ = rejection(server.run("SET print_identified_with_as_hex = ON").await)?;
    let users = match rejection(server.rows("SELECT user, host FROM mysql.user ORDER BY 1, 2").await)? {
        Ok(users) => users,
        Err(rejected) => {
            report.warn(format!("accounts are neither copied nor compared: {}", rejected.message));
            return Ok(None);
        }
    };
    let has_literal_names = variable(server, "partial_revokes").await? == "ON";
    let mut accounts = Vec::new();
    for [user, host] in users {
        if user == "PUBLIC" && host.is_empty() {
            report.warn("privileges granted to PUBLIC are not copied; grant them to each account".to_owned());
        } else if !["mysql.sys", "mysql.session", "mysql.infoschema", "mariadb.sys"].contains(&user.as_str())
        {
            let mut account = read_one(server, user, host, report).await?;
            if has_literal_names {
                account.rights = account.rights.into_iter().map(without_wildcards).collect();
            }
            accounts.push(account);
        }
    }
    Ok(Some(accounts))
}

async fn read_one(server: &mut Server, user: String, host: String, report: &mut Report) -> Result<Account> {
    // MariaDB's roles have no host.
    let is_role = host.is_empty() && server.connection.is_mariadb();
    let key = (user, if is_role { "%".to_owned() } else { host });
    let name = quoted(&key.0, &key.1);
    let [create] = match is_role {
        true => [format!("CREATE ROLE {name}")],
        false => server.row(&format!("SHOW CREATE USER {name}")).await?,
    };
    let is_mariadb = server.connection.is_mariadb();
    // What has no translation is left for the target to reject.
    let mut translated =
        |sql: String| match is_mariadb.then(|| Definitions::default().translate("", sql.as_bytes(), "")) {
            Some(Ok(translation)) => {
                for note in translation.notes.iter().filter(|_| key.0 != "root") {
                    report.warn(format!("account {name}: {note}"));
                }
                translation.sql
            }
            _ => sql.replacen(" IDENTIFIED BY PASSWORD ", " IDENTIFIED WITH mysql_native_password AS ", 1),
        };
    let (create, mut rights) = split_default_roles(&translated(create));
    let (shown, mut restrictions) = (if is_role { identifier(&key.0) } else { name.clone() }, Vec::new());
    for [line] in server.rows(&format!("SHOW GRANTS FOR {shown}")).await? {
        match rights::parse(&translated(line.clone())) {
            // MariaDB also lists the rights of other roles.
            Some((grantee, granted)) => rights.extend(granted.into_iter().filter(|_| grantee == name)),
            // MariaDB repeats the password hash in this line.
            None => restrictions.push(line.split(" IDENTIFIED ").next().unwrap_or_default().to_owned()),
        }
    }
    let details = format!(
        "SELECT JSON_UNQUOTE(JSON_EXTRACT(user_attributes, '$.additional_password')), password_last_changed \
         FROM mysql.user WHERE {}",
        row_of(&key)
    );
    // Only MySQL 8 and Tidewater have these columns.
    let [second_password, password_changed] = rejection(server.row(&details).await)?.unwrap_or_default();
    Ok(Account { key, name, create, second_password, password_changed, rights, restrictions })
}

/// The roles may not exist yet when the account is created.
fn split_default_roles(create: &str) -> (String, BTreeSet<Right>) {
    let tokens = tokens::split(create.as_bytes());
    let Some(start) = tokens.windows(2).position(|words| words[0].is("DEFAULT") && words[1].is("ROLE"))
    else {
        return (create.to_owned(), BTreeSet::new());
    };
    let count = tokens[start + 2..].iter().take_while(|token| token.kind != tokens::Kind::Word).count();
    let roles = tokens[start + 2..][..count].split(|token| token.is(",")).filter_map(rights::account);
    let clause = tokens[start].span.start..tokens[start + 1 + count].span.end;
    (
        tokens::replace(create.as_bytes(), vec![(clause, String::new())]),
        roles.map(|role| Right::new(Object::Account(role), DEFAULT_ROLE)).collect(),
    )
}

/// With `partial_revokes`, MySQL takes `_` and `%` in the name of a database literally.
fn without_wildcards(mut right: Right) -> Right {
    if let Object::Database(name) = &mut right.object {
        *name = name.replace("\\_", "_").replace("\\%", "%").replace('_', "\\_").replace('%', "\\%");
    }
    right
}

fn row_of((user, host): &Name) -> String {
    format!("user = {} AND host = {}", literal(user), literal(host))
}

pub(crate) async fn names(server: &mut Server) -> Result<Vec<Name>> {
    Ok(server.rows::<2>("SELECT user, host FROM mysql.user").await?.into_iter().map(Into::into).collect())
}

/// Returns the quoted names of a server's accounts.
pub(crate) async fn existing(server: &mut Server) -> Result<Vec<String>> {
    Ok(names(server).await?.iter().map(|(user, host)| quoted(user, host)).collect())
}

pub(crate) fn quoted(user: &str, host: &str) -> String {
    format!("{}@{}", identifier(user), identifier(&host.to_lowercase()))
}

/// The users that are left out at every host, because they could take precedence over the target's administrator.
pub(crate) fn reserved_users(plan: &Plan) -> [&str; 3] {
    ["", "root", &plan.target.user]
}

/// Whether an account is neither copied nor replicated.
pub(crate) fn is_left_out(plan: &Plan, baseline: &Baseline, name: &Name) -> bool {
    reserved_users(plan).contains(&name.0.as_str())
        || is_among(&baseline.accounts, name)
        || is_among(&baseline.omitted_accounts, name)
}

fn is_among(names: &[Name], (user, host): &Name) -> bool {
    names.iter().any(|other| other.0 == *user && other.1.eq_ignore_ascii_case(host))
}

/// What a migration moves of the source's accounts. The channel leaves out the same accounts.
pub(crate) struct Selection<'a> {
    pub(crate) accounts: Vec<&'a Account>,
    inventory: &'a Inventory,
    has_case_sensitive_names: bool,
}

impl<'a> Selection<'a> {
    pub(crate) fn new(
        plan: &Plan,
        source: &Server,
        inventory: &'a Inventory,
        baseline: &Baseline,
        report: &mut Report,
    ) -> Self {
        let mut accounts = Vec::new();
        for account in inventory.accounts.iter().flatten() {
            let Account { key, name, .. } = account;
            if reserved_users(plan).contains(&key.0.as_str()) || is_among(&baseline.accounts, key) {
                report.warn(format!(
                    "account {name} is not copied, because it could replace one of the target"
                ));
            } else if is_among(&baseline.omitted_accounts, key) {
                report.warn(format!("account {name} is not on the target; create it there if it is needed"));
            } else {
                accounts.push(account);
            }
        }
        Self { accounts, inventory, has_case_sensitive_names: source.has_case_sensitive_names }
    }

    /// Returns the rights that the account is to have on the target, and reports the others.
    fn rights_of(&self, account: &Account, report: &mut Report) -> BTreeSet<Right> {
        let (mut kept, mut unsupported) = (BTreeSet::new(), BTreeSet::new());
        for right in &account.rights {
            let reason = match &right.object {
                _ if !right.is_supported() => {
                    unsupported.insert(right.name.as_str());
                    continue;
                }
                _ if self.reaches_twin(right) => {
                    "the target ignores the case of names, so it would reach more"
                }
                Object::Account(role) if !self.accounts.iter().any(|moved| moved.name == *role) => {
                    "the role is not copied"
                }
                Object::Named { database, .. }
                    if !is_system_database(database) && !self.has_object(right) =>
                {
                    "the object is not moved"
                }
                _ => {
                    kept.insert(right.clone());
                    continue;
                }
            };
            report.warn(format!("the grant on {} to {} is not copied: {reason}", right.object, account.name));
        }
        if !unsupported.is_empty() {
            let names = unsupported.into_iter().collect::<Vec<_>>().join(", ");
            report.warn(format!("account {} loses privileges that the target lacks: {names}", account.name));
        }
        kept
    }

    fn has_object(&self, right: &Right) -> bool {
        let Object::Named { kind, database, name } = &right.folded().object else { return false };
        let subject = format!("{database}.{name}");
        self.inventory.definitions.iter().any(|definition| {
            definition.kind.replace("VIEW", "TABLE") == *kind && definition.subject.to_lowercase() == subject
        })
    }

    /// Whether a right would reach a moved object whose name differs in case from the one that it is on.
    fn reaches_twin(&self, right: &Right) -> bool {
        // `like` ignores case, but not these marks.
        let marked = |text: &str| -> String {
            let private = |upper: char| char::from_u32(0xF0000 + u32::from(upper) % 0xFFFE).unwrap_or(upper);
            text.chars().map(|letter| if letter.is_uppercase() { private(letter) } else { letter }).collect()
        };
        self.has_case_sensitive_names
            && match &right.object {
                Object::Database(pattern) => {
                    let mut databases = self.inventory.databases.iter();
                    databases.any(|name| like(name, pattern) && !like(&marked(name), &marked(pattern)))
                }
                Object::Named { kind, database, name } if kind == "TABLE" => {
                    let subject = format!("{database}.{name}");
                    self.has_object(right)
                        && !self.inventory.definitions.iter().any(|moved| moved.subject == subject)
                }
                Object::Named { database, .. } => {
                    self.has_object(right) && !self.inventory.databases.contains(database)
                }
                Object::Server | Object::Account(_) => false,
            }
    }
}

/// Reports what prevents an account from working as it does on the source.
fn check(account: &Account, report: &mut Report) {
    let Account { key: (_, host), name, restrictions, .. } = account;
    let is_address = host.contains(':') || host.chars().all(|c| c.is_ascii_digit() || "./%_\\".contains(c));
    if !is_address && !like("localhost", host) {
        report.warn(format!(
            "account {name} cannot log in, because the target does not resolve host names; rename it to an address"
        ));
    }
    for line in restrictions {
        let text =
            format!("account {name} would gain rights, because the target has no equivalent of {line}");
        report.differ(&account.subject(), text);
    }
}
