//! Validates the options of a group and prints their canonical form.

use tidewater_groups::GroupDefinition;
use tidewater_parser::ast::{Command, ResourceCommand};
use tidewater_parser::{ParserOptions, parse_command};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let sql = "CREATE RESOURCE GROUP reports RU_PER_SEC 500 QUERY_LIMIT (EXEC_ELAPSED '90s' ACTION KILL)";
    if let Command::Resource(ResourceCommand::Create(change)) =
        parse_command(sql, &ParserOptions::default())?.command
    {
        println!("{}", GroupDefinition::default().changed(&change)?);
    }
    Ok(())
}
