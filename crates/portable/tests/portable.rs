//! The expected texts and limits were checked against MySQL 8.4 with `lower_case_table_names = 0`.

use tidewater_catalog::{
    DbInfo, Definer, InfoSchema, InfoSchemaBuilder, ProgramInfo, ShowCreateOptions, TableInfo, ViewInfo,
    show_create_table_of,
};
use tidewater_codec::{DbId, TableId};
use tidewater_ddl::define::{DefineContext, build_table};
use tidewater_parser::ast::Statement;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_portable::{Incompatibility, check_program, check_table, printable_program, printable_table};
use tidewater_types::ConvertContext;

fn table(id: i64, definition: &str) -> TableInfo {
    let parsed = parse_one(&format!("CREATE TABLE {definition}"), &ParserOptions::default()).unwrap();
    let Statement::CreateTable(create) = parsed.statement else { panic!("not a table: {definition}") };
    let database = DbInfo::new(DbId(1), "Shop");
    let context = DefineContext { convert: ConvertContext::default(), database: &database, clustered: true };
    let table = build_table(&context, &create).unwrap_or_else(|error| panic!("{definition}: {error}"));
    TableInfo { id: TableId(id), ..table }
}

fn schema() -> InfoSchema {
    let mut builder = InfoSchemaBuilder::new();
    builder.put_database(DbInfo::new(DbId(1), "Shop"));
    for (id, definition) in (10..).zip([
        "Orders (id INT PRIMARY KEY, k INT, KEY (k))",
        "Audit (id INT, CONSTRAINT fk FOREIGN KEY (id) REFERENCES Orders (id))",
        "t (id INT)",
    ]) {
        builder.put_table(DbId(1), table(id, definition));
    }
    builder.build(1)
}

fn view(select: &str) -> TableInfo {
    let view = ViewInfo {
        algorithm: 0,
        definer: Definer { user: "root".into(), host: "%".into() },
        security: 0,
        select: select.to_owned(),
        check_option: 0,
        columns: vec!["c".into()],
    };
    TableInfo { view: Some(view), ..TableInfo::new(TableId(100), "v") }
}

fn procedure(body: &str) -> ProgramInfo {
    ProgramInfo {
        name: "p".into(),
        definer: Definer { user: "root".into(), host: "%".into() },
        parameter_text: "()".into(),
        body: body.into(),
        ..ProgramInfo::default()
    }
}

fn printed_query(view: &TableInfo) -> String {
    printable_table(&schema(), "Shop", view).view.unwrap().select
}

#[track_caller]
fn assert_reports(input: &str, found: &[Incompatibility], expected: &str) {
    let found: Vec<_> = found.iter().map(ToString::to_string).collect();
    let is_expected = match found.as_slice() {
        [] => expected.is_empty(),
        [only] => !expected.is_empty() && only.starts_with(expected),
        _ => false,
    };
    assert!(is_expected, "{input}: expected {expected:?}, found {found:?}");
}

#[test]
fn views_stored_by_earlier_releases_print_in_mysql_syntax() {
    for (stored, expected) in [
        ("SELECT GROUP_CONCAT(`s` SEPARATOR _UTF8MB4', ')", "SELECT GROUP_CONCAT(`s` SEPARATOR ', ')"),
        ("SELECT `j` ->> _UTF8MB4'$.a'", "SELECT `j` ->> '$.a'"),
        (
            "SELECT JSON_VALUE(`j`, _UTF8MB4'$.a', CAST(NULL AS SIGNED), _UTF8MB4'default', -1, _UTF8MB4'null', NULL)",
            "SELECT JSON_VALUE(`j`, _UTF8MB4'$.a' RETURNING SIGNED DEFAULT -1 ON EMPTY)",
        ),
        (
            "SELECT CAST(`a` AT TIME ZONE _UTF8MB4'+00:00' AS DATETIME)",
            "SELECT CAST(`a` AT TIME ZONE '+00:00' AS DATETIME)",
        ),
        ("SELECT `a` IS TRUE=1,`s` LIKE `a`+1", "SELECT (`a` IS TRUE)=1,`s` LIKE (`a`+1)"),
        ("SELECT SQL_CACHE 1 UNION SELECT 2", "SELECT 1 UNION SELECT 2"),
        (
            "SELECT 1 IN (SELECT `id` FROM `shop`.`orders` LIMIT 1)",
            "SELECT 1 IN (SELECT * FROM (SELECT `id` FROM `Shop`.`Orders` LIMIT 1) AS `_limited`)",
        ),
        (
            "SELECT `d`.`a ` AS `a ` FROM (SELECT 1 AS `a `,2 AS `name_exp_1`) AS `d`",
            "SELECT `d`.`Name_exp_2` AS `Name_exp_2` FROM (SELECT 1 AS `Name_exp_2`,2 AS `name_exp_1`) AS `d`",
        ),
        (&format!("SELECT 1 AS `{}`", "x".repeat(65)), "SELECT 1 AS `Name_exp_1`"),
    ] {
        assert_eq!(printed_query(&view(stored)), expected);
        assert_eq!(printed_query(&view(expected)), expected);
    }
}

