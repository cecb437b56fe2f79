"""Generates procedures whose statements often fail or warn, inside blocks with handlers and cursors.

A procedure appends the values of its variables to `@trace` wherever control passes, so two servers that leave the same
trace have taken the same path. The differences in docs/sql/stored-programs.md are not generated.
"""

import itertools
import random
from dataclasses import dataclass, replace

SCHEMA = [
    "CREATE TABLE written (id INT PRIMARY KEY, v TINYINT NOT NULL)",
    "INSERT INTO written VALUES (9, 1)",
    "CREATE TABLE given (id INT PRIMARY KEY, v INT)",
    "INSERT INTO given VALUES (1, 10), (2, NULL), (3, 300)",
    """CREATE FUNCTION fails(x INT) RETURNS INT NO SQL
    BEGIN IF x > 0 THEN SIGNAL SQLSTATE '45001'; END IF; RETURN 1; END""",
    "CREATE FUNCTION inverse(x INT) RETURNS INT NO SQL RETURN 6 / x",
    """CREATE FUNCTION finds_nothing() RETURNS INT READS SQL DATA
    BEGIN DECLARE x INT DEFAULT 4; SELECT v INTO x FROM given WHERE id = 9; RETURN x; END""",
    """CREATE FUNCTION inserts(x INT) RETURNS INT DETERMINISTIC
    BEGIN INSERT INTO written VALUES (x + 50, 1); INSERT INTO written VALUES (x, 1); RETURN x; END""",
    """CREATE PROCEDURE callee(OUT x INT, INOUT y TINYINT, action INT) BEGIN
        SET y = y + 100;
        IF action = 1 THEN SIGNAL SQLSTATE '45002';
        ELSEIF action = 2 THEN SIGNAL SQLSTATE '01001';
        ELSEIF action = 3 THEN SELECT v INTO x FROM given WHERE id = 9;
        ELSE SET x = 500;
        END IF;
    END""",
]

PARAMETERS = "a INT, b TINYINT"

PLAIN_VALUES = ["a", "b", "a + 1", "0", "1", "2", "NULL", "300"]
VALUES = [
    *PLAIN_VALUES,
    "1 / 0",
    "'1x' + 0",
    "fails(a)",
    "inverse(a - 1)",
    "finds_nothing()",
    "(SELECT v FROM given)",
    "(SELECT v FROM given WHERE id = a)",
]
CONDITIONS = ["SQLEXCEPTION", "SQLEXCEPTION", "SQLWARNING", "NOT FOUND", "1062", "SQLSTATE '23000'"]


@dataclass(frozen=True)
class Scope:
    """What a statement can refer to, and how many compound statements it can still contain."""

    depth: int
    labels: tuple[str, ...] = ()
    cursor: str | None = None
    in_handler: bool = False


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.numbers = itertools.count(1)

    def sql_mode(self) -> str:
        return self.random.choice(["DEFAULT", "DEFAULT", "''"])

    def body(self) -> str:
        return self.block(Scope(depth=self.random.choice([0, 1, 1, 2])))

    def block(self, scope: Scope) -> str:
        label = f"block{next(self.numbers)}"
        cursor = f"cursor{next(self.numbers)}" if self.chance(0.3) else None
        conditions = dict.fromkeys(self.random.sample(CONDITIONS, self.random.randint(0, 3)))
        default = self.random.choice(PLAIN_VALUES if conditions else VALUES)
        lines = [f"DECLARE a INT DEFAULT {default}"] if self.chance(0.2) else []
        if cursor:
            first = self.random.choice(PLAIN_VALUES)
            lines.append(f"DECLARE {cursor} CURSOR FOR SELECT v FROM given WHERE id >= {first} ORDER BY id")
        for condition in conditions:
            action = self.random.choice(["CONTINUE", "CONTINUE", "EXIT"])
            handler = [self.simple(Scope(0, cursor=cursor, in_handler=True))] if self.chance(0.5) else []
            lines.append(f"DECLARE {action} HANDLER FOR {condition} BEGIN {self.traced(handler)} END")
        if cursor and self.chance(0.8):
            lines.append(f"OPEN {cursor}")
        inner = replace(scope, labels=(*scope.labels, label), cursor=cursor)
        lines += [self.statement(inner) for _ in range(self.random.randint(1, 3))]
        return f"{label}: BEGIN\n{self.traced(lines)} END"

    def statement(self, scope: Scope) -> str:
        if scope.depth == 0 or self.chance(0.6):
            return self.simple(scope)
        inner = replace(scope, depth=scope.depth - 1)
        kind = self.random.choice(["block", "block", "if", "case", "loop"])
        if kind == "block":
            return self.block(inner)
        if kind == "if":
            return f"IF {self.value()} THEN {self.traced([self.statement(inner)])} ELSE {self.traced([])} END IF"
        if kind == "case":
            other = self.random.choice(PLAIN_VALUES)
            branches = f"WHEN 1 THEN {self.traced([self.statement(inner)])} WHEN {other} THEN {self.traced([])}"
            otherwise = f"ELSE {self.traced([])}" if self.chance(0.5) else ""
            return f"CASE {self.value()} {branches} {otherwise} END CASE"
        label = f"loop{next(self.numbers)}"
        body = self.traced([self.statement(replace(inner, labels=(*scope.labels, label)))])
        if self.chance(0.5):
            return f"{label}: WHILE (@turns := @turns + 1) < 5 DO {body} END WHILE"
        return f"{label}: REPEAT {body} UNTIL (@turns := @turns + 1) > 3 END REPEAT"

    def simple(self, scope: Scope) -> str:
        choose, variable = self.random.choice, self.random.choice("ab")
        row = f"({choose('123')}, {choose(PLAIN_VALUES)})"
        statements = [
            f"SET {variable} = {self.value()}",
            f"SET a = {self.value()}, b = {self.value()}",
            f"SET a = inserts({choose('123')})",
            f"SELECT v INTO {variable} FROM given WHERE id {choose(['= 1', '= 2', '= 3', '= 9', '> 1'])} ORDER BY id",
            "SELECT 1 INTO a FROM missing",
            f"INSERT {choose(['', '', 'IGNORE'])} INTO written VALUES {row}, (3, 1)",
            f"UPDATE written SET v = v + {self.value()}",
            f"CALL callee(a, b, {choose(['0', '1', '2', '3', '1 / 0'])})",
            f"CALL callee(b, a, {choose('0123')})",
            f"SIGNAL SQLSTATE '{choose(['45000', '01000', '02000', '23000'])}'",
            f"DO {self.value()}",
            choose(["SAVEPOINT s", "ROLLBACK TO s"]),
        ]
        if scope.labels:
            statements.append(f"LEAVE {choose(scope.labels)}")
        if scope.in_handler:
            statements += ["RESIGNAL", "RESIGNAL SQLSTATE '45009'", "RESIGNAL SET MYSQL_ERRNO = 1001"]
            statements += [f"GET {area} DIAGNOSTICS CONDITION 1 a = MYSQL_ERRNO" for area in ("CURRENT", "STACKED")]
        if scope.cursor:
            statements += [f"FETCH {scope.cursor} INTO {variable}"] * 3
            statements += [f"OPEN {scope.cursor}", f"CLOSE {scope.cursor}"]
        return choose(statements)

    def traced(self, statements: list[str]) -> str:
        trace = f"SET @trace = CONCAT(@trace, ' {next(self.numbers)}:', QUOTE(a), QUOTE(b))"
        return "".join(f"{statement};\n" for statement in [*statements, trace])

    def value(self) -> str:
        return self.random.choice(VALUES)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability
