//! Lists the metadata locks that a statement needs.

use std::sync::Arc;

use tidewater_catalog::{DbInfo, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, TableId};
use tidewater_expr::EvalContext;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_planner::{PlanContext, PlannerVars, plan};
use tidewater_statement::Planned;
use tidewater_stats::PseudoStats;
use tidewater_types::FieldType;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut schema = InfoSchemaBuilder::new();
    schema.put_database(DbInfo::new(DbId(1), "shop"));
    for (id, name) in [(1, "orders"), (2, "archive")] {
        let mut table = TableInfo::new(TableId(id), name);
        table.add_column("id", FieldType::int());
        schema.put_table(DbId(1), table);
    }
    let schema = Arc::new(schema.build(1));
    let context = PlanContext {
        info_schema: &schema,
        stats: &PseudoStats,
        current_db: Some("shop"),
        eval: &EvalContext::default(),
        param_types: &[],
        vars: PlannerVars::default(),
        dirty_tables: &|_| false,
        system_variable: &|_, _| None,
    };
    let parsed = parse_one("INSERT INTO archive SELECT * FROM orders", &ParserOptions::default())?;
    let planned = Planned::new(plan(&parsed.statement, &context)?, Arc::clone(&schema));
    for (table, mode) in tidewater_locks::tables_of(&planned, Some(&schema)) {
        println!("{}: {mode:?}", table.name);
    }
    Ok(())
}
