//! The tables and other definitions that a server has.

use std::collections::BTreeMap;

use tidewater_binlog_client::internal::collate_parameters;
use tidewater_binlog_client::internal::mariadb::{Definitions, Refusal};
use tidewater_types::{Charset, Collation};
use xxhash_rust::xxh3::Xxh3;

use crate::accounts::{self, Account};
use crate::check::{Report, shell_word, variable};
use crate::chunks::{Cell, Transfer};
use crate::constants;
use crate::error::{Result, refuse};
use crate::options::Scope;
use crate::server::{SETTINGS, Server, identifier, list, literal, qualified, rejection};
use crate::tokens::{self, Token};

const SYSTEM_DATABASES: [&str; 5] =
    ["mysql", "sys", "information_schema", "performance_schema", "metrics_schema"];
/// How many columns name a row in a table without a primary key.
const NAMING_COLUMNS_MAX: usize = 6;

pub(crate) struct Inventory {
    pub(crate) databases: Vec<String>,
    pub(crate) tables: Vec<Table>,
    /// In the order of creation, except that views may depend on later views.
    pub(crate) definitions: Vec<Definition>,
    /// `None` if accounts are not moved or cannot be read.
    pub(crate) accounts: Option<Vec<Account>>,
    /// Why objects are missing from `definitions`.
    pub(crate) unreadable: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Table {
    /// Quoted and qualified, as are the parents.
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) parents: Vec<String>,
    pub(crate) is_transactional: bool,
    pub(crate) estimated_rows: u64,
    pub(crate) estimated_bytes: u64,
    pub(crate) columns: Vec<Column>,
    /// The first column of the primary key.
    pub(crate) key: Option<String>,
}

pub(crate) struct Column {
    /// Quoted.
    pub(crate) name: String,
    plain_name: String,
    pub(crate) data_type: String,
    pub(crate) transfer: Transfer,
    /// Whether a query returns a second field for it.
    pub(crate) has_detail: bool,
    /// `None` for binary strings and other types.
    pub(crate) charset: Option<Charset>,
    pub(crate) collation: String,
    pub(crate) is_generated: bool,
    /// Whether it is a part of the primary key.
    pub(crate) is_key: bool,
}

#[derive(Default)]
pub(crate) struct Definition {
    /// The word in `CREATE`.
    pub(crate) kind: String,
    pub(crate) database: String,
    /// Quoted and qualified.
    pub(crate) name: String,
    /// The name in `--accept`.
    pub(crate) subject: String,
    pub(crate) sql: String,

    /// What the text does not show: other columns of `SHOW CREATE`, and facts from `information_schema`.
    pub(crate) context: BTreeMap<String, String>,
}

/// A database, or something in it.
pub(crate) struct Object {
    pub(crate) kind: String,
    /// Quoted and qualified.
    pub(crate) name: String,
    subject: String,
    context: BTreeMap<String, String>,
    /// The names and collations of the result and the parameters of a routine, where they are text.
    parameters: Vec<(String, String)>,
}

impl Inventory {
    pub(crate) async fn read(source: &mut Server, scope: &Scope, report: &mut Report) -> Result<Self> {
        let databases = databases(source, scope).await?;
        let tables = tables(source, scope, &databases, report).await?;
        Ok(Self { tables, ..Self::of(source, scope, databases, report).await? })
    }

    /// Reads the definitions in some databases, and the accounts. It leaves `tables` empty.
    pub(crate) async fn of(
        server: &mut Server,
        scope: &Scope,
        databases: Vec<String>,
        report: &mut Report,
    ) -> Result<Self> {
        let (mut definitions, mut unreadable) = (Vec::new(), Vec::new());
        // MySQL omits the default collation of a character set, and the default of utf8mb4 depends on its version.
        let is_recent = !variable(server, "default_collation_for_utf8mb4").await?.is_empty();
        let mut translator = server.connection.is_mariadb().then(Definitions::default);
        for database in &databases {
            for mut object in objects(server, scope, database).await? {
                let (kind, name) = (object.kind.clone(), object.name.clone());
                if is_recent {
                    object
                        .context
                        .insert("default_collation_for_utf8mb4".into(), "utf8mb4_0900_ai_ci".into());
                }
                match rejection(definition(server, database, object).await)? {
                    _ if kind == "SEQUENCE" || kind == "SYSTEM VERSIONED" => {
                        unreadable.push(format!("{name} has the type {kind}, which cannot be replicated"));
                    }
                    Ok(mut definition) if !definition.sql.is_empty() => {
                        match translator
                            .as_mut()
                            .map_or(Ok(()), |all| translate(all, &mut definition, report))
                        {
                            Ok(()) => definitions.push(definition),
                            Err(refusal) => {
                                unreadable.push(format!("{} {name}: {refusal}", kind.to_lowercase()))
                            }
                        }
                    }
                    Ok(_) => {
                        unreadable.push(format!("{kind} {name}: the account may not read its definition"))
                    }
                    Err(rejected) => unreadable.push(format!("{kind} {name}: {}", rejected.message)),
                }
            }
        }
        let order = ["DATABASE", "TABLE", "FUNCTION", "PROCEDURE", "VIEW", "TRIGGER", "EVENT"];
        definitions.sort_by_key(|definition| order.iter().position(|kind| *kind == definition.kind));
        let accounts = if scope.has_accounts { accounts::read(server, report).await? } else { None };
        Ok(Self { tables: Vec::new(), databases, definitions, accounts, unreadable })
    }

