//! Creates an account in memory, grants it a privilege and checks it.

use std::sync::Arc;

use tidewater_accounts::{Accounts, Context, Privileges, Rights};
use tidewater_catalog::InfoSchemaBuilder;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_sysvars::GlobalVariables;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let schema = InfoSchemaBuilder::new().build(0);
    // A server passes the current time and a random number generator.
    let context = Context::new(&schema, GlobalVariables::new("8.4.0").values(), 0, &|| 7);
    let mut accounts = Arc::new(Accounts::default());
    for sql in ["CREATE USER app", "GRANT SELECT ON shop.* TO app"] {
        let statement = parse_one(sql, &ParserOptions::default())?.statement;
        accounts = Arc::new(accounts.execute(&context, &statement)?.0);
    }
    let app = Privileges::new(accounts, Some(("app".into(), "%".into())), &[]);
    assert!(app.has_table("shop", "orders", Rights::SELECT));
    assert!(!app.has_table("shop", "orders", Rights::DELETE));
    println!("{}", app.show_grants(None, &[])?.1.join("\n"));
    Ok(())
}
