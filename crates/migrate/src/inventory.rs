//! The tables and other definitions that the source has.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::Xxh3;

use crate::accounts::{self, Account};
use crate::check::Report;
use crate::error::{Result, refuse};
use crate::options::Scope;
use crate::server::{Server, identifier, literal, qualified, rejection};

const SYSTEM_DATABASES: [&str; 5] =
    ["mysql", "sys", "information_schema", "performance_schema", "metrics_schema"];

pub(crate) struct Inventory {
    pub(crate) databases: Vec<String>,
    pub(crate) tables: Vec<Table>,
    /// In the order of creation, except that views may depend on later views.
    pub(crate) definitions: Vec<Definition>,
    pub(crate) accounts: Vec<Account>,
}

#[derive(Default)]
pub(crate) struct Table {
    /// Quoted and qualified, as are the parents.
    pub(crate) name: String,
    pub(crate) parents: Vec<String>,
    pub(crate) is_transactional: bool,
    pub(crate) estimated_rows: u64,
    pub(crate) estimated_bytes: u64,
    /// Without virtual columns.
    pub(crate) columns: Vec<Column>,
    /// The first column of the primary key.
    pub(crate) key: Option<String>,
}

pub(crate) struct Column {
    /// Quoted.
    pub(crate) name: String,
    pub(crate) data_type: String,
    pub(crate) is_generated: bool,
}

pub(crate) struct Definition {
    /// The word in `CREATE`.
    pub(crate) kind: String,
    pub(crate) database: String,
    /// Quoted and qualified.
    pub(crate) name: String,
    pub(crate) sql: String,
    /// Assignments of the session variables under which it was created.
    pub(crate) settings: Vec<String>,
}

impl Inventory {
    pub(crate) async fn read(source: &mut Server, scope: &Scope, report: &mut Report) -> Result<Self> {
        let (databases, mut definitions) = (databases(source, scope).await?, Vec::new());
        for database in &databases {
            for (kind, name) in objects(source, scope, database).await? {
                match rejection(definition(source, database, &kind, &name).await)? {
                    _ if kind == "SEQUENCE" || kind == "SYSTEM VERSIONED" => {
                        report.error(format!("{name} has the type {kind}, which cannot be replicated"));
                    }
                    Ok(definition) if !definition.sql.is_empty() => definitions.push(definition),
                    Ok(_) => report.error(format!("{kind} {name}: the account may not read its definition")),
                    Err(rejected) => report.error(format!("{kind} {name}: {}", rejected.message)),
                }
            }
        }
        let order = ["DATABASE", "TABLE", "FUNCTION", "PROCEDURE", "VIEW", "TRIGGER", "EVENT"];
        definitions.sort_by_key(|definition| order.iter().position(|kind| *kind == definition.kind));
        let accounts = if scope.has_accounts { accounts::read(source, report).await? } else { Vec::new() };
        Ok(Self { tables: tables(source, scope).await?, databases, definitions, accounts })
    }

    pub(crate) fn triggers(&self) -> impl Iterator<Item = &Definition> {
        self.definitions.iter().filter(|definition| definition.kind == "TRIGGER")
    }

    /// Changes with any definition or account, but not with the counter of a table.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hash = Xxh3::new();
        let definitions = self.definitions.iter().flat_map(|definition| [&definition.name, &definition.sql]);
        let accounts =
            self.accounts.iter().flat_map(|account| account.grants.iter().chain([&account.create]));
        for text in definitions.chain(accounts) {
            let words = text.split_inclusive(' ').filter(|word| !word.starts_with("AUTO_INCREMENT="));
            words.for_each(|word| hash.update(word.as_bytes()));
        }
        hash.digest()
    }
}

pub(crate) fn is_system_database(name: &str) -> bool {
    SYSTEM_DATABASES.contains(&name.to_lowercase().as_str())
}

pub(crate) async fn databases(source: &mut Server, scope: &Scope) -> Result<Vec<String>> {
    let mut all = source.rows::<1>("SHOW DATABASES").await?.into_flattened();
    all.retain(|name| !is_system_database(name));
    match scope.databases.iter().find(|wanted| !all.contains(wanted)) {
        Some(missing) => {
            refuse(format!("the source has no application database '{missing}' that the account can see"))
        }
        None => Ok(if scope.databases.is_empty() { all } else { scope.databases.clone() }),
    }
}