    pub(crate) fn triggers(&self) -> impl Iterator<Item = &Definition> {
        self.definitions.iter().filter(|definition| definition.kind == "TRIGGER")
    }

    /// Changes with any definition or account, but not with the counter of a table.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hash = Xxh3::new();
        for Definition { name, sql, context, .. } in &self.definitions {
            let words = sql.split_inclusive(' ').filter(|word| !word.starts_with("AUTO_INCREMENT="));
            words
                .chain(context.values().chain([name]).map(String::as_str))
                .for_each(|word| hash.update(word.as_bytes()));
        }
        for account in self.accounts.iter().flatten() {
            let texts =
                account.restrictions.iter().chain([&account.create, &account.second_password]).cloned();
            texts
                .chain(account.rights.iter().map(ToString::to_string))
                .for_each(|text| hash.update(text.as_bytes()));
        }
        hash.digest()
    }
}

impl Definition {
    /// Returns assignments of the session variables under which it was created.
    pub(crate) fn settings(&self) -> Vec<String> {
        let variables = ["sql_mode", "time_zone", "collation_connection", "default_collation_for_utf8mb4"];
        let assignment = |name: &&str| Some(format!("{name} = {}", literal(self.context.get(*name)?)));
        variables.iter().filter_map(assignment).collect()
    }

    /// Whether the case of its name can matter to MySQL.
    pub(crate) fn is_named_exactly(&self) -> bool {
        ["DATABASE", "TABLE", "VIEW"].contains(&self.kind.as_str())
    }
}

impl Table {
    /// Returns the name of a column in `--accept`.
    pub(crate) fn subject_of(&self, column: &Column) -> String {
        format!("{}.{}", self.subject, column.plain_name)
    }

    /// Whether the value at this index of a row is a part of the row's name.
    pub(crate) fn identifies(&self, index: usize, column: &Column) -> bool {
        if self.key.is_some() { column.is_key } else { index < NAMING_COLUMNS_MAX }
    }