#[test]
fn strings_and_function_results_of_a_view_have_one_collation() {
    let stored = "SELECT MONTHNAME(`d`)=_UTF8MB4'may'";
    for (collation, expected) in
        [("utf8mb4_0900_ai_ci", stored), ("utf8mb4_general_ci", "SELECT MONTHNAME(`d`)='may'")]
    {
        let view = TableInfo { charset: "utf8mb4".into(), collation: collation.into(), ..view(stored) };
        assert_eq!(printed_query(&view), expected);
    }
}

/// `{typed|printed}` marks a name that changes.
#[test]
fn names_are_spelled_as_they_are_stored_or_declared() {
    let schema = schema();
    for case in [
        "INSERT INTO {audit|Audit} (id) VALUES (NEW.id) /* audit */",
        "INSERT IGNORE `{audit|Audit}` VALUE (1) ON DUPLICATE KEY UPDATE {AUDIT|Audit}.id = 'audit'",
        "REPLACE {shop|Shop}.{audit|Audit} SELECT {T|t}.* FROM {T|t}, {orders|Orders} o WHERE {O|o}.k",
        "SELECT audit, EXTRACT(DAY FROM orders) INTO audit, orders FROM t ORDER BY 1, audit",
        "SELECT orders.id FROM Orders orders UNION SELECT X.id FROM t X UNION SELECT x.id FROM t x",
        "SELECT {SHOP|Shop}.{ORDERS|Orders}.id, {shop|Shop}.f(1) FROM {orders|Orders} FOR UPDATE OF {ORDERS|Orders}",
        "SELECT 1 FROM (t a JOIN {audit|Audit} ON {A|a}.id) JOIN (SELECT 1 n) D ON {d|D}.n, {orders|Orders}",
        "SELECT 1 FROM t USE INDEX FOR ORDER BY (audit), {audit|Audit} PARTITION (p0) AS b WHERE {B|b}.id",
        "SELECT {J|j}.n FROM t, JSON_TABLE({T|t}.id, '$' COLUMNS (n FOR ORDINALITY)) j",
        "SELECT 1 FROM t X WHERE EXISTS (SELECT 1 FROM Orders {x|X} WHERE X.id = {x|X}.k)",
        "WITH orders AS (SELECT * FROM {orders|Orders}), c (n) AS (TABLE {ORDERS|orders}) SELECT {C|c}.n FROM {C|c}",
        "WITH RECURSIVE R AS (SELECT 1 UNION SELECT 1 FROM {r|R}) SELECT * FROM {r|R}",
        "UPDATE {orders|Orders}, t SET {ORDERS|Orders}.k = 1, audit = 2",
        "DELETE {O|o}, {T|t} FROM {orders|Orders} o JOIN t USING (audit)",
        "CREATE TEMPORARY TABLE Tmp LIKE {audit|Audit}; TRUNCATE {tmp|Tmp}; DROP TABLE IF EXISTS {TMP|Tmp}, {T|t}",
        "CALL {shop|Shop}.p; SELECT 1 FROM {MYSQL|mysql}.user, INFORMATION_SCHEMA.TABLES WHERE {tables|TABLES}.x",
    ] {
        let [typed, printed] = [0, 1].map(|side| {
            let pieces = case.split(['{', '}']);
            pieces.map(|piece| piece.split('|').nth(side).unwrap_or(piece)).collect::<String>()
        });
        assert_eq!(printable_program(&schema, "Shop", &procedure(&typed)).body, printed);
        assert_eq!(printable_program(&schema, "Shop", &procedure(&printed)).body, printed);
    }
}

