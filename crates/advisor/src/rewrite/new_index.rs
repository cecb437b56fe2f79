//! The index that a fix needs, on a column or on an expression of it.

use std::sync::Arc;

use tidewater_catalog::{TableInfo, quote_identifier};
use tidewater_types::{FieldType, TypeCode, TypeFlags};

use crate::ProposedIndex;
use crate::candidates::{KEY_BYTES_MAX, TABLE_INDEXES_MAX, is_user_table, qualified};

#[derive(Clone, PartialEq)]
pub(super) struct NewIndex {
    pub column: ProposedIndex,
    /// The text and type of an expression that is indexed instead of the column.
    expression: Option<(String, FieldType)>,
    /// An index starts with that expression already.
    pub exists: bool,
}

impl NewIndex {
    /// Returns `None` if an index already starts with the column, or if none can.
    pub fn on_column(column: ProposedIndex) -> Option<Self> {
        (has_room(&column) && column.is_valid() && !column.is_duplicate()).then_some(Self {
            column,
            expression: None,
            exists: false,
        })
    }

    /// Returns `None` if CREATE INDEX would refuse the expression, or could fail on a stored value.
    pub fn on_expression(column: ProposedIndex, sql: String) -> Option<Self> {
        let mut table = TableInfo::clone(&column.table);
        let source = table.columns[column.offsets[0]].clone();
        let offset = add_hidden_column(&mut table, &sql, FieldType::int());
        let mut generated = tidewater_planner::generated_columns(&Arc::new(table)).ok()?;
        let position = generated.iter().position(|own| own.column == offset)?;
        let value = generated.remove(position).value?;
        let is_indexed = |offset| column.table.indices.iter().any(|index| index.columns[0].offset == offset);
        let exists = generated.iter().any(|own| own.value.as_ref() == Some(&value) && is_indexed(own.column));
        let converts_text = value.contains(&|part| {
            part.as_call("cast")
                .is_some_and(|cast| cast.args[0].field_type_ref().is_string() && !cast.field_type.is_string())
        });
        let mut field_type = value.field_type();
        field_type.flags &= TypeFlags::UNSIGNED | TypeFlags::BINARY;
        let fits = match field_type.code {
            TypeCode::VarString | TypeCode::String | TypeCode::VarChar => {
                field_type.code = TypeCode::VarChar;
                (1..=KEY_BYTES_MAX)
                    .contains(&(field_type.length.max(0) as usize * field_type.charset().max_bytes()))
            }
            TypeCode::Json | TypeCode::Geometry | TypeCode::Null => false,
            _ => !field_type.is_blob(),
        };
        // An index on a function of a TIMESTAMP serves only one time zone.
        let is_allowed = !source.is_auto_increment() && source.field_type.code != TypeCode::Timestamp;
        (fits && is_allowed && !converts_text && has_room(&column)).then_some(Self {
            column,
            expression: Some((sql, field_type)),
            exists,
        })
    }

    /// Adds the index to a copy of its table, and returns the statement that does the same.
    pub fn add_to(&self, table: &mut TableInfo) -> String {
        let (_, name) = self.column.add_to(table);
        let Some((sql, field_type)) = &self.expression else { return self.column.create_statement(&name) };
        let offset = add_hidden_column(table, sql, field_type.clone());
        let hidden = table.columns[offset].name.clone();
        let part = &mut table.indices.last_mut().expect("the index was just added").columns[0];
        (part.name, part.offset, part.length) = (hidden, offset, tidewater_catalog::FULL_LENGTH);
        let table = qualified(&self.column.database, table);
        format!("CREATE INDEX {} ON {table} (({sql}))", quote_identifier(&name, '`'))
    }
}

fn has_room(index: &ProposedIndex) -> bool {
    is_user_table(&index.database, &index.table) && index.table.indices.len() < TABLE_INDEXES_MAX
}

fn add_hidden_column(table: &mut TableInfo, sql: &str, field_type: FieldType) -> usize {
    let name = format!("_V$_proposed_{}", table.max_column_id);
    let column = table.add_column(name.as_str(), field_type);
    (column.hidden, column.generated_expr) = (true, sql.to_owned());
    column.offset
}