    pub(crate) fn row_name(&self, row: &[Cell<'_>]) -> String {
        let cells = row.iter().enumerate().filter(|(index, cell)| self.identifies(*index, cell.column));
        format!("({})", list(cells.map(|(_, cell)| format!("{} = {}", cell.column.name, cell.shown()))))
    }

    pub(crate) fn place(&self, row: &[Cell<'_>], column: &Column) -> String {
        format!("column {} of the row {} of {}", column.name, self.row_name(row), self.name)
    }

    pub(crate) fn advice_on_unstorable(&self, column: &Column) -> String {
        format!(
            "; the target cannot hold this value, so change it on the source, or allow the column to differ with \
             --accept {}",
            shell_word(&self.subject_of(column))
        )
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

/// Returns a database and everything in it.
pub(crate) async fn objects(server: &mut Server, scope: &Scope, database: &str) -> Result<Vec<Object>> {
    let (kind, context) = ("DATABASE".to_owned(), BTreeMap::new());
    let mut objects = vec![Object {
        kind,
        name: identifier(database),
        subject: database.to_owned(),
        context,
        parameters: Vec::new(),
    }];
    let mut collations = BTreeMap::<_, Vec<(String, String)>>::new();
    // MariaDB's own types become ASCII text.
    let collation = "IF(data_type IN ('uuid', 'inet6', 'inet4'), 'ascii_general_ci', collation_name)";
    let columns = &format!("routine_type, specific_name, IFNULL(parameter_name, ''), {collation}");
    let rest = &format!("AND {collation} IS NOT NULL AND data_type <> 'json' ORDER BY ordinal_position");
    for [_, kind, name, parameter, collation] in
        select(server, database, columns, "parameters", "specific", rest).await?
    {
        collations.entry((kind, name)).or_default().push((parameter, collation));
    }
    let mut last_triggers = BTreeMap::new();
    let trigger = "'TRIGGER', trigger_name, event_object_table, CONCAT(action_timing, event_manipulation)";
    for (family, columns, order) in [
        ("table", "REPLACE(table_type, 'BASE ', ''), table_name", "ORDER BY 3"),
        ("routine", "routine_type, routine_name", "ORDER BY 3, 2"),
        ("trigger", trigger, "ORDER BY action_order, 3"),
        ("event", "'EVENT', event_name", "ORDER BY 3"),
    ] {
        for [_, kind, name, table, timing] in
            select(server, database, columns, &format!("{family}s"), family, order).await?
        {
            if scope.excludes(database, &name) || scope.excludes(database, &table) {
                continue;
            }
            let mut context = BTreeMap::new();
            let parameters = collations.remove(&(kind.clone(), name.clone())).unwrap_or_default();
            if !parameters.is_empty() {
                context.insert(
                    "parameter collations".to_owned(),
                    list(parameters.iter().map(|own| own.1.clone())),
                );
            }
            if let Some(previous) =
                last_triggers.insert((table, timing), name.clone()).filter(|_| kind == "TRIGGER")
            {
                context.insert("follows".to_owned(), identifier(&previous));
            }
            objects.push(Object {
                kind,
                name: qualified(database, &name),
                subject: format!("{database}.{name}"),
                context,
                parameters,
            });
        }
    }
    Ok(objects)
}

/// Reads the rows of an `information_schema` view that belong to a database. The first value is the database.
async fn select<const N: usize>(
    server: &mut Server,
    database: &str,
    columns: &str,
    view: &str,
    prefix: &str,
    rest: &str,
) -> Result<Vec<[String; N]>> {
    let schema = literal(database);
    let sql = format!(
        "SELECT {prefix}_schema, {columns} FROM information_schema.{view} WHERE {prefix}_schema = {schema} {rest}"
    );
    let mut rows = server.rows::<N>(&sql).await?;
    // MariaDB compares the names without case, even if they are different databases.
    rows.retain(|row| row[0] == database || !server.has_case_sensitive_names);
    Ok(rows)
}

async fn definition(server: &mut Server, database: &str, object: Object) -> Result<Definition> {
    let Object { kind, name, subject, mut context, parameters } = object;
    // A conversion would lose the characters of expressions that utf8mb3 lacks.
    let charset = if kind == "TABLE" { "binary" } else { "utf8mb4" };
    server.run(&format!("SET character_set_results = {charset}")).await?;
    let mut shown = show_create(server, &kind, &name).await;
    server.run("SET character_set_results = utf8mb4").await?;
    // MySQL resolves the view, which can fail under another collation than that of its creator.
    if kind == "VIEW" && shown.is_err() {
        let view = format!("AND table_name = {}", literal(&subject[database.len() + 1..]));
        for [_, collation] in
            select(server, database, "collation_connection", "views", "table", &view).await?
        {
            server.run(&format!("SET collation_connection = {}", literal(&collation))).await?;
            shown = show_create(server, &kind, &name).await;
            server.run(SETTINGS).await?;
        }
    }
    let (mut text, mut client) = (Vec::new(), Charset::Utf8mb4);
    for (column, value) in shown? {
        let word = String::from_utf8_lossy(&value).into_owned();
        match column.as_str() {
            _ if column.starts_with("Create ") || column == "SQL Original Statement" => text = value,
            "character_set_client" => client = Charset::from_name(&word).unwrap_or(client),
            "sql_mode" | "time_zone" | "collation_connection" | "Database Collation" => {
                _ = context.insert(column, word)
            }
            _ => {}
        }
    }
    let mut sql = match kind.as_str() {
        "TABLE" => constants::with_exact_defaults(server, &name, &constants::table_text(&text)).await?,
        _ => constants::program_text(&text, client),
    };
    if let Some(home) = context.get("Database Collation").and_then(|name| Collation::from_name(name))
        && !parameters.is_empty()
    {
        let sql_mode = context.get("sql_mode").and_then(|modes| modes.parse().ok()).unwrap_or_default();
        let mut collation_of =
            |name: &str| Collation::from_name(&parameters.iter().find(|own| own.0 == name)?.1);
        sql = String::from_utf8_lossy(&collate_parameters(sql.as_bytes(), sql_mode, home, &mut collation_of))
            .into();
    }
    Ok(Definition { kind, database: database.to_owned(), name, subject, sql, context })
}

/// Replaces MariaDB's syntax, types and collations.
fn translate(
    translator: &mut Definitions,
    definition: &mut Definition,
    report: &mut Report,
) -> Result<(), Refusal> {
    let Definition { kind, database, name, sql, context, .. } = definition;
    let translated =
        translator.translate(database, sql.as_bytes(), context.get("sql_mode").map_or("", String::as_str))?;
    translated.notes.iter().for_each(|note| report.warn(format!("{} {name}: {note}", kind.to_lowercase())));
    *sql = translated.sql;
    for (_, names) in context.iter_mut().filter(|(key, _)| key.to_lowercase().contains("collation")) {
        let mut local = |collation: &str| {
            let statement = format!("CREATE DATABASE d COLLATE {collation}");
            let words = tokens::split(translator.translate("d", statement.as_bytes(), "")?.sql.as_bytes());
            Ok(words
                .last()
                .map(Token::text)
                .filter(|name| Collation::from_name(name).is_some())
                .unwrap_or(collation.into()))
        };
        *names = names.split(", ").map(&mut local).collect::<Result<Vec<String>, Refusal>>()?.join(", ");
    }
    Ok(())
}

async fn show_create(server: &mut Server, kind: &str, name: &str) -> Result<Vec<(String, Vec<u8>)>> {
    let columns = server.execute(format!("SHOW CREATE {kind} {name}").as_bytes()).await?;
    let row = server.next_row().await?.unwrap_or_default();
    Ok(columns.into_iter().zip(row.into_iter().map(|value| value.unwrap_or_default().to_vec())).collect())
}

async fn tables(
    source: &mut Server,
    scope: &Scope,
    databases: &[String],
    report: &mut Report,
) -> Result<Vec<Table>> {
    let (mut all, has_json_table) = (Vec::new(), source.version() >= [8, 0, 4]);
    for database in databases {
        let mut tables = BTreeMap::new();
        let (columns, rest) =
            ("table_name, engine, table_rows, data_length", "AND table_type = 'BASE TABLE'");
        for [_, name, engine, rows, bytes] in
            select(source, database, columns, "tables", "table", rest).await?
        {
            let table = Table {
                name: qualified(database, &name),
                subject: format!("{database}.{name}"),
                is_transactional: ["innodb", "rocksdb"].contains(&engine.to_lowercase().as_str()),
                estimated_rows: rows.parse().unwrap_or(0),
                estimated_bytes: bytes.parse().unwrap_or(0),
                ..Table::default()
            };
            tables.extend((!scope.excludes(database, &name)).then_some((name, table)));
        }
        let columns = "table_name, column_name, data_type, extra, character_set_name, collation_name";
        let rows = select(source, database, columns, "columns", "table", "ORDER BY ordinal_position").await?;
        for [_, table, name, data_type, extra, charset, collation] in rows {
            let Some(table) = tables.get_mut(&table) else { continue };
            let transfer = Transfer::of(&data_type);
            if transfer == Transfer::Json && !has_json_table {
                report.warn(format!(
                    "table {}: decimals and dates in JSON become doubles and strings, because this version of the \
                     source cannot list them",
                    table.name
                ));
            }
            table.columns.push(Column {
                name: identifier(&name),
                plain_name: name,
                data_type,
                transfer,
                has_detail: transfer == Transfer::Member || (transfer == Transfer::Json && has_json_table),
                charset: Charset::from_name(&charset).filter(|charset| *charset != Charset::Binary),
                collation,
                is_generated: extra.contains("VIRTUAL") || extra.contains("STORED"),
                is_key: false,
            });
        }
        let columns =
            "table_name, constraint_name, column_name, referenced_table_schema, referenced_table_name";
        let rows =
            select(source, database, columns, "key_column_usage", "table", "ORDER BY ordinal_position")
                .await?;
        for [_, table, constraint, column, parent_database, parent] in rows {
            match tables.get_mut(&table) {
                Some(table) if !parent.is_empty() => table.parents.push(qualified(&parent_database, &parent)),
                Some(table) if constraint == "PRIMARY" => {
                    table.key.get_or_insert_with(|| identifier(&column));
                    table.columns.iter_mut().for_each(|own| own.is_key |= own.plain_name == column);
                }
                _ => {}
            }
        }
        all.extend(tables.into_values());
    }
    Ok(all)
}
