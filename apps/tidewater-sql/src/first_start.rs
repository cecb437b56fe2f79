//! What a server says about its accounts when it starts: the first password of `root`, and accounts without one.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context, ensure};
use tidewater_daemon::announce;
use tidewater_session::internal::{BeforeRootPassword, RootSocketUser};
use tidewater_session::{Database, Extensions, NewDatabase};

const PASSWORD_VARIABLE: &str = "TIDEWATER_ROOT_PASSWORD";

/// Length of a password that the server makes: 20 characters out of 64 are almost 120 random bits.
const PASSWORD_CHARS: usize = 20;
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+-";

/// A start that may be the first one.
pub struct FirstStart {
    database: NewDatabase,
    /// The operator chose the password, so it is not printed.
    is_given: bool,
}

impl FirstStart {
    /// With MySQL's defaults, `root` gets a random password if the database has to be made.
    ///
    /// # Errors
    /// The system's random source cannot be read.
    pub fn new(mysql_defaults: bool) -> anyhow::Result<Self> {
        let root_password = if mysql_defaults { Some(random_password()?) } else { None };
        Ok(Self { database: NewDatabase { mysql_defaults, root_password }, is_given: false })
    }

    /// What to open the database with.
    pub fn database(&self) -> &NewDatabase {
        &self.database
    }

    /// Prints what the operator has to know, once the server listens at `address`.
    pub fn report(&self, database: &Database, address: IpAddr) {
        match &self.database.root_password {
            _ if root_uses_socket(database) => {
                announce("  root has no password, and logs in only through the Unix socket.")
            }
            Some(_) if database.was_made() && self.is_given => {
                announce("  root has the password that you provided.")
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

/// Like [`FirstStart::new`], but `root` gets the password that the operator has given, if there is one.
///
/// A generated password is printed before the database gets it, because the rest of the start can fail.
pub fn first_start(
    mysql_defaults: bool,
    given: Option<String>,
    extensions: &mut Extensions,
) -> anyhow::Result<FirstStart> {
    check_root_login(given.as_deref(), extensions)?;
    if given.is_some() {
        return Ok(FirstStart {
            database: NewDatabase { mysql_defaults, root_password: given },
            is_given: true,
        });
    }
    let start = FirstStart::new(mysql_defaults)?;
    if let Some(password) = &start.database.root_password {
        // Scripts connect once they see the `password:` line of `report`, so this line must not resemble it.
        let line = format!("Generated the password {password} for root. Keep it even if this start fails.");
        extensions.provide(Arc::new(BeforeRootPassword(Box::new(move || announce(&line)))));
    }
    Ok(start)
}

/// The first password of `root`: the one from a file, or else the one in the environment.
pub fn given_root_password(from_file: Option<&str>) -> anyhow::Result<Option<String>> {
    let password = match (from_file, std::env::var_os(PASSWORD_VARIABLE)) {
        (Some(text), _) => text.trim_end_matches(['\r', '\n']).to_owned(),
        (None, Some(value)) => {
            value.into_string().ok().with_context(|| format!("{PASSWORD_VARIABLE} is not valid UTF-8"))?
        }
        (None, None) => return Ok(None),
    };
    ensure!(!password.is_empty(), "the password of root must not be empty");
    Ok(Some(password))
}

pub(crate) fn check_root_login(password: Option<&str>, extensions: &Extensions) -> anyhow::Result<()> {
    ensure!(
        password.is_none() || extensions.get::<RootSocketUser>().is_none(),
        "--root-socket-user cannot be combined with a password for root"
    );
    Ok(())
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
