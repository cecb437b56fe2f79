//! Respells the names of databases, tables and aliases in SQL text.
//!
//! Tidewater ignores their case, and MySQL with `lower_case_table_names = 0` does not. The body of a stored program
//! must keep its comments and layout, and the syntax tree has no positions, so the names are found among the tokens.
//! Only the case of a name changes. Mistaking another word for a table is therefore harmless: keywords, columns and
//! variables ignore case in MySQL too.

use std::collections::BTreeMap;

use tidewater_catalog::{InfoSchema, quote_identifier};
use tidewater_parser::ast::FILE_DATABASE;
use tidewater_parser::internal::{Token, TokenKind, tokens};
use tidewater_types::SqlMode;

/// Returns `sql` with tables and databases spelled as they are stored, and qualifiers spelled as the table or alias
/// that they refer to. A table that does not exist, such as a temporary one, keeps its first spelling. `home` is the
/// default database.
pub(crate) fn respell(schema: &InfoSchema, home: &str, sql: &str, sql_mode: SqlMode) -> String {
    let tokens = tokens(sql, sql_mode);
    let mut scanner = Scanner {
        schema,
        home,
        tokens: &tokens,
        scopes: vec![Scope::default()],
        level: Level::default(),
        outer_levels: Vec::new(),
        qualifiers: Vec::new(),
        missing_tables: BTreeMap::new(),
        edits: BTreeMap::new(),
    };
    let mut index = 0;
    while index < tokens.len() {
        index = scanner.step(index);
    }
    scanner.resolve_qualifiers();
    replace_names(sql, &tokens, &scanner.edits)
}

/// Replaces the names at the given token indexes, keeping their quotes.
pub(crate) fn replace_names(sql: &str, tokens: &[Token], edits: &BTreeMap<usize, String>) -> String {
    let (mut text, mut copied) = (String::with_capacity(sql.len()), 0);
    for (token, name) in edits.iter().map(|(index, name)| (&tokens[*index], name)) {
        text.push_str(&sql[copied..token.range.start]);
        match token.kind {
            TokenKind::QuotedName => {
                text.push_str(&quote_identifier(name, char::from(sql.as_bytes()[token.range.start])));
            }
            _ => text.push_str(name),
        }
        copied = token.range.end;
    }
    text + &sql[copied..]
}

struct Scanner<'a> {
    schema: &'a InfoSchema,
    home: &'a str,
    tokens: &'a [Token],
    scopes: Vec<Scope>,
    level: Level,
    outer_levels: Vec<Level>,
    /// The token and scope of each reference to a table of a FROM clause, which may come later in the text.
    qualifiers: Vec<(usize, usize)>,
    /// First spellings, by lower-case database and name.
    missing_tables: BTreeMap<(String, String), String>,
    /// New spellings, by token index.
    edits: BTreeMap<usize, String>,
}

/// The names that a query block or statement declares.
#[derive(Default)]
struct Scope {
    parent: Option<usize>,
    tables: Vec<DeclaredTable>,
    common_tables: Vec<String>,
}

/// A table of a FROM clause, under the name by which columns refer to it.
struct DeclaredTable {
    name: String,
    /// The token of its alias.
    alias: Option<usize>,
}

/// The state within one pair of parentheses, or outside all.
#[derive(Default)]
struct Level {
    /// The scope that holds the common table expressions. Each SELECT gets a child of it.
    base: usize,
    scope: usize,
    /// What the next name is.
    next: Role,
    /// What a name after a comma is.
    after_comma: Role,
    /// Whether FROM introduces tables, unlike in `EXTRACT(.. FROM ..)`.
    is_statement: bool,
    /// A common table expression that becomes visible at the end of its query.
    pending_common_table: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Role {
    #[default]
    Other,
    Table,
    TableAlias,
    DerivedAlias,
    /// A table that is declared elsewhere, as in `DELETE t FROM ..` and `FOR UPDATE OF t`.
    Reference,
    CommonTable,
    RecursiveCommonTable,
}

impl Scanner<'_> {
    /// Reads the token at `index`, or the qualified name that starts there, and returns the index after it.
    fn step(&mut self, index: usize) -> usize {
        match self.tokens[index].kind {
            TokenKind::Semicolon => {
                let scope = self.new_scope(None);
                self.outer_levels.clear();
                self.level = Level { base: scope, scope, ..Level::default() };
            }
            TokenKind::LeftParen => self.open(index),
            TokenKind::RightParen => self.close(),
            TokenKind::Comma => self.level.next = self.level.after_comma,
            TokenKind::Reserved => self.keyword(index),
            TokenKind::Word if self.is_unreserved_keyword(index) => self.keyword(index),
            TokenKind::Word | TokenKind::QuotedName => return self.name(index),
            _ => self.level.next = Role::Other,
        }
        index + 1
    }

