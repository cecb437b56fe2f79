//! Plans queries, and checks that only the one with a matching condition uses an index.

use tidewater_catalog::{DbInfo, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, TableId};
use tidewater_expr::EvalContext;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_planner::{PlanContext, PlannerVars, explain, plan};
use tidewater_stats::PseudoStats;
use tidewater_types::FieldType;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut orders = TableInfo::new(TableId(1), "orders");
    orders.add_column("total", FieldType::int());
    orders.add_column("customer", FieldType::int());
    orders.add_index("by_customer", &["customer"]);
    let mut schema = InfoSchemaBuilder::new();
    schema.put_database(DbInfo::new(DbId(1), "shop")).put_table(DbId(1), orders);
    let context = PlanContext {
        info_schema: &schema.build(1),
        stats: &PseudoStats,
        current_db: Some("shop"),
        eval: &EvalContext::default(),
        param_types: &[],
        vars: PlannerVars::default(),
        dirty_tables: &|_| false,
        system_variable: &|_, _| None,
    };
    let uses_index = |sql| -> Result<bool, Box<dyn std::error::Error>> {
        let statement = parse_one(sql, &ParserOptions::default())?.statement;
        Ok(explain(&plan(&statement, &context)?.root)
            .iter()
            .any(|row| row.access_object.contains("by_customer")))
    };
    assert!(uses_index("SELECT total FROM orders WHERE customer = 7")?);
    assert!(!uses_index("SELECT customer FROM orders WHERE total = 7")?);
    assert!(uses_index("SELECT missing FROM orders").is_err());
    Ok(())
}
