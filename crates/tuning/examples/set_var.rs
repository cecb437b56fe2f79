//! Sets a variable for the duration of one statement.

use tidewater_parser::{ParseError, parse_one};
use tidewater_statement::WarningList;
use tidewater_sysvars::{GlobalVariables, SessionVariables};
use tidewater_tuning::HintedVariables;

fn main() -> Result<(), ParseError> {
    let (mut vars, mut hinted) =
        (SessionVariables::new(&GlobalVariables::new("8.4.0")), HintedVariables::default());
    for sql in ["SELECT /*+ SET_VAR(sql_select_limit = 3) */ * FROM t", "SELECT * FROM t"] {
        hinted.follow(&mut vars, &WarningList::default(), &parse_one(sql, &Default::default())?.statement);
        println!("{sql}: sql_select_limit = {}", vars.by_name("sql_select_limit"));
    }
    Ok(())
}
