//! The text of SHOW CREATE: what clients show, and what dumps reload.

mod clauses;
mod partition;

use std::fmt::Write;

use tidewater_types::{Collation, ConvertContext, FieldType, TypeCode, TypeFlags};

use crate::column::is_current_timestamp;
use crate::{CiName, ColumnInfo, DbInfo, IndexInfo, TableInfo};

pub use partition::partition_description;

/// What SHOW CREATE prints around the plain MySQL syntax.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShowCreateOptions {
    /// The next AUTO_INCREMENT value, shown when above 1.
    pub next_auto_increment: u64,
    /// Whether strings in names are quoted with `"` (sql_mode ANSI_QUOTES).
    pub ansi_quotes: bool,
}

/// An identifier in quotes, with quotes inside doubled.
pub fn quote_identifier(name: &str, quote: char) -> String {
    let mut text = String::with_capacity(name.len() + 2);
    text.push(quote);
    for character in name.chars() {
        if character == quote {
            text.push(quote);
        }
        text.push(character);
    }
    text.push(quote);
    text
}

/// The statement that makes `database`. Readers of MySQL dumps understand the version comment.
pub fn show_create_database(database: &DbInfo, if_not_exists: bool) -> String {
    database_text(database, if_not_exists, "")
}

/// Like [`show_create_database`], for a server that encrypts its data.
pub fn show_create_encrypted_database(database: &DbInfo, if_not_exists: bool) -> String {
    database_text(database, if_not_exists, " /*!80016 DEFAULT ENCRYPTION='Y' */")
}

fn database_text(database: &DbInfo, if_not_exists: bool, encryption: &str) -> String {
    let collation = database.default_collation();
    let charset = collation.charset();
    let mut text = String::from("CREATE DATABASE ");
    if if_not_exists {
        text.push_str("/*!32312 IF NOT EXISTS*/ ");
    }
    text.push_str(&quote_identifier(database.name.as_str(), '`'));
    // The default collation of a character set depends on the server that reads the statement.
    let _ = write!(text, " /*!40100 DEFAULT CHARACTER SET {} COLLATE {}", charset.name(), collation.name());
    text + " */" + encryption + &placement(database.placement_policy.as_ref(), '`')
}

fn placement(policy: Option<&CiName>, quote: char) -> String {
    let clause = |name: &CiName| {
        format!(" /*T![placement] PLACEMENT POLICY={} */", quote_identifier(name.as_str(), quote))
    };
    policy.map(clause).unwrap_or_default()
}

/// The statement that makes `view`.
pub fn show_create_view(view: &TableInfo, options: ShowCreateOptions) -> String {
    let quote = options.quote();
    let Some(info) = &view.view else {
        return String::new();
    };
    let algorithm =
        ["UNDEFINED", "MERGE", "TEMPTABLE"].get(usize::from(info.algorithm)).unwrap_or(&"UNDEFINED");
    let security = if info.security == 1 { "INVOKER" } else { "DEFINER" };
    let names: Vec<_> = info.columns.iter().map(|name| quote_identifier(name.as_str(), quote)).collect();
    format!(
        "CREATE ALGORITHM={algorithm} DEFINER={}@{} SQL SECURITY {security} VIEW {} ({}) AS {}{}",
        quote_identifier(&info.definer.user, quote),
        quote_identifier(&info.definer.host, quote),
        quote_identifier(view.name.as_str(), quote),
        names.join(", "),
        info.select,
        info.check_kind().map(|kind| format!(" WITH {kind} CHECK OPTION")).unwrap_or_default(),
    )
}

/// The statement that makes a sequence; `None` for anything else.
pub fn show_create_sequence(table: &TableInfo) -> Option<String> {
    let name = quote_identifier(table.name.as_str(), '`');
    Some(format!("CREATE SEQUENCE {name} {} ENGINE=InnoDB{}", table.sequence.as_ref()?, comment(table)))
}

fn comment(table: &TableInfo) -> String {
    if table.comment.is_empty() {
        String::new()
    } else {
        format!(" COMMENT='{}'", escape(table.comment.as_bytes()))
    }
}

/// The statement that makes `table`.
///
/// TIMESTAMP defaults are stored in UTC and shown in the zone of `context`.
pub fn show_create_table(table: &TableInfo, options: ShowCreateOptions, context: &ConvertContext) -> String {
    Printer { database: None, table, options, context, encryption: "" }.print()
}

