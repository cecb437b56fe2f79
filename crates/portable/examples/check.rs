//! Checks whether MySQL can hold a table.
//!
//! ```text
//! cargo run -p tidewater-portable --example check
//! ```

use tidewater_catalog::{InfoSchemaBuilder, TableInfo};
use tidewater_codec::TableId;
use tidewater_types::FieldType;

fn main() {
    let mut table = TableInfo::new(TableId(1), "wide");
    for number in 0..300 {
        table.add_column(format!("c{number}").as_str(), FieldType::json());
    }
    let schema = InfoSchemaBuilder::new().build(1);
    for incompatibility in tidewater_portable::check_table(&schema, "shop", &table) {
        println!("{incompatibility}");
    }
}
