//! Accounts, roles and privileges.

use super::tokens::{Cursor, Token, items, join, render};
use super::{Existing, Refusal, Result, Translator, expected, unsupported};

/// MariaDB's default. Naming it keeps the hashes equal to the source's.
const NATIVE: &str = "IDENTIFIED WITH mysql_native_password";
/// The words that can follow a list of accounts.
const OPTIONS: &[&str] = &["REQUIRE", "ACCOUNT LOCK", "ACCOUNT UNLOCK", "PASSWORD EXPIRE", "WITH"];

/// MariaDB's privileges, their replacements, and a note if the rights differ.
const PRIVILEGES: [(&str, &str, &str); 15] = [
    ("BINLOG MONITOR", "REPLICATION CLIENT", ""),
    ("REPLICATION REPLICA", "REPLICATION SLAVE", ""),
    ("BINLOG ADMIN", "BINLOG_ADMIN", ""),
    ("BINLOG REPLAY", "REPLICATION_APPLIER", ""),
    ("REPLICATION SLAVE ADMIN", "REPLICATION_SLAVE_ADMIN", ""),
    ("REPLICATION REPLICA ADMIN", "REPLICATION_SLAVE_ADMIN", ""),
    ("SET USER", "SET_ANY_DEFINER, ALLOW_NONEXISTENT_DEFINER", ""),
    ("SLAVE MONITOR", "REPLICATION CLIENT", MONITOR_NOTE),
    ("REPLICA MONITOR", "REPLICATION CLIENT", MONITOR_NOTE),
    (
        "CONNECTION ADMIN",
        "CONNECTION_ADMIN",
        "becomes CONNECTION_ADMIN, which also permits writes under read_only",
    ),
    ("READ_ONLY ADMIN", "", LOST_NOTE),
    ("REPLICATION MASTER ADMIN", "", LOST_NOTE),
    ("SHOW CREATE ROUTINE", "", LOST_NOTE),
    // The objects to which these apply do not exist here.
    ("DELETE HISTORY", "", ""),
    ("FEDERATED ADMIN", "", ""),
];
const MONITOR_NOTE: &str = "becomes REPLICATION CLIENT, which also shows the status of the binary log";
const LOST_NOTE: &str = "has no equivalent and is left out";

struct Account {
    name: String,
    /// `IDENTIFIED ...`, or nothing.
    login: String,
}

