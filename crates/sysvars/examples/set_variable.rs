//! Validates and applies `SET div_precision_increment = 99`, which is out of range.

use tidewater_sysvars::{GlobalVariables, SessionVariables, check, find, unknown};
use tidewater_types::{Datum, SqlError};

fn main() -> Result<(), SqlError> {
    let mut session = SessionVariables::new(&GlobalVariables::new("8.4.0"));
    let name = "div_precision_increment";
    let id = find(name).ok_or_else(|| unknown(name))?;
    let checked = check(id.definition(), &Datum::Int(99), "99")?;
    if let Some(warning) = &checked.truncated {
        println!("warning: {warning}");
    }
    session.set(id, &checked.value);
    println!("{name} = {}", session.hot.div_precision_increment);
    Ok(())
}
