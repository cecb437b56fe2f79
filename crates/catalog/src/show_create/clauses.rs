//! Single clauses of a table definition, for composing ALTER TABLE statements.

use tidewater_types::{Collation, ConvertContext, SqlMode, TimeZone};

use super::{Printer, ShowCreateOptions, escape, partition, quote_identifier};
use crate::{ColumnInfo, ForeignKeyInfo, IndexInfo, PartitionInfo, TableInfo};

fn print(table: &TableInfo, clause: impl FnOnce(&Printer<'_>) -> String) -> String {
    let context = &ConvertContext { time_zone: TimeZone::utc(), ..ConvertContext::new(SqlMode::empty()) };
    clause(&Printer { database: None, table, options: ShowCreateOptions::default(), context, encryption: "" })
        .trim_start()
        .to_owned()
}

impl ColumnInfo {
    /// Returns the column definition, with an explicit collation and a TIMESTAMP default in UTC.
    pub fn clause(&self) -> String {
        let mut table = TableInfo::new(tidewater_codec::TableId(0), "");
        table.collation = Collation::Binary.name().to_owned();
        table.charset.clone_from(&table.collation);
        print(&table, |printer| printer.column(self))
    }
}

impl IndexInfo {
    /// Returns the definition of this index of `table`.
    pub fn clause(&self, table: &TableInfo) -> String {
        print(table, |printer| printer.index(self))
    }
}

impl ForeignKeyInfo {
    /// Returns the definition of this constraint in a table of `database`.
    pub fn clause(&self, database: &str) -> String {
        self.definition(Some(database), ",", &|name| quote_identifier(name.as_str(), '`'))
    }
}

impl PartitionInfo {
    /// Returns the PARTITION BY clause.
    pub fn clause(&self) -> String {
        partition::clause(self, '`').trim_start().to_owned()
    }

    /// Returns the definition of each partition.
    pub fn definition_clauses(&self) -> Vec<String> {
        self.definitions.iter().map(|definition| partition::line(self.method, definition, '`')).collect()
    }
}

impl TableInfo {
    /// Returns the COMMENT option, even if it is empty.
    pub fn comment_clause(&self) -> String {
        format!("COMMENT='{}'", escape(self.comment.as_bytes()))
    }
}
