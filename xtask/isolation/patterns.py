"""Application code that is correct on InnoDB, most of it only because of gap and next-key locks."""

from .actions import (
    for_each,
    if_absent,
    if_below,
    read,
    refusable,
    repeated,
    roles,
    statements,
    transaction,
    xa_transaction,
)
from .workload import CLIENTS, Pattern

LOCK_NOWAIT = 3572
READ_COMMITTED = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"


def table(columns: str, name: str = "t") -> str:
    return f"CREATE TABLE {name} (id BIGINT AUTO_INCREMENT PRIMARY KEY, g INT NOT NULL, {columns})"


def count_is(count: int, condition: str = "TRUE") -> str:
    return f"SELECT COUNT(*) = {count} FROM t WHERE g = {{g}} AND {condition}"


ITEMS = table("n INT, note VARCHAR(40), KEY (g, n)")
COPIES = table("n INT, KEY (g)", "copies")
INSERT = "INSERT INTO t (g, n) VALUES ({g}, {c})"
INSERT_NEXT = "INSERT INTO t (g, n) VALUES ({g}, {n} + 1)"
FIND = "SELECT * FROM t WHERE g = {g} FOR UPDATE"
FIND_IN_BOTH = "(SELECT g FROM t WHERE g = {g} FOR SHARE) UNION (SELECT g FROM teams WHERE g = {g} FOR SHARE)"
COUNT = "SELECT COUNT(*) FROM t WHERE g = {g}"
NUMBERED = f"SELECT COUNT(DISTINCT n) = COUNT(*) AND MAX(n) = COUNT(*) AND MAX(n) >= {CLIENTS} FROM t WHERE g = {{g}}"

# The body of a function or trigger. Its subquery locks exclusively, because the same routine writes the table.
TAKE = (
    "DECLARE taken INT; SET taken = (SELECT n FROM counters WHERE g = wanted) + 1; DO SLEEP(0.005); "
    "UPDATE counters SET n = taken WHERE g = wanted; INSERT INTO t (g, n) VALUES (wanted, taken);"
)
COUNTERS = "CREATE TABLE counters (g INT PRIMARY KEY, n INT)"
NEW_COUNTER = "INSERT IGNORE INTO counters VALUES ({g}, 0)"

# An insert waits for the range until the total is committed, so the plain read after it sees the total.
CLOSE_PERIOD = statements(read(f"{COUNT} FOR SHARE"), "INSERT INTO copies (g, n) VALUES ({g}, {n})")
POST = repeated(2, transaction(INSERT, for_each("SELECT id FROM copies WHERE g = {g}", "ROLLBACK")))
TOTAL_IS_FINAL = f"SELECT MIN(n) = ({COUNT}) FROM copies WHERE g = {{g}}"