/// Returns the kinds and quoted names of a database and of everything in it.
pub(crate) async fn objects(
    server: &mut Server,
    scope: &Scope,
    database: &str,
) -> Result<Vec<(String, String)>> {
    let mut objects = vec![("DATABASE".to_owned(), identifier(database))];
    for (family, columns, order) in [
        ("table", "REPLACE(table_type, 'BASE ', ''), table_name", "2"),
        ("routine", "routine_type, routine_name", "2, 1"),
        ("trigger", "'TRIGGER', trigger_name, event_object_table", "action_order, 2"),
        ("event", "'EVENT', event_name", "2"),
    ] {
        let schema = literal(database);
        let sql = format!(
            "SELECT {columns} FROM information_schema.{family}s WHERE {family}_schema = {schema} ORDER BY {order}"
        );
        for [kind, name, table] in server.rows(&sql).await? {
            if !scope.excludes(database, &name) && !scope.excludes(database, &table) {
                objects.push((kind, qualified(database, &name)));
            }
        }
    }
    Ok(objects)
}

async fn definition(source: &mut Server, database: &str, kind: &str, name: &str) -> Result<Definition> {
    let columns = source.execute(format!("SHOW CREATE {kind} {name}").as_bytes()).await?;
    let (mut sql, mut settings) = (String::new(), Vec::new());
    for (column, value) in columns.iter().zip(source.next_row().await?.unwrap_or_default()) {
        let value = String::from_utf8_lossy(value.unwrap_or_default());
        if column.starts_with("Create ") || column == "SQL Original Statement" {
            sql = value.into_owned();
        } else if ["sql_mode", "time_zone", "collation_connection"].contains(&column.as_str()) {
            settings.push(format!("{column} = {}", literal(&value)));
        }
    }
    Ok(Definition {
        kind: kind.to_owned(),
        database: database.to_owned(),
        name: name.to_owned(),
        sql,
        settings,
    })
}

pub(crate) async fn tables(source: &mut Server, scope: &Scope) -> Result<Vec<Table>> {
    let mut all = Vec::new();
    for database in databases(source, scope).await? {
        let select = |columns: &str, view: &str, rest: &str| {
            let schema = literal(&database);
            format!(
                "SELECT table_name, {columns} FROM information_schema.{view} WHERE table_schema = {schema} {rest}"
            )
        };
        let mut tables = BTreeMap::new();
        let sql = select("engine, table_rows, data_length", "tables", "AND table_type = 'BASE TABLE'");
        for [name, engine, rows, bytes] in source.rows(&sql).await? {
            let table = Table {
                name: qualified(&database, &name),
                is_transactional: ["innodb", "rocksdb"].contains(&engine.to_lowercase().as_str()),
                estimated_rows: rows.parse().unwrap_or(0),
                estimated_bytes: bytes.parse().unwrap_or(0),
                ..Table::default()
            };
            tables.extend((!scope.excludes(&database, &name)).then_some((name, table)));
        }
        let sql = select("column_name, data_type, extra", "columns", "ORDER BY ordinal_position");
        for [table, name, data_type, extra] in source.rows(&sql).await? {
            if let Some(table) = tables.get_mut(&table).filter(|_| !extra.contains("VIRTUAL")) {
                table.columns.push(Column {
                    name: identifier(&name),
                    data_type,
                    is_generated: extra.contains("STORED"),
                });
            }
        }
        let columns = "constraint_name, column_name, referenced_table_schema, referenced_table_name";
        let sql = select(columns, "key_column_usage", "AND ordinal_position = 1");
        for [table, constraint, column, parent_database, parent] in source.rows(&sql).await? {
            match tables.get_mut(&table) {
                Some(table) if !parent.is_empty() => table.parents.push(qualified(&parent_database, &parent)),
                Some(table) if constraint == "PRIMARY" => table.key = Some(identifier(&column)),
                _ => {}
            }
        }
        all.extend(tables.into_values());
    }
    Ok(all)
}