/// The statement that makes a table of `database`: foreign keys name the database of the table they refer to where it
/// is another.
pub fn show_create_table_of(
    database: &str,
    table: &TableInfo,
    options: ShowCreateOptions,
    context: &ConvertContext,
) -> String {
    Printer { database: Some(database), table, options, context, encryption: "" }.print()
}

/// Like [`show_create_table_of`], for a server that encrypts its data.
pub fn show_create_encrypted_table(
    database: &str,
    table: &TableInfo,
    options: ShowCreateOptions,
    context: &ConvertContext,
) -> String {
    // MySQL refuses the clause on temporary tables.
    let is_stored = table.virtual_kind.is_none() && !table.id.is_temporary();
    let encryption = if is_stored { " ENCRYPTION='Y'" } else { "" };
    Printer { database: Some(database), table, options, context, encryption }.print()
}

impl ShowCreateOptions {
    fn quote(self) -> char {
        if self.ansi_quotes { '"' } else { '`' }
    }
}

struct Printer<'a> {
    database: Option<&'a str>,
    table: &'a TableInfo,
    options: ShowCreateOptions,
    context: &'a ConvertContext,
    encryption: &'static str,
}

impl Printer<'_> {
    fn print(&self) -> String {
        let mut lines: Vec<String> = self.table.public_columns().map(|column| self.column(column)).collect();
        if let Some(column) = self.table.handle_column() {
            lines.push(format!(
                "  PRIMARY KEY ({}) /*T![clustered_index] CLUSTERED */",
                self.name(&column.name)
            ));
        }
        // In the order that CREATE TABLE gives them, so that a dump of a loaded dump is the same.
        let mut indices: Vec<_> = self.table.public_indices().collect();
        indices.sort_by_key(|index| (!index.primary, !index.unique));
        lines.extend(indices.into_iter().map(|index| self.index(index)));
        let mut keys: Vec<_> = self.table.foreign_keys.iter().filter(|key| key.state.is_public()).collect();
        keys.sort_by_key(|key| key.name.lower());
        lines.extend(
            keys.iter()
                .map(|key| format!("  {}", key.definition(self.database, ",", &|name| self.name(name)))),
        );
        lines.extend(self.table.checks.iter().filter(|check| check.state.is_public()).map(|check| {
            let enforced = if check.enforced { "" } else { " /*!80016 NOT ENFORCED */" };
            format!("  CONSTRAINT {} CHECK ({}){enforced}", self.name(&check.name), check.expr)
        }));
        let (kind, ending) = match (self.table.id.is_of_session(), self.table.id.is_temporary()) {
            (true, _) => ("TEMPORARY ", ""),
            (_, true) => ("GLOBAL TEMPORARY ", " ON COMMIT DELETE ROWS"),
            _ => ("", ""),
        };
        let mut text =
            format!("CREATE {kind}TABLE {} (\n{}\n)", self.name(&self.table.name), lines.join(",\n"));
        self.table_options(&mut text);
        text.push_str(ending);
        text
    }

    fn table_options(&self, text: &mut String) {
        let collation = self.table.default_collation();
        let next = self.options.next_auto_increment;
        let shows_next = next > 1 && self.table.auto_increment_column().is_some();
        text.push_str(" ENGINE=InnoDB");
        // Schema dumpers remove the counter only where MySQL prints it.
        if shows_next && self.table.auto_random().is_none() {
            let _ = write!(text, " AUTO_INCREMENT={next}");
        }
        let _ = write!(text, " DEFAULT CHARSET={} COLLATE={}", collation.charset().name(), collation.name());
        if shows_next && self.table.auto_random().is_some() {
            let _ = write!(text, " /*T![auto_rand_base] AUTO_RANDOM_BASE={next} */");
        }
        // Tables with hidden row ids have it without being asked.
        let is_implied = self.table.auto_id_cache == 1 && !self.table.is_clustered();
        if self.table.auto_id_cache != 0 && !is_implied {
            let _ = write!(text, " /*T![auto_id_cache] AUTO_ID_CACHE={} */", self.table.auto_id_cache);
        }
        let numbers = [
            ("SHARD_ROW_ID_BITS", self.table.shard_row_id_bits),
            ("PRE_SPLIT_REGIONS", self.table.pre_split_regions.into()),
        ];
        let given: Vec<_> = numbers
            .iter()
            .filter(|(_, bits)| *bits > 0)
            .map(|(name, bits)| format!("{name}={bits}"))
            .collect();
        if !given.is_empty() {
            let _ = write!(text, " /*T! {} */", given.join(" "));
        }
        text.push_str(self.encryption);
        text.push_str(&comment(self.table));
        text.push_str(&placement(self.table.placement_policy.as_ref(), self.options.quote()));
        if self.table.caching == crate::Caching::On {
            text.push_str(" /* CACHED ON */");
        }
        if let Some(ttl) = &self.table.ttl {
            let _ = write!(
                text,
                " /*T![ttl] TTL={} + {} */ /*T![ttl] TTL_ENABLE='{}' */ /*T![ttl] TTL_JOB_INTERVAL='{}' */",
                self.name(&ttl.column),
                ttl.lifetime,
                if ttl.enabled { "ON" } else { "OFF" },
                ttl.job_interval
            );
        }
        if let Some(info) = &self.table.partition {
            text.push_str(&partition::clause(info, self.options.quote()));
        }
    }

    fn column(&self, column: &ColumnInfo) -> String {
        let field_type = &column.field_type;
        let mut text = format!("  {} {}", self.name(&column.name), field_type.to_sql());
        self.collation(column, &mut text);
        if column.is_generated() {
            let kind = if column.generated_stored { "STORED" } else { "VIRTUAL" };
            let _ = write!(text, " GENERATED ALWAYS AS ({}) {kind}", column.generated_expr);
        }
        let flags = field_type.flags;
        if let Some(crate::Sharding { shard_bits, counter_bits }) = column.auto_random {
            let range = shard_bits + counter_bits + u32::from(!field_type.is_unsigned());
            let range = if range == 64 { String::new() } else { format!(", {range}") };
            let _ = write!(text, " NOT NULL /*T![auto_rand] AUTO_RANDOM({shard_bits}{range}) */");
        } else if column.is_auto_increment() {
            text.push_str(" NOT NULL AUTO_INCREMENT");
        } else {
            if flags.contains(TypeFlags::NOT_NULL) {
                text.push_str(" NOT NULL");
            } else if field_type.code == TypeCode::Timestamp {
                text.push_str(" NULL");
            }
            if let Some(srid) = field_type.srid() {
                let _ = write!(text, " /*!80003 SRID {srid} */");
            }
            if !column.is_generated() {
                self.default(column, &mut text);
            }
            if column.is_on_update_now() {
                let _ = write!(text, " ON UPDATE CURRENT_TIMESTAMP{}", fraction(field_type));
            }
        }
        if !column.comment.is_empty() {
            let _ = write!(text, " COMMENT '{}'", escape(column.comment.as_bytes()));
        }
        if column.invisible {
            text.push_str(" /*!80023 INVISIBLE */");
        }
        text
    }

    /// Shown only where it differs from the table's, as MySQL does.
    fn collation(&self, column: &ColumnInfo, text: &mut String) {
        let field_type = &column.field_type;
        let has_members = matches!(field_type.code, TypeCode::Enum | TypeCode::Set);
        let (own, table) = (field_type.collation.current(), self.table.default_collation());
        // The name of any other binary type says what it is.
        if !(has_members || (field_type.is_string() && own != Collation::Binary)) {
            return;
        }
        if own.charset() != table.charset() {
            let _ = write!(text, " CHARACTER SET {} COLLATE {}", own.charset().name(), own.name());
        } else if own != table {
            let _ = write!(text, " COLLATE {}", own.name());
        }
    }

    fn default(&self, column: &ColumnInfo, text: &mut String) {
        let field_type = &column.field_type;
        if let Some(bytes) = &column.default_bytes {
            if field_type.code == TypeCode::Bit {
                let bits = bytes.iter().fold(0u64, |bits, byte| bits << 8 | u64::from(*byte));
                let _ = write!(text, " DEFAULT b'{bits:b}'");
            } else if field_type.is_blob() && !bytes.is_empty() {
                text.push_str(" DEFAULT (0x");
                text.extend(bytes.iter().map(|byte| format!("{byte:02X}")));
                text.push(')');
            } else if field_type.is_blob() {
                text.push_str(" DEFAULT ('')");
            } else if std::str::from_utf8(bytes).is_err() {
                text.push_str(" DEFAULT 0x");
                text.extend(bytes.iter().map(|byte| format!("{byte:02X}")));
            } else {
                let _ = write!(text, " DEFAULT '{}'", escape(bytes));
            }
            return;
        }
        let Some(value) = &column.default_value else {
            let may_be_null = !field_type.flags.intersects(TypeFlags::NOT_NULL | TypeFlags::NO_DEFAULT_VALUE);
            if may_be_null
                && (!field_type.is_blob() || field_type.code == TypeCode::Geometry || field_type.is_vector())
                && field_type.code != TypeCode::Json
            {
                text.push_str(" DEFAULT NULL");
            }
            return;
        };
        let is_time = matches!(field_type.code, TypeCode::Timestamp | TypeCode::DateTime | TypeCode::Date);
        if column.default_is_expr {
            let _ = write!(text, " DEFAULT ({value})");
        } else if field_type.is_blob() || field_type.code == TypeCode::Json {
            // These types accept a default only in parentheses.
            let _ = write!(text, " DEFAULT ('{}')", escape(value.as_bytes()));
        } else if is_time && is_current_timestamp(value) {
            let _ = write!(text, " DEFAULT CURRENT_TIMESTAMP{}", fraction(field_type));
        } else {
            let shown = column.shown_default(value, &self.context.time_zone);
            let _ = write!(text, " DEFAULT '{}'", escape(shown.as_bytes()));
        }
    }

    fn index(&self, index: &IndexInfo) -> String {
        let mut text = String::from("  ");
        if index.primary {
            text.push_str("PRIMARY KEY");
        } else if index.vector_metric().is_some() {
            let _ = write!(text, "VECTOR INDEX {}", self.name(&index.name));
        } else {
            if index.unique {
                text.push_str("UNIQUE ");
            } else if index.fulltext.is_some() {
                text.push_str("FULLTEXT ");
            } else if index.spatial {
                text.push_str("SPATIAL ");
            }
            let _ = write!(text, "KEY {}", self.name(&index.name));
        }
        let parts: Vec<_> = index
            .declared_columns()
            .iter()
            .enumerate()
            .map(|(position, part)| {
                let hidden = self.table.columns.get(part.offset).filter(|column| column.hidden);
                let key = match hidden {
                    Some(column) => format!("({})", column.generated_expr),
                    None => match part.declared_prefix(self.table) {
                        Some(length) => format!("{}({length})", self.name(&part.name)),
                        None => self.name(&part.name),
                    },
                };
                key + if index.descending.contains(&position) { " DESC" } else { "" }
            })
            .collect();
        let _ = match index.vector_metric() {
            Some(metric) => write!(text, "(({}({})))", metric.function().to_uppercase(), parts.join(",")),
            None => write!(text, " ({})", parts.join(",")),
        };
        if let Some(condition) = &index.condition {
            let _ = write!(text, " WHERE {condition}");
        }
        if let Some(parser) = index.fulltext.as_ref().filter(|parser| !parser.is_empty()) {
            // MySQL must skip the parsers that it does not have.
            let version = if parser == "ngram" { "!50100" } else { "T!" };
            let _ = write!(text, " /*{version} WITH PARSER `{parser}` */");
        }
        if !index.comment.is_empty() {
            let _ = write!(text, " COMMENT '{}'", escape(index.comment.as_bytes()));
        }
        if index.invisible {
            text.push_str(" /*!80000 INVISIBLE */");
        }
        if index.primary {
            let word = if self.table.is_clustered() { "CLUSTERED" } else { "NONCLUSTERED" };
            let _ = write!(text, " /*T![clustered_index] {word} */");
        }
        if index.global {
            text.push_str(" /*T![global_index] GLOBAL */");
        }
        text
    }

    fn name(&self, name: &CiName) -> String {
        quote_identifier(name.as_str(), self.options.quote())
    }
}

fn fraction(field_type: &FieldType) -> String {
    match field_type.fsp() {
        0 => String::new(),
        digits => format!("({digits})"),
    }
}

/// A string for single quotes, as MySQL's SHOW CREATE escapes it.
fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for character in String::from_utf8_lossy(bytes).chars() {
        match character {
            '\'' => text.push_str("''"),
            '\\' => text.push_str("\\\\"),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            '\0' => text.push_str("\\0"),
            other => text.push(other),
        }
    }
    text
}

#[cfg(test)]
mod tests;