impl Translator<'_> {
    pub(super) fn create_user(&mut self, mut cursor: Cursor<'_>, existing: Existing) -> Result<()> {
        let condition = if cursor.eat("IF NOT EXISTS") { "IF NOT EXISTS" } else { "" };
        let accounts = self.accounts(&mut cursor)?;
        let options = options(cursor)?;
        if existing == Existing::Replace {
            self.run(format!("DROP USER IF EXISTS {}", list(&accounts, |account| account.name.clone())));
        }
        self.run(join(&["CREATE USER", condition, &list(&accounts, Account::created), &options]));
        Ok(())
    }

    pub(super) fn alter_user(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let condition = if cursor.eat("IF EXISTS") { "IF EXISTS" } else { "" };
        let accounts = self.accounts(&mut cursor)?;
        self.run(join(&["ALTER USER", condition, &list(&accounts, Account::altered), &options(cursor)?]));
        Ok(())
    }

    pub(super) fn create_role(&mut self, mut cursor: Cursor<'_>, existing: Existing) -> Result<()> {
        let condition = if cursor.eat("IF NOT EXISTS") { "IF NOT EXISTS" } else { "" };
        let roles = render(cursor.until(&["WITH ADMIN"]));
        if existing == Existing::Replace {
            self.run(format!("DROP ROLE IF EXISTS {roles}"));
        }
        self.run(join(&["CREATE ROLE", condition, &roles]));
        let grant = |admin: &str| format!("GRANT {roles} TO {admin} WITH ADMIN OPTION");
        let is_named = cursor.eat("WITH ADMIN") && !cursor.is("CURRENT_USER");
        if !condition.is_empty() {
            // The log does not say whether the role existed. If it did, the source granted it to no account.
            self.note(format!(
                "after CREATE ROLE IF NOT EXISTS, {roles} is not granted to its administrator"
            ));
        } else if cursor.is("CURRENT_ROLE") {
            return unsupported("WITH ADMIN CURRENT_ROLE");
        } else if is_named {
            self.run(grant(&render(cursor.rest)));
        } else {
            self.output.grant_to_invoker = Some(grant("CURRENT_USER()"));
        }
        Ok(())
    }

    pub(super) fn set_password(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let name = if cursor.eat("FOR") { account_name(&mut cursor) } else { "CURRENT_USER()".to_owned() };
        if !cursor.eat_symbol("=") {
            return Err(expected("="));
        }
        self.run(format!("ALTER USER {name} {NATIVE} {}", credential(cursor)));
        Ok(())
    }

    pub(super) fn set_default_role(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let role = match cursor.until(&["FOR"]) {
            [role]
                if role.value().is_some_and(|name| name.is_empty() || name.eq_ignore_ascii_case("NONE")) =>
            {
                "NONE".to_owned()
            }
            role => render(role),
        };
        let name = if cursor.eat("FOR") { render(cursor.rest) } else { "CURRENT_USER()".to_owned() };
        self.run(format!("SET DEFAULT ROLE {role} TO {name}"));
        Ok(())
    }

    /// In MariaDB, `GRANT` also creates and alters accounts.
    pub(super) fn grant(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        let granted = self.privileges(cursor.until(&["TO"]), "USAGE").unwrap_or_default();
        if !cursor.eat("TO") {
            return Err(expected("TO"));
        }
        let accounts = self.accounts(&mut cursor)?;
        let delegation = ["GRANT OPTION", "ADMIN OPTION"].into_iter().find(|option| cursor.has(&[option]));
        let options = options(cursor)?;
        for account in &accounts {
            // MariaDB can also create an account without a password, but the log does not say whether it has.
            if !account.login.is_empty() {
                self.run(format!("CREATE USER IF NOT EXISTS {}", account.created()));
            }
            if !account.login.is_empty() || !options.is_empty() {
                self.run(join(&["ALTER USER", &account.altered(), &options]));
            }
        }
        let delegation = delegation.map_or(String::new(), |option| format!("WITH {option}"));
        self.run(join(&[
            "GRANT",
            &granted,
            "TO",
            &list(&accounts, |account| account.name.clone()),
            &delegation,
        ]));
        Ok(())
    }

    pub(super) fn revoke(&mut self, mut cursor: Cursor<'_>) -> Result<()> {
        if cursor.is("ADMIN OPTION FOR") {
            return unsupported("REVOKE ADMIN OPTION");
        }
        if let Some(revoked) = self.privileges(cursor.until(&["FROM"]), "") {
            self.run(format!("REVOKE {revoked} {}", render(cursor.rest)));
        }
        Ok(())
    }

    /// Translates `privileges ON object`. If no privilege remains, `instead` is used unless it is empty.
    fn privileges(&mut self, tokens: &[Token], instead: &str) -> Option<String> {
        let mut cursor = Cursor::new(tokens);
        let (listed, mut names) = (cursor.until(&["ON"]), Vec::new());
        if cursor.rest.is_empty() {
            return Some(render(tokens));
        }
        for item in items(listed) {
            let is_item = |name: &str| Cursor::new(item).is(name) && name.split(' ').count() == item.len();
            let name = match PRIVILEGES.iter().find(|(name, ..)| is_item(name)) {
                Some((name, local, note)) => {
                    if !note.is_empty() {
                        self.note(format!("the privilege {name} {note}"));
                    }
                    (*local).to_owned()
                }
                None => render(item),
            };
            if !name.is_empty() && !names.contains(&name) {
                names.push(name);
            }
        }
        let names = if names.is_empty() { instead.to_owned() } else { names.join(", ") };
        (!names.is_empty()).then(|| format!("{names} {}", render(cursor.rest)))
    }

    fn accounts(&mut self, cursor: &mut Cursor<'_>) -> Result<Vec<Account>> {
        let mut accounts = Vec::new();
        loop {
            let name = account_name(cursor);
            let login = if cursor.eat("IDENTIFIED") { self.login(cursor)? } else { String::new() };
            accounts.push(Account { name, login });
            if !cursor.eat_symbol(",") {
                return Ok(accounts);
            }
        }
    }

    /// Reads the clause after `IDENTIFIED`. The server rejects the plugins that it lacks.
    fn login(&mut self, cursor: &mut Cursor<'_>) -> Result<String> {
        if cursor.eat("BY") {
            let kind = if cursor.eat("PASSWORD") { "AS" } else { "BY" };
            return Ok(format!(
                "{NATIVE} {kind} {}",
                cursor.advance().ok_or_else(|| expected("a password"))?.text
            ));
        }
        let mut methods = Vec::new();
        while cursor.eat_any(&["VIA", "WITH", "OR"]) {
            let plugin = cursor.name()?.to_ascii_lowercase();
            if !plugin.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
                return Err(expected("the name of a plugin"));
            }
            let mut secret = String::new();
            if cursor.eat_any(&["USING", "AS"]) {
                secret = credential(*cursor);
                cursor.eat("PASSWORD");
                cursor.advance();
            }
            methods.push((plugin, secret));
        }
        // MariaDB's installation writes the hash 'invalid' where it means no password login.
        let usable = |(_, secret): &(String, String)| secret != "AS 'invalid'";
        let native = methods.iter().position(|method| method.0 == "mysql_native_password" && usable(method));
        let chosen = native.or_else(|| methods.iter().position(usable)).unwrap_or(0);
        let (plugin, secret) = methods.get(chosen).ok_or_else(|| expected("an authentication method"))?;
        if methods.iter().filter(|method| usable(method)).count() > 1 {
            self.note(format!("of several authentication methods, only {plugin} is kept"));
        }
        let plugin = if plugin == "unix_socket" { "auth_socket" } else { plugin };
        Ok(join(&["IDENTIFIED WITH", plugin, secret]))
    }
}

