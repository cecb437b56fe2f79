//! What a server says about its accounts when it starts: the first password of `root`, and accounts without one.

use std::net::IpAddr;

use tidewater_daemon::announce;
use tidewater_session::{Database, NewDatabase};

/// Length of a password that the server makes: 20 characters out of 64 are almost 120 random bits.
const PASSWORD_CHARS: usize = 20;
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+-";

/// A start that may be the first one.
pub struct FirstStart(NewDatabase);

impl FirstStart {
    /// With MySQL's defaults, `root` gets a random password if the database has to be made.
    ///
    /// # Errors
    /// The system's random source cannot be read.
    pub fn new(mysql_defaults: bool) -> anyhow::Result<Self> {
        let root_password = if mysql_defaults { Some(random_password()?) } else { None };
        Ok(Self(NewDatabase { mysql_defaults, root_password }))
    }

    /// What to open the database with.
    pub fn database(&self) -> &NewDatabase {
        &self.0
    }

    /// Prints what the operator has to know, once the server listens at `address`.
    pub fn report(&self, database: &Database, address: IpAddr) {
        match &self.0.root_password {
            _ if root_uses_socket(database) => {
                announce("  root has no password, and logs in only through the Unix socket.")
            }
            Some(password) if database.was_made() => {
                announce(format!(
                    "  password: {password} is the password of root. It is shown only now; change it with"
                ));
                announce("            ALTER USER 'root'@'%' IDENTIFIED BY '...';");
            }
            Some(_) => {
                announce("  The data directory already exists: its defaults and accounts are unchanged.")
            }
            None => {}
        }
        if address.is_loopback() {
            return;
        }
        for statement in database.missing_passwords() {
            tracing::warn!(%statement, "an account without a password accepts remote connections");
            announce(format!("  WARNING:  others can log in without a password. Run: {statement};"));
        }
    }
}

pub(crate) fn root_uses_socket(database: &Database) -> bool {
    database.accounts().find("root", "%").is_some_and(|root| root.plugin == "auth_socket")
}

/// The password has every class of characters that `validate_password` can require, and cannot be taken for an option.
pub(crate) fn random_password() -> anyhow::Result<String> {
    let classes: [fn(&char) -> bool; 4] = [
        char::is_ascii_uppercase,
        char::is_ascii_lowercase,
        char::is_ascii_digit,
        char::is_ascii_punctuation,
    ];
    loop {
        let seed = tidewater_daemon::secret_seed()?;
        let characters =
            seed.iter().take(PASSWORD_CHARS).map(|byte| char::from(ALPHABET[usize::from(byte % 64)]));
        let password: String = characters.collect();
        if !password.starts_with('-') && classes.iter().all(|class| password.chars().any(|each| class(&each)))
        {
            return Ok(password);
        }
    }
}
