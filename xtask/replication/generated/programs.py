"""Statements on views and stored programs."""

from .model import MOVED, Context, quoted

EXPRESSIONS = [
    "n + 1",
    "-(-n)",
    "n - (id - 1)",
    "n DIV 2",
    "NOT (n > 3 AND id < 9)",
    "(n > 3) IS TRUE",
    "n BETWEEN 2 AND 9",
    "n NOT IN (1, 2)",
    "n << 1 | 1",
    "CASE WHEN n > 3 THEN 'é' ELSE 'it''s' END",
    "CONCAT(s, '\\\\', '%')",
    "s LIKE 'a|%' ESCAPE '|'",
    "s REGEXP '^[ab]'",
    "s = 'A'",
    "CONVERT(s USING utf8mb4) COLLATE utf8mb4_bin = 'a'",
    "TRIM(LEADING 'a' FROM s)",
    "SUBSTRING(s FROM 1 FOR 2)",
    "POSITION('a' IN s)",
    "CAST(n AS CHAR(5))",
    "CAST(n AS DECIMAL(12, 1))",
    "CHAR(65 USING utf8mb4)",
    "HEX(x'00ff')",
    "d + INTERVAL 1 DAY",
    "EXTRACT(YEAR_MONTH FROM d)",
    "TIMESTAMPDIFF(DAY, d, TIMESTAMP '2022-01-01 00:00:00')",
    "DATE_FORMAT(d, '%Y %d')",
    "COUNT(*) OVER (PARTITION BY n)",
    "SUM(id) OVER (ORDER BY id RANGE BETWEEN 1 PRECEDING AND CURRENT ROW)",
    "COALESCE(NULLIF(n, 1), NULLIF(n, 2), NULLIF(n, 3), NULLIF(n, 4), NULLIF(n, 5), 0)",
]
MYSQL_EXPRESSIONS = [
    "JSON_VALUE(JSON_OBJECT('a', n), '$.a' RETURNING SIGNED)",
    "n MEMBER OF ('[1, 2]')",
    "JSON_UNQUOTE(JSON_EXTRACT(JSON_ARRAY(n), '$[0]'))",
]
QUERIES = [
    "SELECT * FROM {t}",
    "SELECT id, n FROM {t} WHERE n > 2 WITH CHECK OPTION",
    "SELECT n, GROUP_CONCAT(id ORDER BY id DESC SEPARATOR ', ') AS ids FROM {t} GROUP BY n HAVING COUNT(*) > 0",
    "SELECT id, SUM(n) AS total FROM {t} GROUP BY id WITH ROLLUP",
    "SELECT a.id, b.n FROM {t} a LEFT JOIN {u} b ON a.n = b.id",
    "SELECT id FROM {t} a JOIN {u} b USING (id)",
    "SELECT id FROM {t} UNION ALL (SELECT id FROM {u} ORDER BY id LIMIT 2)",
    "SELECT id FROM {t} a WHERE EXISTS (SELECT 1 FROM {u} b WHERE b.n = a.id) OR id > ALL (SELECT id FROM {u})",
    "WITH w (x) AS (SELECT id FROM {t}) SELECT DISTINCT x FROM w",
    "SELECT x FROM JSON_TABLE('[1, 2]', '$[*]' COLUMNS (x INT PATH '$')) j",
]
MYSQL_QUERIES = ["SELECT j->>'$.a' AS a FROM (SELECT JSON_OBJECT('a', n) AS j FROM {t}) o"]
# `snapshot` calls each function with two strings.
FUNCTIONS = [
    "RETURNS INT DETERMINISTIC RETURN a = b",
    "RETURNS VARCHAR(30) DETERMINISTIC COMMENT 'é' RETURN CONCAT(a, 'é\\\\', b)",
    "RETURNS VARCHAR(30) DETERMINISTIC SQL SECURITY INVOKER RETURN '1' || '0'",
    "RETURNS INT NO SQL BEGIN DECLARE x VARCHAR(5) DEFAULT 'A'; /* ; */ RETURN x = a; END",
]