#[test]
fn tables_print_their_parents_and_stored_expressions_for_mysql() {
    let mut child = table(
        100,
        "c (p INT, j JSON, g INT AS (p), b TEXT DEFAULT (''), FOREIGN KEY (p) REFERENCES orders (id))",
    );
    child.columns[2].generated_expr =
        "json_value(`j`, _utf8mb4'$', cast(null as signed), _utf8mb4'null', null, _utf8mb4'error', null)"
            .into();
    let child = printable_table(&schema(), "Shop", &child);
    let text = show_create_table_of("Shop", &child, ShowCreateOptions::default(), &ConvertContext::default());
    for expected in [
        "REFERENCES `Orders` (`id`)",
        "AS (json_value(`j`, _utf8mb4'$' returning signed error on error))",
        "`b` text DEFAULT ('')",
    ] {
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn tables_that_mysql_cannot_hold_are_reported() {
    let columns = |count: usize, kind: &str| {
        format!("({})", (0..count).map(|number| format!("c{number} {kind}")).collect::<Vec<_>>().join(", "))
    };
    let schema = schema();
    for (definition, expected) in [
        (columns(31, "CHAR(255) CHARACTER SET latin1").as_str(), ""),
        (&columns(32, "CHAR(255) CHARACTER SET latin1"), "stops: a row needs up to 8188 bytes"),
        (&columns(60, "CHAR(255)"), ""),
        (&columns(196, "TEXT"), ""),
        (&columns(197, "TEXT"), "stops: a row needs"),
        ("(p INT, FOREIGN KEY (p) REFERENCES Orders (id))", ""),
        ("(p INT, CONSTRAINT FK FOREIGN KEY (p) REFERENCES Orders (id))", "stops: table 'Audit' also has"),
        ("(p INT, FOREIGN KEY (p) REFERENCES Orders (k))", "differs: foreign key 'x_ibfk_1' does not refer"),
        ("(a INT, s TEXT, FULLTEXT (s)) PARTITION BY HASH (a)", "differs: a partitioned table cannot have"),
        ("(a INT, g POINT) PARTITION BY HASH (a)", "differs: a partitioned table cannot have"),
        ("(a INT, b INT AUTO_INCREMENT, PRIMARY KEY (a, b))", "differs: the AUTO_INCREMENT column 'b'"),
        ("(a DOUBLE AUTO_INCREMENT PRIMARY KEY)", "stops: the AUTO_INCREMENT column 'a'"),
        ("(db_row_id INT)", "stops: InnoDB reserves"),
        ("(`a😀` INT)", "differs: MySQL replaces"),
        ("(a CHAR(36) DEFAULT (UUID_V7()))", "stops: the default of column 'a' cannot use UUID_V7"),
        ("(j JSON, KEY k ((j->>'$.a')))", "stops: the expression of index 'k'"),
        ("(j JSON, KEY k ((CAST(j->>'$.a' AS CHAR(9)))))", ""),
    ] {
        let found = check_table(&schema, "Shop", &table(100, &format!("x {definition}")));
        assert_reports(definition, &found, expected);
    }
}

#[test]
fn views_and_programs_that_mysql_cannot_run_are_reported() {
    let schema = schema();
    for (select, expected) in [
        ("SELECT `translate`,_UTF8MB4'SM3(1)' FROM `Shop`.`t` WHERE 1 IN (SELECT 1 LIMIT 1)", ""),
        ("SELECT APPROX_COUNT_DISTINCT(`id`) FROM `Shop`.`t`", "stops: MySQL does not have APPROX_COUNT"),
        ("SELECT GROUP_CONCAT(ABS(`id`)) OVER () FROM `Shop`.`t`", "stops: MySQL does not have GROUP_CONCAT"),
        ("SELECT `_tidb_rowid` FROM `Shop`.`t`", "stops: MySQL does not have _tidb_rowid"),
        ("SELECT DEFAULT(`id`) FROM `Shop`.`t`", "stops: MySQL does not allow DEFAULT"),
        ("SELECT `k` AS `x` FROM `Orders` GROUP BY `id` HAVING `x`+`k`+`id`>MAX(`y`)", ""),
        ("SELECT 1 FROM `Orders` GROUP BY `id` HAVING `k`=1", "stops: MySQL does not allow 'k' in HAVING"),
        ("SELECT MATCH (`s`) AGAINST ('a') FROM (TABLE `t`) AS `d`", "stops: MySQL does not allow MATCH"),
        ("SELECT 1 AS `a😀`,2 AS `a😁`", "stops: 'a😁' differs from another name"),
        ("SELECT CAST(NOW() AT TIME ZONE '+00:00' AS DATETIME)", "differs: MySQL cannot read"),
    ] {
        assert_reports(select, &check_table(&schema, "Shop", &view(select)), expected);
    }
    for (body, expected) in [
        ("INSERT INTO distance (id) VALUES (Shop.translate(1))", ""),
        ("SELECT SM3('a')", "differs: MySQL does not have SM3"),
        ("DELETE FROM t WHERE id IN (SELECT id FROM Orders LIMIT 1)", "stops: MySQL does not support LIMIT"),
        ("SET @a = 1 = ANY (SELECT 1 UNION ALL (SELECT 2 LIMIT 1))", "stops: MySQL does not support LIMIT"),
        ("SELECT 1 IN (SELECT * FROM (SELECT 1 LIMIT 1) d) UNION ALL (SELECT 2 LIMIT 1)", ""),
        ("ALTER TABLE t ADD COLUMN IF NOT EXISTS a INT", "stops: MySQL does not support COLUMN IF"),
        ("SELECT * FROM 'a.csv'", "stops: MySQL does not support files"),
        ("CREATE SEQUENCE s", "stops: MySQL does not support sequences"),
    ] {
        assert_reports(body, &check_program(&procedure(body)), expected);
    }
}
