//! A small shop schema without statistics.

use tidewater_advisor::{Advice, Options, Query, advise};
use tidewater_catalog::{DbInfo, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, TableId};
use tidewater_parser::parse_one;
use tidewater_planner::PlanContext;
use tidewater_types::{FieldType, TypeCode};

/// Returns the advice for statements that are separated by semicolons.
pub fn advice_for(sql: &str, options: &Options) -> Advice {
    let mut schema = InfoSchemaBuilder::new();
    schema.put_database(DbInfo::new(DbId(1), "shop"));
    for (id, name, columns) in
        [(1, "orders", "id customer status day total"), (2, "items", "id order_id sku a`b")]
    {
        let mut table = TableInfo::new(TableId(id), name);
        for column in columns.split(' ') {
            table.add_column(column, FieldType::int());
        }
        table.add_column("note", FieldType::new(TypeCode::Blob));
        table.add_index("idx_note", &["id"]).invisible = name == "items";
        schema.put_table(DbId(1), table);
    }
    let query = |sql| Query::new(Some("shop"), parse_one(sql, &Default::default()).expect("valid SQL"));
    let context = PlanContext {
        info_schema: &schema.build(1),
        stats: &tidewater_stats::PseudoStats,
        current_db: None,
        eval: &Default::default(),
        param_types: &[],
        vars: Default::default(),
        dirty_tables: &|_| false,
        system_variable: &|_, _| None,
    };
    advise(&context, &sql.split(';').map(query).collect::<Vec<_>>(), options)
        .expect("nothing kills the search")
}
