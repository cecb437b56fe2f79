//! Refuses DROP TABLE while a variable is on, and prints the duration of every statement.

use std::sync::Arc;

use tidewater_embedded::blocking::Database;
use tidewater_embedded::extensions::{
    Admission, StatementInfo, StatementKind, StatementObserver, StatementRecord, Variable,
};
use tidewater_embedded::{Error, ErrorCode, Extensions, OpenOptions, SqlError};

struct ProtectTables(Variable);

impl StatementObserver for ProtectTables {
    fn admit(&self, statement: &StatementInfo<'_>) -> Admission {
        if statement.kind == StatementKind::DropTable && *self.0.value() == "ON" {
            return Admission::Refuse(SqlError::with(ErrorCode::OptionPreventsStatement, &[&self.0.name()]));
        }
        Admission::Run
    }

    fn finish(&self, record: &StatementRecord<'_>) {
        let outcome = record.error.map_or("OK", |error| &error.message);
        println!("{} ({} us): {outcome}", record.statement.normalized().text, record.cost.total_nanos / 1000);
    }
}

pub(crate) fn main() -> Result<(), Error> {
    let (mut extensions, switch) = (Extensions::default(), Variable::boolean("protect_tables", true));
    extensions.add_variable(&switch).add_observer(Arc::new(ProtectTables(switch)));

    let database = Database::open_with_extensions(OpenOptions::default(), extensions)?;
    let mut connection = database.connect()?;
    connection.execute("CREATE TABLE test.t (id INT)", ())?;
    assert!(connection.execute("DROP TABLE test.t", ()).is_err());
    connection.execute("SET GLOBAL protect_tables = OFF", ())?;
    connection.execute("DROP TABLE test.t", ())?;
    Ok(())
}
