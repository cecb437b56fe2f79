//! Registers a table and prints the columns of its cluster form.

use tidewater_catalog::InfoSchemaBuilder;
use tidewater_sysviews::{Column, Privilege, Registry, Rows, VirtualTable};

fn main() {
    let rows = Rows::computed(|source| vec![vec![source.time(source.now_micros)]]);
    let table = VirtualTable::new("information_schema", "CLOCK", &[("TIME", Column::DateTime)], rows);
    let mut registry = Registry::clone(&Registry::built_in());
    registry.register(table.requiring(Privilege::Process).with_cluster_form());

    let mut builder = InfoSchemaBuilder::new();
    registry.add_to(&mut builder);
    let schema = builder.build(0);
    for column in &schema.table("information_schema", "cluster_clock").expect("it was derived").columns {
        println!("{} {}", column.name, column.field_type.to_sql());
    }
}