CHECK_THEN_INSERT = [
    Pattern(
        "booking_overlap",
        [table("starts INT, ends INT, KEY (g, starts)")],
        transaction(
            if_absent(
                "SELECT id FROM t WHERE g = {g} AND starts < 20 + {c} AND ends > 10 + {c} FOR UPDATE",
                "INSERT INTO t (g, starts, ends) VALUES ({g}, 10 + {c}, 20 + {c})",
            )
        ),
        count_is(1),
    ),
    Pattern("quota_by_count", [ITEMS], transaction(if_below(2, f"{COUNT} FOR UPDATE", INSERT)), count_is(2)),
    Pattern(
        "quota_by_sum",
        [ITEMS],
        transaction(
            if_below(70, "SELECT SUM(n) FROM t WHERE g = {g} FOR SHARE", "INSERT INTO t (g, n) VALUES ({g}, 40)")
        ),
        count_is(2),
    ),
    Pattern(
        "rate_limit",
        [table("at DATETIME(6), KEY (g, at)")],
        transaction(
            if_below(
                2,
                f"{COUNT} AND at > NOW() - INTERVAL 1 HOUR LOCK IN SHARE MODE",
                "INSERT INTO t (g, at) VALUES ({g}, NOW(6))",
            )
        ),
        count_is(2),
    ),
    Pattern(
        "get_or_create",
        [ITEMS],
        transaction(
            if_absent("SELECT * FROM t WHERE g = {g} LIMIT 21 FOR UPDATE", "SAVEPOINT s", INSERT, "RELEASE SAVEPOINT s")
        ),
        count_is(1),
    ),
    Pattern(
        "first_or_create",
        [ITEMS],
        statements(if_absent("SELECT * FROM t WHERE g = {g} ORDER BY id LIMIT 1 FOR UPDATE", INSERT), "COMMIT"),
        count_is(1),
        settings=["SET autocommit = 0"],
    ),
    Pattern(
        "exists_subquery",
        [ITEMS],
        transaction(if_below(1, "SELECT EXISTS (SELECT 1 FROM t WHERE g = {g} FOR UPDATE)", INSERT)),
        count_is(1),
    ),
    Pattern(
        "count_of_derived_table",
        [ITEMS],
        transaction(if_below(2, f"SELECT COUNT(*) FROM ({FIND}) AS found", INSERT)),
        count_is(2),
    ),
    Pattern(
        "prepared_statement",
        [ITEMS],
        transaction("SET @g = {g}", if_absent("EXECUTE find USING @g", INSERT)),
        count_is(1),
        settings=["PREPARE find FROM 'SELECT * FROM t WHERE g = ? FOR UPDATE'"],
    ),
    # Without gap locks, the check has to follow the insert. It waits for the rows that others have not committed.
    Pattern(
        "quota_at_read_committed",
        [ITEMS],
        transaction(INSERT, for_each(f"{COUNT} HAVING COUNT(*) > 2 FOR SHARE", "ROLLBACK")),
        count_is(2),
        settings=[READ_COMMITTED],
    ),
    Pattern(
        "nowait",
        [ITEMS],
        transaction(if_absent(f"{FIND} NOWAIT", INSERT)),
        count_is(1),
        expected_errors=frozenset({LOCK_NOWAIT}),
    ),
    Pattern(
        "view",
        [ITEMS, "CREATE VIEW active AS SELECT * FROM t WHERE note IS NULL"],
        transaction(if_absent("SELECT * FROM active WHERE g = {g} FOR UPDATE", INSERT)),
        count_is(1),
    ),
    Pattern(
        "join",
        [ITEMS, "CREATE TABLE rooms (g INT PRIMARY KEY, seats INT)"],
        transaction(
            if_below(
                0,
                "SELECT COUNT(t.id) - MAX(seats) FROM rooms LEFT JOIN t USING (g) WHERE rooms.g = {g} FOR SHARE",
                INSERT,
            )
        ),
        count_is(2),
        prepare=["REPLACE INTO rooms VALUES ({g}, 2)"],
    ),
    Pattern(
        "either_direction",
        [table("a INT, b INT, UNIQUE (a, b)")],
        transaction(
            if_absent(
                "SELECT id FROM t WHERE (a = {g} AND b = -{g}) OR (a = -{g} AND b = {g}) FOR UPDATE",
                "INSERT INTO t (g, a, b) VALUES ({g}, IF({c} % 2, {g}, -{g}), IF({c} % 2, -{g}, {g}))",
            )
        ),
        count_is(1),
    ),
    Pattern(
        "name_in_two_tables",
        ["CREATE TABLE t (g INT PRIMARY KEY)", table("UNIQUE (g)", "teams")],
        roles(
            transaction(if_absent(FIND_IN_BOTH, "INSERT INTO t VALUES ({g})")),
            transaction(if_absent(FIND_IN_BOTH, "INSERT INTO teams (g) VALUES ({g})")),
        ),
        f"SELECT ({COUNT}) + COUNT(*) = 1 FROM teams WHERE g = {{g}}",
    ),
    Pattern(
        "serializable_write_skew",
        [ITEMS],
        transaction(if_below(2, COUNT, INSERT)),
        count_is(2),
        settings=["SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE"],
    ),
    Pattern(
        "parent_by_unique_key",
        [ITEMS, table("UNIQUE (g)", "teams")],
        roles(
            transaction(for_each("SELECT id FROM teams WHERE g = {g} FOR SHARE", INSERT)),
            transaction("DELETE FROM teams WHERE id = {g}", "DELETE FROM t WHERE g = {g}"),
        ),
        count_is(0),
        prepare=["REPLACE INTO teams VALUES ({g}, {g})"],
    ),
    Pattern(
        "first_free_among_many",
        [ITEMS],
        transaction(
            if_absent(
                "SELECT id FROM t WHERE g = {g} AND note IS NULL ORDER BY n LIMIT 1 FOR UPDATE",
                "INSERT INTO t (g, n) VALUES ({g}, 90 + {c})",
            )
        ),
        count_is(1, "note IS NULL"),
        prepare=["INSERT INTO t (g, n, note) VALUES " + ", ".join(f"({{g}}, {n}, 'taken')" for n in range(120))],
    ),
    Pattern(
        "join_without_indexes",
        ["CREATE TABLE t (g INT, n INT)", "CREATE TABLE bans (g INT)"],
        roles(
            transaction(if_absent("SELECT 1 FROM t JOIN bans USING (g) WHERE g = {g} FOR UPDATE", INSERT)),
            transaction("INSERT INTO bans SELECT {g} FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM t WHERE g = {g})"),
        ),
        f"SELECT COUNT(*) = 0 OR ({COUNT}) = 1 FROM bans WHERE g = {{g}}",
    ),
    Pattern("xa", [ITEMS], xa_transaction(if_absent(FIND, INSERT)), count_is(1)),
    Pattern("close_period", [ITEMS, COPIES], roles(transaction(CLOSE_PERIOD), POST, POST, POST), TOTAL_IS_FINAL),
    Pattern(
        "close_period_in_xa", [ITEMS, COPIES], roles(xa_transaction(CLOSE_PERIOD), POST, POST, POST), TOTAL_IS_FINAL
    ),
]