    fn open(&mut self, index: usize) {
        let starts_query = self.is_word(index + 1, &["SELECT", "WITH", "VALUES", "TABLE"]);
        let is_table = self.level.next == Role::Table;
        let inner = if is_table && !starts_query && !self.follows(index, &["JSON_TABLE"]) {
            // Joins in parentheses declare their tables in the enclosing query block.
            let scope = self.level.scope;
            Level { base: scope, scope, next: Role::Table, after_comma: Role::Table, ..Level::default() }
        } else {
            let scope = self.new_scope(Some(self.level.scope));
            Level { base: scope, scope, ..Level::default() }
        };
        if is_table {
            self.level.next = Role::DerivedAlias;
        }
        self.outer_levels.push(std::mem::replace(&mut self.level, inner));
    }

    fn close(&mut self) {
        let Some(outer) = self.outer_levels.pop() else { return };
        let inner = std::mem::replace(&mut self.level, outer);
        if inner.is_statement || inner.scope != inner.base {
            self.scopes[self.level.base].common_tables.extend(self.level.pending_common_table.take());
        }
    }

    fn is_unreserved_keyword(&self, index: usize) -> bool {
        let is_call = self.kind(index + 1) == Some(TokenKind::LeftParen);
        match self.tokens[index].name.to_ascii_uppercase().as_str() {
            "TRUNCATE" => !is_call && self.level.next == Role::Other,
            "VIEW" => self.follows(index, &["CREATE", "REPLACE", "ALTER", "DROP", "DEFINER", "INVOKER"]),
            "TABLES" => self.follows(index, &["LOCK", "FLUSH", "DROP"]),
            "QUICK" => self.follows(index, &["DELETE", "LOW_PRIORITY"]),
            "VALUE" => is_call && self.level.next == Role::TableAlias,
            "JSON_TABLE" => is_call,
            _ => false,
        }
    }

    fn keyword(&mut self, index: usize) {
        let is_call = self.kind(index + 1) == Some(TokenKind::LeftParen);
        let (next, after_comma) = (self.level.next, self.level.after_comma);
        let in_tables = after_comma == Role::Table;
        let word = self.tokens[index].name.to_ascii_uppercase();
        (self.level.next, self.level.after_comma) = match word.as_str() {
            "SELECT" => {
                self.level.scope = self.new_scope(Some(self.level.base));
                self.level.is_statement = true;
                (Role::Other, Role::Other)
            }
            // In an index hint, such as USE INDEX FOR ORDER BY.
            "JOIN" | "ORDER" | "GROUP" if self.follows(index, &["FOR"]) => (Role::Other, after_comma),
            "UPDATE" | "DELETE" if self.follows(index, &["FOR", "KEY", "ON"]) => (Role::Other, Role::Other),
            "DELETE" => {
                self.level.is_statement = true;
                (Role::Reference, Role::Reference)
            }
            "SHOW" | "VALUES" if !is_call => {
                self.level.is_statement = true;
                (Role::Other, Role::Other)
            }
            "TABLE" => {
                self.level.is_statement = true;
                (Role::Table, Role::Table)
            }
            "UPDATE" | "TABLES" | "VIEW" => (Role::Table, Role::Table),
            "FROM" if self.level.is_statement => (Role::Table, Role::Table),
            "JOIN" | "STRAIGHT_JOIN" | "TO" if in_tables => (Role::Table, Role::Table),
            "USING" if in_tables && !is_call => (Role::Table, Role::Table),
            "INSERT" | "REPLACE" | "TRUNCATE" | "DESCRIBE" if !is_call => (Role::Table, Role::Other),
            "REFERENCES" => (Role::Table, after_comma),
            "LIKE" if next == Role::TableAlias => (Role::Table, Role::Other),
            // CREATE INDEX i ON t, DROP INDEX i ON t.
            "ON" if self.follows(index.saturating_sub(1), &["INDEX"]) => (Role::Table, Role::Other),
            "OF" if !is_call => (Role::Reference, Role::Reference),
            "WITH" => (Role::CommonTable, Role::CommonTable),
            "RECURSIVE" => (Role::RecursiveCommonTable, Role::RecursiveCommonTable),
            "INTO" if next != Role::Table => (Role::Other, Role::Other),
            "WHERE" | "SET" | "GROUP" | "HAVING" | "WINDOW" | "ORDER" | "LIMIT" | "VALUES" | "VALUE"
            | "UNION" | "EXCEPT" | "INTERSECT" => (Role::Other, Role::Other),
            "AS" | "PARTITION" | "INTO" | "IGNORE" | "LOW_PRIORITY" | "HIGH_PRIORITY" | "DELAYED"
            | "QUICK" | "IF" | "NOT" | "EXISTS" | "LATERAL" | "JSON_TABLE" => (next, after_comma),
            _ => (Role::Other, after_comma),
        };
    }

