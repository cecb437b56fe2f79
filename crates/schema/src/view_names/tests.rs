use tidewater_catalog::{DbInfo, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, TableId};
use tidewater_parser::ast::Statement;

use super::pin_names;
use crate::testing::{build, parse};

#[track_caller]
fn check(query: &str, expected: &str) {
    let mut schema = InfoSchemaBuilder::new();
    schema.put_database(DbInfo::new(DbId(1), "d"));
    for (id, table) in (1..).zip(["t (a INT, b INT, h INT INVISIBLE)", "u (c INT, a INT)", "w (x INT)"]) {
        schema.put_table(DbId(1), TableInfo { id: TableId(id), ..build(&format!("CREATE TABLE {table}")) });
    }
    let Statement::Query(mut query) = parse(query) else { panic!("not a query") };
    pin_names(&mut query, &schema.build(1), "d");
    assert_eq!(Statement::Query(query).to_string(), parse(expected).to_string());
}

#[test]
fn wildcards_are_expanded_in_every_block() {
    check("TABLE w UNION SELECT * FROM w AS v", "SELECT d.w.x FROM w UNION SELECT v.x FROM w AS v");
    check("SELECT * FROM (SELECT * FROM t) q", "SELECT q.a, q.b FROM (SELECT d.t.a, d.t.b FROM t) q");
    check(
        "SELECT *, t.* FROM t RIGHT JOIN u USING (a)",
        "SELECT d.u.a, d.u.c, d.t.b, d.t.a, d.t.b FROM t RIGHT JOIN u USING (a)",
    );
}

#[test]
fn exists_keeps_its_wildcard() {
    check(
        "SELECT b FROM t WHERE EXISTS (SELECT * FROM u WHERE c = h)",
        "SELECT b FROM t WHERE EXISTS (SELECT * FROM u WHERE d.u.c = d.t.h)",
    );
}

#[test]
fn a_natural_join_names_its_columns() {
    check("SELECT a FROM t NATURAL JOIN u", "SELECT d.t.a FROM t JOIN u USING (a)");
    check("SELECT 1 FROM t NATURAL LEFT JOIN w", "SELECT 1 FROM t LEFT JOIN w ON 1");
    check("SELECT * FROM t NATURAL RIGHT JOIN w", "SELECT d.w.x, d.t.a, d.t.b FROM t RIGHT JOIN w ON 1");
}

#[test]
fn a_name_that_means_an_item_stays_unqualified() {
    check(
        "SELECT SUM(b) AS b FROM t, w GROUP BY x HAVING b > MAX(b) ORDER BY b, x, -x",
        "SELECT SUM(d.t.b) AS b FROM t, w GROUP BY d.w.x HAVING b > MAX(d.t.b) ORDER BY b, d.w.x, -d.w.x",
    );
}

#[test]
fn a_recursion_has_the_columns_of_its_first_block() {
    check(
        "WITH RECURSIVE r AS (SELECT 1 AS n UNION SELECT x FROM r, w WHERE x > n) TABLE r",
        "WITH RECURSIVE r AS (SELECT 1 AS n UNION SELECT d.w.x FROM r, w WHERE d.w.x > r.n) SELECT r.n FROM r",
    );
}

#[test]
fn names_beside_an_unknown_table_are_unchanged() {
    let query = "SELECT *, b FROM t, w NATURAL JOIN missing";
    check(query, query);
}