KINDS_OF_KEY = [
    Pattern("no_index", [table("n INT")], transaction(if_absent(FIND, INSERT)), count_is(1)),
    Pattern("no_primary_key", ["CREATE TABLE t (g INT, n INT)"], transaction(if_absent(FIND, INSERT)), count_is(1)),
    Pattern(
        "primary_key_prefix",
        ["CREATE TABLE t (g INT, n INT, PRIMARY KEY (g, n))"],
        transaction(if_absent(FIND, INSERT)),
        count_is(1),
    ),
    Pattern(
        "partitions",
        ["CREATE TABLE t (g INT, n INT, KEY (g)) PARTITION BY HASH (n) PARTITIONS 3"],
        transaction(if_absent(FIND, INSERT)),
        count_is(1),
    ),
    Pattern(
        "null_in_unique_key",
        [table("n INT, deleted_at DATETIME, UNIQUE (g, deleted_at)")],
        transaction(if_absent("SELECT id FROM t WHERE g = {g} AND deleted_at IS NULL FOR UPDATE", INSERT)),
        count_is(1),
    ),
    Pattern(
        "case_insensitive",
        [table("name VARCHAR(40) COLLATE utf8mb4_0900_ai_ci, KEY (name)")],
        transaction(
            if_absent(
                "SELECT id FROM t WHERE name = 'rene{g}' FOR UPDATE",
                "INSERT INTO t (g, name) VALUES ({g}, ELT({c} + 1, 'Rene{g}', 'RENE{g}', 'René{g}', 'RENÉ{g}'))",
            )
        ),
        count_is(1),
    ),
    Pattern(
        "like_on_prefix_index",
        [table("n INT, slug TEXT, KEY (slug(8))")],
        transaction(
            read("SELECT COUNT(*) FROM t WHERE slug LIKE 'post-{g}-%' FOR UPDATE"),
            "INSERT INTO t (g, n, slug) VALUES ({g}, {n} + 1, 'post-{g}-{n}')",
        ),
        NUMBERED,
    ),
    Pattern(
        "expression_index",
        [table("email VARCHAR(40) COLLATE utf8mb4_bin, KEY ((LOWER(email)))")],
        transaction(
            if_absent(
                "SELECT id FROM t WHERE LOWER(email) = 'ada{g}' FOR UPDATE",
                "INSERT INTO t (g, email) VALUES ({g}, 'Ada{g}')",
            )
        ),
        count_is(1),
    ),
    Pattern(
        "multi_valued_index",
        [table("tags JSON, KEY ((CAST(tags AS UNSIGNED ARRAY)))")],
        transaction(
            if_absent(
                "SELECT id FROM t WHERE {g} MEMBER OF (tags) FOR UPDATE",
                "INSERT INTO t (g, tags) VALUES ({g}, '[0, {g}]')",
            )
        ),
        count_is(1),
    ),
]