impl Account {
    fn created(&self) -> String {
        join(&[&self.name, if self.login.is_empty() { NATIVE } else { &self.login }])
    }

    fn altered(&self) -> String {
        join(&[&self.name, &self.login])
    }
}

fn list(accounts: &[Account], text: impl Fn(&Account) -> String) -> String {
    accounts.iter().map(text).collect::<Vec<_>>().join(", ")
}

fn account_name(cursor: &mut Cursor<'_>) -> String {
    let start = *cursor;
    cursor.advance();
    let is_end = |cursor: &Cursor<'_>| {
        cursor.is("IDENTIFIED")
            || cursor.is_any(OPTIONS)
            || cursor.rest.first().is_none_or(|token| token.is_symbol(",") || token.is_symbol("="))
    };
    while !is_end(cursor) {
        cursor.advance();
    }
    render(cursor.since(start))
}

/// Translates `PASSWORD('text')` or `'hash'`.
fn credential(mut cursor: Cursor<'_>) -> String {
    if cursor.eat("PASSWORD") {
        return format!("BY {}", render(cursor.group().unwrap_or_default()));
    }
    format!("AS {}", cursor.advance().map_or("''", |hash| &hash.text))
}

/// Returns the options of an account, without the `GRANT OPTION` that may stand among its limits.
fn options(mut cursor: Cursor<'_>) -> Result<String> {
    let requirements = render(cursor.until(&["WITH"]));
    let mut limits = Vec::new();
    cursor.eat("WITH");
    while !cursor.rest.is_empty() && !cursor.is_any(OPTIONS) {
        if cursor.eat_any(&["GRANT OPTION", "ADMIN OPTION"]) {
            continue;
        }
        let (name, start) = (cursor.name()?.to_ascii_uppercase(), cursor);
        cursor.advance();
        while cursor.rest.first().is_some_and(|token| token.space.is_empty()) {
            cursor.advance();
        }
        let value = render(cursor.since(start));
        if name != "MAX_STATEMENT_TIME" && !value.starts_with('-') {
            limits.push(format!("{name} {value}"));
        } else if value.parse::<f64>() != Ok(0.0) {
            return Err(Refusal(format!("the account limit {name} {value} has no equivalent")));
        }
    }
    let limits = if limits.is_empty() { String::new() } else { format!("WITH {}", limits.join(" ")) };
    Ok(join(&[&requirements, &limits, &render(cursor.rest)]))
}