    fn name(&mut self, first: usize) -> usize {
        let mut parts = vec![first];
        let mut end = first + 1;
        let mut has_star = false;
        while self.kind(end) == Some(TokenKind::Period) {
            match self.kind(end + 1) {
                Some(TokenKind::Word | TokenKind::QuotedName) => parts.push(end + 1),
                _ => has_star = true,
            }
            end += 2;
        }
        let is_routine = self.kind(end) == Some(TokenKind::LeftParen) || self.follows(first, &["CALL"]);
        let (role, scope) = (std::mem::take(&mut self.level.next), self.level.scope);
        let spelling = self.tokens[first].name.clone();
        match (role, parts.as_slice()) {
            (Role::Table, &[table]) => self.table(None, table),
            (Role::Table, &[database, table]) => self.table(Some(database), table),
            (Role::TableAlias | Role::DerivedAlias, &[alias]) => {
                if role == Role::TableAlias {
                    self.scopes[scope].tables.pop();
                }
                self.scopes[scope].tables.push(DeclaredTable { name: spelling, alias: Some(alias) });
            }
            (Role::CommonTable | Role::RecursiveCommonTable, _)
                if !is_routine && !self.is_word(end, &["AS"]) =>
            {
                // WITH ROLLUP, WITH QUERY EXPANSION.
                self.level.after_comma = Role::Other;
            }
            (Role::CommonTable, _) => self.level.pending_common_table = Some(spelling),
            (Role::RecursiveCommonTable, _) => self.scopes[self.level.base].common_tables.push(spelling),
            (_, &[database, _]) if is_routine => self.database(database),
            _ => {
                let names_table = has_star || role == Role::Reference;
                match parts[..parts.len() - usize::from(!names_table)] {
                    [table] => self.qualifiers.push((table, scope)),
                    [database, table] => self.qualified_reference(database, table),
                    _ => {}
                }
            }
        }
        end
    }

    fn table(&mut self, database: Option<usize>, table: usize) {
        let typed = &self.tokens[table].name;
        let common = self
            .visible_scopes(self.level.scope)
            .flat_map(|scope| &self.scopes[scope].common_tables)
            .find(|name| database.is_none() && same_name(name, typed))
            .cloned();
        let name = common.or_else(|| self.stored_table(database, table)).unwrap_or_else(|| {
            let home = database.map_or(self.home, |database| self.tokens[database].name.as_str());
            let key = (home.to_lowercase(), typed.to_lowercase());
            self.missing_tables.entry(key).or_insert_with(|| typed.clone()).clone()
        });
        if let Some(database) = database {
            self.database(database);
        }
        self.edits.insert(table, name.clone());
        self.scopes[self.level.scope].tables.push(DeclaredTable { name, alias: None });
        self.level.next = Role::TableAlias;
    }

    fn qualified_reference(&mut self, database: usize, table: usize) {
        self.database(database);
        if let Some(name) = self.stored_table(Some(database), table) {
            self.edits.insert(table, name);
        }
        self.qualifiers.push((table, self.level.scope));
    }