NUMBERING = [
    Pattern(
        "max_plus_one",
        [ITEMS],
        transaction(read("SELECT MAX(n) FROM t WHERE g = {g} FOR UPDATE"), INSERT_NEXT),
        NUMBERED,
    ),
    Pattern(
        "last_row_plus_one",
        [ITEMS],
        transaction(read("SELECT n, note FROM t WHERE g = {g} ORDER BY n DESC LIMIT 1 FOR UPDATE"), INSERT_NEXT),
        NUMBERED,
    ),
    Pattern(
        "descending_index",
        [table("n INT, KEY (g, n DESC)")],
        transaction(read("SELECT n FROM t WHERE g = {g} ORDER BY n DESC LIMIT 1 FOR UPDATE"), INSERT_NEXT),
        NUMBERED,
    ),
    Pattern(
        "max_over_partitions",
        ["CREATE TABLE t (g INT, n INT, KEY (g, n)) PARTITION BY HASH (n) PARTITIONS 3"],
        transaction(read("SELECT MAX(n) FROM t WHERE g = {g} FOR UPDATE"), INSERT_NEXT),
        NUMBERED,
    ),
    Pattern(
        "max_after_own_insert",
        [ITEMS],
        transaction(repeated(3, statements(read("SELECT MAX(n) FROM t WHERE g = {g} FOR UPDATE"), INSERT_NEXT))),
        NUMBERED,
    ),
    Pattern(
        "insert_select_max",
        [ITEMS],
        statements("INSERT INTO t (g, n) SELECT {g}, COALESCE(MAX(n), 0) + 1 FROM t WHERE g = {g}"),
        NUMBERED,
    ),
    Pattern(
        "subquery_in_values",
        [ITEMS],
        transaction("INSERT INTO t (g, n) VALUES ({g}, (SELECT COUNT(*) + 1 FROM t AS earlier WHERE g = {g}))"),
        NUMBERED,
    ),
    Pattern(
        "subquery_in_set",
        [ITEMS],
        transaction(f"SET @n = ({COUNT})", "INSERT INTO t (g, n) VALUES ({g}, @n + 1)"),
        NUMBERED,
    ),
    Pattern(
        "insert_at_head",
        [ITEMS],
        transaction("UPDATE t SET n = n + 1 WHERE g = {g} AND n >= 1", "INSERT INTO t (g, n) VALUES ({g}, 1)"),
        NUMBERED,
    ),
]

