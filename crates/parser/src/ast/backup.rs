//! BACKUP, RESTORE and the statements of log backup.

use super::{Ident, ObjectName};

/// A statement on backups.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum BackupCommand {
    /// `BACKUP objects TO archive`.
    Backup(BackupObjects, ArchiveClause),
    /// `RESTORE objects [AS name] FROM archive`. `RESTORE POINT` means all databases.
    Restore(BackupObjects, Option<Ident>, ArchiveClause),
    /// `BACKUP LOGS TO archive`.
    StartLog(ArchiveClause),
    /// `FLUSH BACKUP LOGS`.
    FlushLog,
    /// `STOP BACKUP LOGS`.
    StopLog,
    /// `PURGE BACKUP LOGS FROM archive`.
    Purge(ArchiveClause),
    /// `SHOW BACKUP LOGS STATUS`.
    ShowLog,
    /// `SHOW BACKUP [LOGS] METADATA FROM archive`.
    ShowArchive(ArchiveClause),
    /// `SHOW BACKUPS [LIKE pattern]`.
    ShowBackups(Option<String>),
    /// `SHOW RESTORES [LIKE pattern]`.
    ShowRestores(Option<String>),
}

/// `DATABASE name, ...` or `TABLE name, ...`. Both lists are empty for `DATABASE *`.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct BackupObjects {
    /// The databases.
    pub databases: Vec<Ident>,
    /// The tables.
    pub tables: Vec<ObjectName>,
}

/// `'url' [name [=] value] ...`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveClause {
    /// The location. It can contain credentials.
    pub url: String,
    /// Names in upper case, and values. `n unit AGO` becomes a negative number of seconds.
    pub options: Vec<(String, String)>,
}
