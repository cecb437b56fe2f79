//! The definitions of the grant tables.

use super::Table;
use super::tables::{COLUMNS_PRIV, DB, PROCS_PRIV, USER};
use crate::Rights;
use crate::accounts::ObjectGrant;

/// The names and types of the columns that an older `mysql.user` table may lack.
pub const ADDED_USER_COLUMNS: &[(&str, &str)] = &[
    ("password_lifetime", "SMALLINT UNSIGNED"),
    ("Password_reuse_history", "SMALLINT UNSIGNED"),
    ("Password_reuse_time", "SMALLINT UNSIGNED"),
    ("User_attributes", "JSON"),
    ("ssl_cipher", "TEXT"),
    ("x509_issuer", "TEXT"),
    ("x509_subject", "TEXT"),
    ("max_questions", "INT UNSIGNED NOT NULL DEFAULT 0"),
    ("max_updates", "INT UNSIGNED NOT NULL DEFAULT 0"),
    ("max_connections", "INT UNSIGNED NOT NULL DEFAULT 0"),
    ("max_user_connections", "INT UNSIGNED NOT NULL DEFAULT 0"),
    ("Password_require_current", "ENUM('N','Y')"),
];

/// Returns a `CREATE TABLE IF NOT EXISTS` statement for each grant table.
pub fn table_definitions() -> Vec<String> {
    let later: String = ADDED_USER_COLUMNS.iter().map(|(name, kind)| format!(", {name} {kind}")).collect();
    let (all_rights, database_rights) = (flag_columns(USER.flags), flag_columns(DB.flags));
    vec![
        format!(
            "CREATE TABLE IF NOT EXISTS mysql.user (Host CHAR(255) NOT NULL, User CHAR(32) NOT NULL{all_rights}, \
             plugin CHAR(64) NOT NULL DEFAULT 'mysql_native_password', authentication_string TEXT, \
             account_locked ENUM('N','Y') NOT NULL DEFAULT 'N', password_expired ENUM('N','Y') NOT NULL DEFAULT 'N', \
             ssl_type ENUM('','ANY','X509','SPECIFIED') NOT NULL DEFAULT '', \
             password_last_changed TIMESTAMP NULL DEFAULT CURRENT_TIMESTAMP{later}, PRIMARY KEY (Host, User))"
        ),
        format!(
            "CREATE TABLE IF NOT EXISTS mysql.db (Host CHAR(255) NOT NULL, DB CHAR(64) NOT NULL, User CHAR(32) NOT NULL\
             {database_rights}, PRIMARY KEY (Host, DB, User))"
        ),
        "CREATE TABLE IF NOT EXISTS mysql.tables_priv (Host CHAR(255) NOT NULL, DB CHAR(64) NOT NULL, \
         User CHAR(32) NOT NULL, Table_name CHAR(64) NOT NULL, Grantor CHAR(93), \
         `Timestamp` TIMESTAMP NULL DEFAULT CURRENT_TIMESTAMP, Table_priv VARCHAR(512) NOT NULL DEFAULT '', \
         Column_priv VARCHAR(512) NOT NULL DEFAULT '', PRIMARY KEY (Host, DB, User, Table_name))"
            .to_owned(),
        object_table(&COLUMNS_PRIV),
        object_table(&PROCS_PRIV),
        "CREATE TABLE IF NOT EXISTS mysql.global_grants (USER CHAR(32) NOT NULL DEFAULT '', \
         HOST CHAR(255) NOT NULL DEFAULT '', PRIV CHAR(32) NOT NULL DEFAULT '', \
         WITH_GRANT_OPTION ENUM('N','Y') NOT NULL DEFAULT 'N', PRIMARY KEY (USER, HOST, PRIV))"
            .to_owned(),
        "CREATE TABLE IF NOT EXISTS mysql.password_history (Host CHAR(255) NOT NULL DEFAULT '', \
         User CHAR(32) NOT NULL DEFAULT '', Password_timestamp TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6), \
         Password TEXT, PRIMARY KEY (Host, User, Password_timestamp))"
            .to_owned(),
        "CREATE TABLE IF NOT EXISTS mysql.role_edges (FROM_HOST CHAR(255) NOT NULL DEFAULT '', \
         FROM_USER CHAR(32) NOT NULL DEFAULT '', TO_HOST CHAR(255) NOT NULL DEFAULT '', \
         TO_USER CHAR(32) NOT NULL DEFAULT '', WITH_ADMIN_OPTION ENUM('N','Y') NOT NULL DEFAULT 'N', \
         PRIMARY KEY (FROM_HOST, FROM_USER, TO_HOST, TO_USER))"
            .to_owned(),
        "CREATE TABLE IF NOT EXISTS mysql.default_roles (HOST CHAR(255) NOT NULL DEFAULT '', \
         USER CHAR(32) NOT NULL DEFAULT '', DEFAULT_ROLE_HOST CHAR(255) NOT NULL DEFAULT '%', \
         DEFAULT_ROLE_USER CHAR(32) NOT NULL DEFAULT '', \
         PRIMARY KEY (HOST, USER, DEFAULT_ROLE_HOST, DEFAULT_ROLE_USER))"
            .to_owned(),
    ]
}

fn flag_columns(rights: Rights) -> String {
    rights.columns().map(|(_, column)| format!(", {column} ENUM('N','Y') NOT NULL DEFAULT 'N'")).collect()
}

fn object_table(table: &Table<ObjectGrant>) -> String {
    let (name, rights, path) = (table.name, table.values[0], &table.key[2..]);
    let columns: String = path.iter().map(|column| format!(", {column} CHAR(64) NOT NULL")).collect();
    format!(
        "CREATE TABLE IF NOT EXISTS mysql.{name} (Host CHAR(255) NOT NULL, User CHAR(32) NOT NULL{columns}, \
         `Timestamp` TIMESTAMP NULL DEFAULT CURRENT_TIMESTAMP, {rights} VARCHAR(512) NOT NULL DEFAULT '', \
         PRIMARY KEY (Host, User, {}))",
        path.join(", ")
    )
}