def create_view(c: Context) -> None:
    table = c.table()
    # A moved view cannot read a table that is not moved.
    other = c.pick(*(other for other in c.tables if other.database == table.database))
    if c.chance(0.5):
        expressions = c.random.sample([*EXPRESSIONS, *c.only(not c.is_mariadb, *MYSQL_EXPRESSIONS)], 2)
        query = f"SELECT id, {expressions[0]} AS e, {expressions[1]}{c.maybe(' AS f', 0.7)} FROM {c.ref(table)}"
    else:
        query = c.pick(*QUERIES, *c.only(not c.is_mariadb, *MYSQL_QUERIES)).format(t=c.ref(table), u=c.ref(other))
    options = c.maybe("OR REPLACE ") + c.maybe("ALGORITHM = MERGE ", 0.1) + c.maybe("SQL SECURITY INVOKER ")
    _create(c, options, "VIEW", table.database, f"AS {query}")


def create_routine(c: Context) -> None:
    database = c.any_database()
    if c.chance(0.6):
        _create(c, "", "FUNCTION", database, f"(a VARCHAR(5), b VARCHAR(5)) {c.pick(*FUNCTIONS)}")
    else:
        body = f"BEGIN SELECT COUNT(*) INTO total FROM {_in_body(c)} WHERE s <> 'é'; END"
        _create(c, "", "PROCEDURE", database, f"(IN a DECIMAL(5, 2), OUT total INT) READS SQL DATA {body}")


def create_trigger(c: Context) -> None:
    table = c.table()
    action = c.pick(
        "BEFORE INSERT ON {} FOR EACH ROW SET NEW.s = CONCAT('é', NEW.id)",
        "BEFORE UPDATE ON {} FOR EACH ROW SET NEW.n = OLD.n + 1",
        f"AFTER DELETE ON {{}} FOR EACH ROW UPDATE {_in_body(c)} SET s = 'x' WHERE id = OLD.id",
    )
    _create(c, "", "TRIGGER", table.database, action.format(c.ref(table)))


def create_event(c: Context) -> None:
    schedule = c.pick("EVERY 1 DAY STARTS '2037-01-01 00:00:00'", "AT '2037-06-01 12:00:00' ON COMPLETION PRESERVE")
    _create(c, "", "EVENT", c.any_database(), f"ON SCHEDULE {schedule} DO DELETE FROM {_in_body(c)}")


def change_program(c: Context) -> None:
    if not c.objects:
        return
    kind, database, name = c.objects.pop(c.random.randrange(len(c.objects)))
    name = c.name(database, name)
    if kind in ("VIEW", "EVENT") and c.chance(0.3):
        rename = "RENAME TABLE {} TO {}" if kind == "VIEW" else "ALTER EVENT {} RENAME TO {}"
        c.run(rename.format(name, f"{database}.{quoted(c.new_name('rx'))}"))
        return
    changes = {
        "VIEW": f"ALTER VIEW {name} AS SELECT 1 AS one",
        "FUNCTION": f"ALTER FUNCTION {name} COMMENT 'changed'",
        "PROCEDURE": f"ALTER PROCEDURE {name} SQL SECURITY INVOKER",
        "EVENT": f"ALTER EVENT {name} ON SCHEDULE EVERY 2 HOUR STARTS '2037-02-01 00:00:00'",
    }
    drop = f"DROP {kind} {c.maybe('IF EXISTS ')}{name}"
    c.run(c.pick(drop, changes.get(kind, drop)))


def _in_body(c: Context) -> str:
    """MySQL's `information_schema` garbles a name with a backtick in the body of a program."""
    tables = [table for table in c.tables if "`" not in table.name and table.database in MOVED]
    return c.ref(c.pick(*tables)) if tables else "missing"


def _create(c: Context, options: str, kind: str, database: str, definition: str) -> None:
    name = c.new_name(kind[0].lower() + "x")
    if c.run(f"CREATE {options}{kind} {c.name(database, name)} {definition}") and database in MOVED:
        c.objects.append((kind, database, name))