    fn database(&mut self, token: usize) {
        let typed = &self.tokens[token].name;
        let name = match self.schema.database(typed) {
            _ if is_lower_case_schema(typed) => typed.to_lowercase(),
            Some(database) if !is_information_schema(typed) => database.name.to_string(),
            _ => return,
        };
        self.edits.insert(token, name);
    }

    fn stored_table(&self, database: Option<usize>, table: usize) -> Option<String> {
        let home = database.map_or(self.home, |database| self.tokens[database].name.as_str());
        let typed = &self.tokens[table].name;
        // The name of a file is case-sensitive here too.
        if is_information_schema(home) || home == FILE_DATABASE {
            return Some(typed.clone());
        }
        let stored = &self.schema.table(home, typed)?.name;
        Some(if is_lower_case_schema(home) { stored.lower() } else { stored.as_str() }.to_owned())
    }

    fn resolve_qualifiers(&mut self) {
        let qualifiers = std::mem::take(&mut self.qualifiers);
        // Here an inner alias `t` hides an outer `T`. MySQL does the same only if they are spelled alike.
        for &(token, scope) in &qualifiers {
            let candidates = self.candidates(token, scope);
            let typed = &self.tokens[token].name;
            if let Some(&(inner, position)) = candidates.first()
                && let Some(alias) = self.scopes[inner].tables[position].alias
                && candidates.iter().any(|&(outer, at)| self.scopes[outer].tables[at].name == *typed)
            {
                self.scopes[inner].tables[position].name.clone_from(typed);
                self.edits.insert(alias, typed.clone());
            }
        }
        for (token, scope) in qualifiers {
            let candidates = self.candidates(token, scope);
            let Some(&(inner, position)) = candidates.first() else { continue };
            let current = self.edits.get(&token).unwrap_or(&self.tokens[token].name);
            // Tables of two databases can differ only in case.
            if self.scopes[inner].tables.iter().all(|table| table.name != *current) {
                self.edits.insert(token, self.scopes[inner].tables[position].name.clone());
            }
        }
    }

    /// Returns the scope and position of each table that a qualifier can mean, innermost first.
    fn candidates(&self, token: usize, scope: usize) -> Vec<(usize, usize)> {
        let mut found = Vec::new();
        for scope in self.visible_scopes(scope) {
            let tables = self.scopes[scope].tables.iter().enumerate();
            let matching = tables.filter(|(_, table)| same_name(&table.name, &self.tokens[token].name));
            found.extend(matching.map(|(position, _)| (scope, position)));
        }
        found
    }

    fn visible_scopes(&self, scope: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(scope), |scope| self.scopes[*scope].parent)
    }

    fn new_scope(&mut self, parent: Option<usize>) -> usize {
        self.scopes.push(Scope { parent, ..Scope::default() });
        self.scopes.len() - 1
    }

    fn kind(&self, index: usize) -> Option<TokenKind> {
        self.tokens.get(index).map(|token| token.kind)
    }

    fn is_word(&self, index: usize, words: &[&str]) -> bool {
        self.tokens.get(index).is_some_and(|token| is_word(token, words))
    }

    fn follows(&self, index: usize, words: &[&str]) -> bool {
        index.checked_sub(1).is_some_and(|previous| self.is_word(previous, words))
    }
}

/// Whether a token is one of these words, without quotes.
pub(crate) fn is_word(token: &Token, words: &[&str]) -> bool {
    matches!(token.kind, TokenKind::Word | TokenKind::Reserved)
        && words.iter().any(|word| token.name.eq_ignore_ascii_case(word))
}

fn same_name(left: &str, right: &str) -> bool {
    left.eq_ignore_ascii_case(right) || (!left.is_ascii() && left.to_lowercase() == right.to_lowercase())
}

/// MySQL ignores the case of this database and its tables.
pub(crate) fn is_information_schema(database: &str) -> bool {
    database.eq_ignore_ascii_case("information_schema")
}

/// Whether this is a system database whose names are all in lower case in MySQL.
pub(crate) fn is_lower_case_schema(database: &str) -> bool {
    ["mysql", "sys", "performance_schema"].iter().any(|name| database.eq_ignore_ascii_case(name))
}
