//! The checks against a session in memory.

use std::sync::Arc;

use tidewater_accounts::{Accounts, Privileges};
use tidewater_catalog::{DbInfo, InfoSchema, InfoSchemaBuilder, TableInfo};
use tidewater_checks::{SessionView, check_settings, check_state};
use tidewater_codec::{DbId, TableId};
use tidewater_parser::parse_one;
use tidewater_statement::Names;
use tidewater_sysvars::{GlobalVariables, SessionVariables};
use tidewater_types::FieldType;

struct Session {
    globals: GlobalVariables,
    vars: SessionVariables,
}

impl Session {
    fn with(switch: &str) -> Self {
        let globals = GlobalVariables::new("8.4.0");
        let mut vars = SessionVariables::new(&globals);
        vars.set_known("tidewater_strict_queries", "ON");
        vars.set_known(switch, "ON");
        Self { globals, vars }
    }

    fn error(&self, sql: &str) -> Option<u16> {
        let statement = parse_one(sql, &Default::default()).unwrap().statement;
        check_settings(self, &statement).and(check_state(self, &statement)).err().map(|error| error.code)
    }
}

impl SessionView for Session {
    fn vars(&self) -> &SessionVariables {
        &self.vars
    }
    fn globals(&self) -> &GlobalVariables {
        &self.globals
    }
    fn is_internal(&self) -> bool {
        false
    }
    fn names(&self) -> Names {
        Names::new(Privileges::new(self.accounts(), None, &[]), Some("test".into()))
    }
    fn accounts(&self) -> Arc<Accounts> {
        Arc::default()
    }
    fn schema(&self) -> Arc<InfoSchema> {
        self.stored_schema()
    }
    fn stored_schema(&self) -> Arc<InfoSchema> {
        let (mut schema, mut table) = (InfoSchemaBuilder::new(), TableInfo::new(TableId(1), "t"));
        table.add_column("a", FieldType::int());
        table.add_column("b", FieldType::int());
        table.add_index("ab", &["a", "b"]);
        schema.put_database(DbInfo::new(DbId(1), "test")).put_table(DbId(1), table);
        Arc::new(schema.build(1))
    }
    fn has_temporary_table(&self, _: &str, table: &str) -> bool {
        table == "scratch"
    }
    fn in_transaction(&self) -> bool {
        false
    }
    fn in_read_only_transaction(&self) -> bool {
        false
    }
}

#[test]
fn settings_forbid_statements() {
    for (switch, sql, error) in [
        ("sql_safe_updates", "DELETE FROM t WHERE a = 1", None),
        ("sql_safe_updates", "DELETE FROM t WHERE b = 1", Some(1175)),
        ("sql_safe_updates", "UPDATE t SET a = 1 LIMIT 1", None),
        ("sql_require_primary_key", "CREATE TABLE u LIKE t", Some(3750)),
        ("sql_require_primary_key", "CREATE TABLE u (a INT PRIMARY KEY)", None),
        ("transaction_read_only", "DROP TABLE t", Some(1792)),
        ("transaction_read_only", "SELECT * FROM scratch FOR UPDATE", None),
    ] {
        assert_eq!(Session::with(switch).error(sql), error, "{sql}");
    }
}
