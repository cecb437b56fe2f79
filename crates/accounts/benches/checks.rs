//! The cost of a privilege check and of an account lookup among 1,000 accounts.

use std::hint::black_box;
use std::sync::Arc;

use criterion::Criterion;
use tidewater_accounts::{Accounts, Context, Privileges, Rights};

fn main() {
    let users: Vec<_> = (0..1000).map(|number| format!("u{number} IDENTIFIED BY 'p'")).collect();
    let sql = format!("GRANT SELECT ON shop.* TO {}", users.join(", "));
    let grant = tidewater_parser::parse_one(&sql, &Default::default()).expect("valid SQL").statement;
    let schema = tidewater_catalog::InfoSchemaBuilder::new().build(0);
    let context = Context::new(&schema, tidewater_sysvars::GlobalVariables::new("").values(), 0, &|| 7);
    let accounts =
        Arc::new(Arc::new(Accounts::default()).execute(&context, &grant).expect("a valid grant").0);
    let privileges = Privileges::new(Arc::clone(&accounts), Some(("u500".into(), "%".into())), &[]);

    let mut criterion = Criterion::default().configure_from_args();
    criterion.bench_function("check_table_privilege", |bencher| {
        bencher.iter(|| privileges.has_table(black_box("shop"), "orders", Rights::SELECT));
    });
    criterion.bench_function("find_login_account", |bencher| {
        bencher.iter(|| accounts.matching(black_box("u500"), "10.0.0.7"));
    });
    criterion.final_summary();
}
