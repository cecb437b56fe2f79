//! The first start of a cluster that listens on the network: no privileged account may be open when its port opens.
//!
//! The password of `root` is written to a file before the database gets it, and the file is deleted after the password
//! has been printed. A crash can therefore repeat the output, but cannot lose the password.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use tidewater_daemon::announce;
use tidewater_disk::internal::encryption;
use tidewater_session::{Database, Extensions, NewDatabase};

use crate::first_start::{check_root_login, random_password, root_uses_socket};

const FILE: &str = "first-start.json";
const FORMAT: u32 = 1;

/// A first start that has not yet told the operator how to log in.
#[derive(Clone)]
pub struct Founding {
    path: PathBuf,
    /// The password that the operator gave to this process.
    given: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    password: String,
    /// The operator chose the password, so it is not printed.
    is_given: bool,
    /// `root` has the password, or gets it before the port opens.
    is_applied: bool,
    mysql_defaults: bool,
}

impl Founding {
    /// Begins a first start in `directory`. `is_new` is false if it already holds a database.
    pub fn begin(
        directory: &Path,
        given: Option<String>,
        is_new: bool,
        mysql_defaults: bool,
    ) -> anyhow::Result<()> {
        let record = Record {
            format: FORMAT,
            password: given.clone().map_or_else(random_password, Ok)?,
            is_given: given.is_some(),
            is_applied: is_new,
            mysql_defaults,
        };
        Self { path: directory.join(FILE), given }.write(&record)
    }

    /// Returns the first start that is unfinished in `directory`, if there is one.
    pub fn pending(directory: &Path, given: Option<String>) -> anyhow::Result<Option<Self>> {
        let path = directory.join(FILE);
        Ok(path.try_exists()?.then_some(Self { path, given }))
    }

    pub(crate) fn check(&self, extensions: &Extensions) -> anyhow::Result<()> {
        check_root_login(self.given.as_deref(), extensions)
    }

    pub(crate) fn database(&self) -> anyhow::Result<NewDatabase> {
        let Record { password, mysql_defaults, .. } = self.read()?;
        Ok(NewDatabase { mysql_defaults, root_password: Some(password) })
    }

    /// Gives `root` a password if it has none, and locks the other privileged accounts without one.
    pub(crate) async fn secure(&self, database: &Database) -> anyhow::Result<()> {
        let accounts = database.accounts();
        let mut open = accounts.open_to_network();
        // These have no password because their method does not need one.
        open.retain(|(_, account)| database.authenticator(&account.plugin).is_none());
        let mut record = self.read()?;
        let is_root_open = open.iter().any(|(_, account)| account.user == "root");
        if let Some(given) = self.given.clone().filter(|_| is_root_open) {
            (record.password, record.is_given) = (given, true);
        }
        let has_password = (record.is_applied || database.was_made()) && !root_uses_socket(database);
        record.is_applied = is_root_open || has_password;
        self.write(&record)?;
        let mut sql = database.services().system_sql()?;
        for (name, account) in open {
            let change = if account.user == "root" {
                format!("IDENTIFIED BY '{}'", record.password.replace('\\', "\\\\").replace('\'', "''"))
            } else {
                announce(format!(
                    "  WARNING:  locking {name}, which has privileges but no password. To use it again, run: \
                     ALTER USER {name} IDENTIFIED BY '...' ACCOUNT UNLOCK;"
                ));
                "ACCOUNT LOCK".to_owned()
            };
            let changed = sql.query(&format!("ALTER USER {name} {change}")).await;
            changed.with_context(|| format!("cannot secure the account {name}"))?;
        }
        Ok(())
    }

    /// Prints how to log in as `root`.
    pub fn report(&self) -> anyhow::Result<()> {
        announce(match self.read()? {
            Record { is_applied: false, .. } => "  The password of root is unchanged.".to_owned(),
            Record { is_given: true, .. } => "  root has the password that you provided.".to_owned(),
            Record { password, .. } => {
                format!("  password: {password} is the password of root. It is shown only now.")
            }
        });
        Ok(())
    }

    /// Deletes the stored password.
    pub fn finish(self) -> anyhow::Result<()> {
        match std::fs::remove_file(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(error).with_context(|| format!("cannot delete {}", self.path.display()))
            }
            _ => Ok(()),
        }
    }

    fn read(&self) -> anyhow::Result<Record> {
        let context = || format!("cannot read {}", self.path.display());
        let bytes = encryption::read(&self.path).with_context(context)?;
        let record: Record = serde_json::from_slice(&bytes).with_context(context)?;
        ensure!(record.format == FORMAT, "{} has the unknown format {}", self.path.display(), record.format);
        Ok(record)
    }

    fn write(&self, record: &Record) -> anyhow::Result<()> {
        encryption::write_atomically(&self.path, &serde_json::to_vec(record)?)
            .with_context(|| format!("cannot write {}", self.path.display()))
    }
}