CONDITIONAL_WRITES = [
    Pattern(
        "insert_where_not_exists",
        [ITEMS],
        statements("INSERT INTO t (g) SELECT {g} FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM t WHERE g = {g})"),
        count_is(1),
    ),
    Pattern(
        "insert_by_anti_join",
        [ITEMS],
        transaction(
            "INSERT INTO t (g, n) SELECT {g}, wanted.n FROM (SELECT 1 AS n UNION SELECT 2) AS wanted "
            "LEFT JOIN t ON t.g = {g} AND t.n = wanted.n WHERE t.id IS NULL"
        ),
        count_is(2),
    ),
    Pattern(
        "update_then_insert",
        [ITEMS],
        transaction(if_absent("UPDATE t SET note = '{token}' WHERE g = {g}", INSERT)),
        count_is(1),
    ),
    Pattern(
        "delete_then_insert",
        [ITEMS],
        transaction("DELETE FROM t WHERE g = {g}", INSERT, INSERT),
        "SELECT COUNT(*) = 2 AND COUNT(DISTINCT n) = 1 FROM t WHERE g = {g}",
    ),
    Pattern(
        "one_default_row",
        [table("n INT, is_default BOOL DEFAULT 0, KEY (g, is_default)")],
        transaction(
            "UPDATE t SET is_default = 0 WHERE g = {g} AND is_default = 1",
            "UPDATE t SET is_default = 1 WHERE id = {g} * 10 + {c}",
        ),
        count_is(1, "is_default"),
        prepare=[f"REPLACE INTO t (id, g) VALUES ({{g}} * 10 + {client}, {{g}})" for client in range(CLIENTS)],
    ),
    Pattern(
        "update_if_subquery_is_empty",
        [ITEMS],
        transaction(
            "UPDATE t SET n = 1 WHERE id = {g} * 10 + {c} "
            "AND (SELECT taken FROM (SELECT COUNT(*) AS taken FROM t WHERE g = {g} AND n = 1) AS winners) = 0"
        ),
        count_is(1, "n = 1"),
        prepare=[f"REPLACE INTO t (id, g) VALUES ({{g}} * 10 + {client}, {{g}})" for client in range(CLIENTS)],
    ),
]

STORED_PROGRAMS = [
    Pattern(
        "check_in_trigger",
        [
            ITEMS,
            "CREATE TRIGGER quota BEFORE INSERT ON t FOR EACH ROW "
            "IF (SELECT COUNT(*) FROM t WHERE g = NEW.g) >= 2 THEN SIGNAL SQLSTATE '45000'; END IF",
        ],
        transaction(refusable(INSERT)),
        count_is(2),
    ),
    Pattern(
        "number_in_trigger",
        [
            ITEMS,
            "CREATE TRIGGER number BEFORE INSERT ON t FOR EACH ROW "
            "SET NEW.n = (SELECT COALESCE(MAX(n), 0) + 1 FROM t WHERE g = NEW.g)",
        ],
        statements(INSERT),
        NUMBERED,
    ),
    Pattern(
        "check_in_procedure",
        [
            ITEMS,
            "CREATE PROCEDURE reserve(wanted INT) BEGIN DECLARE taken INT; START TRANSACTION; "
            "SELECT COUNT(*) INTO taken FROM t WHERE g = wanted FOR UPDATE; DO SLEEP(0.005); "
            "IF taken < 2 THEN INSERT INTO t (g) VALUES (wanted); END IF; COMMIT; END",
        ],
        statements("CALL reserve({g})"),
        count_is(2),
    ),
    Pattern(
        "if_not_exists_in_procedure",
        [
            ITEMS,
            "CREATE PROCEDURE ensure(wanted INT) IF NOT EXISTS (SELECT 1 FROM t WHERE g = wanted FOR UPDATE) "
            "THEN INSERT INTO t (g) VALUES (wanted); END IF",
        ],
        transaction("CALL ensure({g})"),
        count_is(1),
    ),
    Pattern(
        "number_from_function",
        [
            ITEMS,
            "CREATE FUNCTION next_number(wanted INT) RETURNS INT READS SQL DATA BEGIN DECLARE last INT; "
            "SELECT COALESCE(MAX(n), 0) INTO last FROM t WHERE g = wanted FOR SHARE; RETURN last + 1; END",
        ],
        transaction("INSERT INTO t (g, n) VALUES ({g}, next_number({g}))"),
        NUMBERED,
    ),
    Pattern(
        "mutex_row_in_function",
        [
            ITEMS,
            "CREATE TABLE mutexes (g INT PRIMARY KEY, uses INT)",
            "CREATE FUNCTION book(wanted INT) RETURNS INT DETERMINISTIC BEGIN DECLARE taken INT; "
            "INSERT INTO mutexes VALUES (wanted, 1) ON DUPLICATE KEY UPDATE uses = uses + 1; "
            "SELECT COUNT(*) INTO taken FROM t WHERE g = wanted; DO SLEEP(0.005); "
            "IF taken = 0 THEN INSERT INTO t (g) VALUES (wanted); END IF; RETURN taken; END",
        ],
        statements("SELECT book({g})"),
        count_is(1),
    ),
    Pattern(
        "counter_in_function",
        [ITEMS, COUNTERS, f"CREATE FUNCTION take(wanted INT) RETURNS INT DETERMINISTIC BEGIN {TAKE} RETURN taken; END"],
        statements("SELECT take({g})"),
        NUMBERED,
        prepare=[NEW_COUNTER],
    ),
    Pattern(
        "counter_in_trigger",
        [
            ITEMS,
            COPIES,
            COUNTERS,
            f"CREATE TRIGGER take AFTER INSERT ON copies FOR EACH ROW BEGIN {TAKE.replace('wanted', 'NEW.g')} END",
        ],
        transaction("INSERT INTO copies (g) VALUES ({g})"),
        NUMBERED,
        prepare=[NEW_COUNTER],
        settings=[READ_COMMITTED],
    ),
]

