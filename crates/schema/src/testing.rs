//! Inputs for unit tests, from SQL text.

use tidewater_catalog::{DbInfo, TableInfo};
use tidewater_codec::DbId;
use tidewater_ddl::define::{DefineContext, build_table};
use tidewater_parser::ast::{CreateTable, Statement};

pub(crate) fn parse(sql: &str) -> Statement {
    tidewater_parser::parse_one(sql, &Default::default()).unwrap().statement
}

pub(crate) fn parse_create(sql: &str) -> CreateTable {
    let Statement::CreateTable(create) = parse(sql) else { panic!("not a CREATE TABLE: {sql}") };
    *create
}

pub(crate) fn build(sql: &str) -> TableInfo {
    let database = &DbInfo::new(DbId(1), "test");
    build_table(&DefineContext { convert: Default::default(), database, clustered: true }, &parse_create(sql))
        .unwrap()
}