# Producers record each row in `produced` too. They use READ COMMITTED, which must respect the ranges of others.
PIPELINE = [ITEMS, COPIES, table("KEY (g)", "produced")]
PRODUCE = repeated(
    3,
    statements(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
        transaction("INSERT INTO t (g, n) VALUES ({g}, 0)", "INSERT INTO produced (g) VALUES ({g})"),
    ),
)
NOTHING_LOST = (
    f"SELECT ({COUNT} AND n = 0) + (SELECT COALESCE(SUM(n), 0) FROM copies WHERE g = {{g}}) = COUNT(*) "
    "FROM produced WHERE g = {g}"
)
COPY = "INSERT INTO copies (g, n) VALUES ({g}, 1)"

QUEUES = [
    Pattern(
        "move_to_archive",
        PIPELINE,
        roles(
            PRODUCE,
            repeated(
                3,
                transaction(
                    "INSERT INTO copies (g, n) SELECT g, 1 FROM t WHERE g = {g}", "DELETE FROM t WHERE g = {g}"
                ),
            ),
        ),
        NOTHING_LOST,
    ),
    Pattern(
        "invoice_open_items",
        PIPELINE,
        roles(
            PRODUCE,
            repeated(
                3,
                transaction(
                    read(f"{COUNT} AND n = 0 FOR UPDATE"),
                    "INSERT INTO copies (g, n) VALUES ({g}, {n})",
                    "UPDATE t SET n = 1 WHERE g = {g} AND n = 0",
                ),
            ),
        ),
        NOTHING_LOST,
    ),
    Pattern(
        "drain_in_batches",
        PIPELINE,
        roles(
            PRODUCE,
            repeated(
                3,
                transaction(
                    for_each("SELECT id FROM t WHERE g = {g} AND n = 0 ORDER BY id LIMIT 2 FOR UPDATE", COPY),
                    "DELETE FROM t WHERE g = {g} AND n = 0 ORDER BY id LIMIT 2",
                ),
            ),
        ),
        NOTHING_LOST,
    ),
    # Row locks suffice for this one. It shows that ranges neither lose nor repeat a job.
    Pattern(
        "queue_with_skip_locked",
        PIPELINE,
        roles(
            PRODUCE,
            repeated(
                3,
                transaction(
                    for_each(
                        "SELECT id FROM t WHERE g = {g} AND n = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
                        "UPDATE t SET n = 1 WHERE id = {n}",
                        COPY,
                    )
                ),
            ),
        ),
        NOTHING_LOST,
    ),
    Pattern(
        "limit_on_running_jobs",
        [ITEMS],
        transaction(
            if_below(
                2,
                f"{COUNT} AND n = 1 FOR UPDATE",
                "SELECT id INTO @job FROM t WHERE g = {g} AND n = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
                "UPDATE t SET n = 1 WHERE id = @job",
            )
        ),
        count_is(2, "n = 1"),
        prepare=["INSERT INTO t (g, n) VALUES " + ", ".join(["({g}, 0)"] * 3 * CLIENTS)],
    ),
]

PATTERNS = [*CHECK_THEN_INSERT, *KINDS_OF_KEY, *NUMBERING, *CONDITIONAL_WRITES, *STORED_PROGRAMS, *QUEUES]
