"""Seeded tables and statements that exercise what TiKV decodes and evaluates. Each has only one correct result."""

import random
from collections.abc import Iterator
from dataclasses import dataclass

ROWS = 120
COLLATIONS = (
    *("utf8mb4_bin", "utf8mb4_0900_bin", "utf8mb4_general_ci", "utf8mb4_unicode_ci", "utf8mb4_0900_ai_ci"),
    *("utf8mb4_unicode_520_ci", "utf8mb4_0900_as_cs", "utf8mb3_general_ci", "utf8mb3_bin", "utf8mb3_unicode_ci"),
    *("latin1_bin", "latin1_swedish_ci", "ascii_bin", "gbk_chinese_ci", "gbk_bin"),
)
ASCII = ("''", "' '", "'a'", "'A'", "'a '", "'a  '", r"'a\t'", r"'a\0'", "'ab'", "'aB'", "'ss'", "'a%'", "'_'", r"'\\'")
PATTERNS = ("'%'", "'a%'", "'_'", "'%a'", "'a_'", "'% '", r"'a\%'", r"'\_'", r"'%\\'", "'_%_'", "'%b%'", "''")
COMPARISONS = ("=", "<>", "<", "<=", ">", ">=", "<=>")
TIME_ZONES = ("+00:00", "-03:30", "Asia/Tokyo")


@dataclass(frozen=True)
class Type:
    sql: str
    # Values of one family are compared with each other.
    family: str
    values: tuple[str, ...]
    # What follows the column's name in an index, or None if it cannot have one.
    key_part: str | None = ""


def integer(name: str, bits: int) -> Iterator[Type]:
    half = 1 << (bits - 1)
    yield Type(name, "number", tuple(map(str, (0, 1, 2, 7, -1, -7, half - 1, -half))))
    yield Type(f"{name} UNSIGNED", "number", tuple(map(str, (0, 1, 2, 7, half - 1, half, 2 * half - 1))))


def text(collation: str) -> Iterator[Type]:
    values: tuple[str, ...] = ASCII
    if not collation.startswith("ascii"):
        values += ("'é'", "'ü'", "'中'" if collation.startswith("gbk") else "'ß'")
    if collation.startswith("latin1"):
        values += ("'€'", "'ÿ'")
    if collation.startswith("utf8mb4"):
        values += ("'😀'", "'😁'", "'ａ'")  # noqa: RUF001
    for name, key_part in (("VARCHAR(6)", ""), ("CHAR(4)", ""), ("VARCHAR(300)", "(1)"), ("TEXT", "(2)")):
        yield Type(f"{name} COLLATE {collation}", "text", values, key_part)


BYTES = ("''", "'a'", "'a '", "x'00'", "x'6100'", "x'FF'", "x'C3A9'", "'ab'")
DATES = ("'2024-02-29'", "'2024-03-01'", "'1000-01-01'", "'9999-12-31'", "'0000-00-00'", "'2024-00-00'")
MOMENTS = ("'2024-02-29 23:59:59.999999'", "'2024-03-01 00:00:00'", "'1970-01-02 00:00:00.5'", "'0000-00-00 00:00:00'")
TIMES = ("'00:00:00'", "'-00:00:00.4'", "'10:11:12.123456'", "'838:59:59'", "'-838:59:59'", "'24:00:00'")
TEXT_TYPES = [each for collation in COLLATIONS for each in text(collation)]
OTHER_TYPES = [
    *(
        each
        for name, bits in (("TINYINT", 8), ("MEDIUMINT", 24), ("INT", 32), ("BIGINT", 64))
        for each in integer(name, bits)
    ),
    Type("DECIMAL(6, 2)", "number", ("0", "1", "1.5", "-1.5", "7", "0.01", "9999.99", "-9999.99")),
    Type("DECIMAL(20, 0) UNSIGNED", "number", ("0", "1", "7", "18446744073709551615", "9007199254740993")),
    Type("DECIMAL(20, 19)", "number", ("0", "1", "-1.5", "0.0000000000000000001", "0.1", "9.9999999999999999999")),
    Type("DECIMAL(65, 30)", "number", ("0", "1", "-7", "9" * 32 + "." + "9" * 30, "0." + "0" * 29 + "1")),
    Type("DOUBLE", "number", ("0", "-0e0", "1", "1.5", "-7", "0.1", "9007199254740992", "1e100", "-1e-100")),
    Type("FLOAT", "number", ("0", "-0e0", "1", "1.5", "-7", "0.1", "16777217", "1e30")),
    Type("DOUBLE(8, 2)", "number", ("0", "1", "1.5", "-7", "0.1", "12.34")),
    Type("FLOAT(7, 2)", "number", ("0", "1", "1.5", "-7", "0.1", "12.34")),
    Type("YEAR", "number", ("0", "1901", "2024", "2155")),
    Type("BIT(10)", "number", ("0", "1", "7", "513")),
    Type("BIT(64)", "number", ("0", "1", "18446744073709551615")),
    Type("DATE", "date", DATES),
    Type("DATETIME", "date", DATES + MOMENTS),
    Type("DATETIME(6)", "date", DATES + MOMENTS),
    Type("TIMESTAMP", "date", MOMENTS),
    Type("TIMESTAMP(3)", "date", MOMENTS),
    Type("TIME", "time", TIMES),
    Type("TIME(6)", "time", TIMES),
    Type("VARBINARY(6)", "bytes", BYTES),
    Type("BINARY(3)", "bytes", BYTES),
    Type("BLOB", "bytes", BYTES, "(1)"),
    Type("ENUM('z', 'a', '7', '')", "other", ("'z'", "'a'", "'7'", "''")),
    Type("SET('z', 'a', '7')", "other", ("''", "'z'", "'z,a'", "'7'")),
    Type("JSON", "other", ("'null'", "'1'", "'1.5'", "'\"a\"'", "'[1, {\"a\": [true]}]'"), None),
]


class Generator:
    """Statements for one table, `t`, whose column `id` is unique."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.columns = {f"c{number}": self._type() for number in range(8)}
        self.indexes: list[list[str]] = []

    def load(self) -> Iterator[str]:
        yield "SET NAMES utf8mb4, sql_mode = '', time_zone = '+00:00'"
        clustered = self._key() if self.random.random() < 0.5 else []
        self.indexes = [self._key() for _ in range(3)]
        parts = ["id INT NOT NULL", *(f"{name} {each.sql}" for name, each in self.columns.items())]
        kind = "CLUSTERED" if clustered else self.random.choice(("CLUSTERED", "NONCLUSTERED"))
        parts.append(f"PRIMARY KEY ({self._parts([*clustered, 'id'])}) {kind}")
        for number, key in enumerate(self.indexes):
            parts.append(
                f"KEY k{number} ({self._parts(key)})" if number else f"UNIQUE k0 ({self._parts([*key, 'id'])})"
            )
        partitions = " PARTITION BY HASH (id) PARTITIONS 2" if self.random.random() < 0.2 else ""
        yield f"CREATE TABLE t ({', '.join(parts)}){partitions}"
        yield self._insert(range(ROWS // 2), clustered)
        # Earlier rows lack these columns, so TiKV supplies their defaults.
        for name in ("a0", "a1"):
            added = self.columns[name] = self._type()
            default = f" DEFAULT {self.random.choice(added.values)}" if added.key_part == "" else ""
            yield f"ALTER TABLE t ADD {name} {added.sql}{default}"
        yield self._insert(range(ROWS // 2, ROWS), clustered)
        self.indexes.append(self._key())
        yield f"ALTER TABLE t ADD KEY k3 ({self._parts(self.indexes[-1])})"

    def steps(self, count: int) -> Iterator[str]:
        for _ in range(count):
            choice = self.random.random()
            if choice < 0.02:
                yield f"SET time_zone = '{self.random.choice(TIME_ZONES)}'"
            elif choice < 0.07:
                yield "BEGIN"
                yield f"DELETE FROM t WHERE id % 3 = 0 AND {self._condition(list(self.columns), 1)}"
                name = self.random.choice(("a0", "a1"))
                value = self.random.choice(self.columns[name].values)
                yield f"UPDATE t SET {name} = {value} WHERE {self._condition(list(self.columns), 1)}"
                yield self._query()
                yield self.random.choice(("ROLLBACK", "ROLLBACK", "COMMIT"))
            else:
                yield self._query()
        yield "ADMIN CHECK TABLE t"

    def _type(self) -> Type:
        return self.random.choice(TEXT_TYPES if self.random.random() < 0.3 else OTHER_TYPES)

    def _key(self) -> list[str]:
        names = [name for name, each in self.columns.items() if each.key_part is not None]
        return self.random.sample(names, self.random.randint(1, 2))

    def _parts(self, key: list[str]) -> str:
        return ", ".join(name + (name != "id" and self.columns[name].key_part or "") for name in key)

    def _insert(self, ids: range, required: list[str]) -> str:
        def value(name: str) -> str:
            is_null = name not in required and self.random.random() < 0.12
            return "NULL" if is_null else self.random.choice(self.columns[name].values)

        return "INSERT INTO t VALUES " + ", ".join(f"({row}, {', '.join(map(value, self.columns))})" for row in ids)

    def _query(self) -> str:
        names, source = list(self.columns), "t"
        if self.random.random() < 0.5:
            number = self.random.randrange(len(self.indexes))
            source = f"t FORCE INDEX (k{number})"
            if self.random.random() < 0.6:
                names = self.indexes[number]
        rows = f"FROM {source} WHERE {self._condition(names, 2)}" if self.random.random() < 0.85 else f"FROM {source}"
        name = self.random.choice(names)
        key = self._value(names, name, 1)
        # A constant would be taken for a position in the select list.
        key = key if name in key else name
        match self.random.randrange(5):
            case 0:
                direction = self.random.choice(("", " DESC"))
                return f"SELECT id {rows} ORDER BY {key}{direction}, id{direction} LIMIT {self.random.randint(1, 40)}"
            case 1:
                return f"SELECT {self._aggregate(names)}, {self._aggregate(names)} {rows}"
            case 2:
                # Equal keys can differ in spelling, so the key itself is not selected.
                return f"SELECT MIN(id), {self._aggregate(names)} {rows} GROUP BY {key}"
            case _:
                return f"SELECT id, {', '.join(self.random.sample(names, min(3, len(names))))} {rows}"

    def _aggregate(self, names: list[str]) -> str:
        name = self.random.choice(names)
        column = self.columns[name]
        function = self.random.choice(("MIN", "MAX"))
        is_approximate = column.sql.startswith(("DOUBLE", "FLOAT"))
        match self.random.randrange(3):
            case 0 if column.family == "number" and not is_approximate:
                return f"{self.random.choice(('SUM', 'AVG', 'BIT_AND', 'BIT_OR', 'BIT_XOR'))}({name})"
            case 0 | 1 if column.family == "text" or is_approximate:
                return f"{function}({name}) {self.random.choice(COMPARISONS)} {self.random.choice(column.values)}"
            case 1:
                return f"{function}({name})"
            case _:
                return f"COUNT({self._value(names, name, 1)})"

    def _value(self, names: list[str], like: str, depth: int) -> str:
        """An expression that can be compared with the column `like`."""
        column = self.columns[like]
        if depth == 0 or self.random.random() < 0.5:
            return like
        # Columns of text are rarely comparable, because of their collations.
        related = [name for name in names if self.columns[name].family == column.family and column.family != "text"]
        left = self._value(names, like, depth - 1)
        right = self.random.choice([*related, *self.random.sample(column.values, 2), "NULL"])
        forms = [f"IFNULL({left}, {right})", f"COALESCE({right}, {left})"]
        forms.append(f"IF({self._condition(names, depth - 1)}, {left}, {right})")
        forms.append(f"CASE WHEN {self._condition(names, depth - 1)} THEN {right} ELSE {left} END")
        if column.family == "number":
            forms += [f"({left} {operator} {right})" for operator in "+-*&|^"]
            forms += [f"CAST({left} AS {target})" for target in ("DOUBLE", "DECIMAL(30, 4)", "SIGNED")]
        return self.random.choice(forms)

    def _condition(self, names: list[str], depth: int) -> str:
        if depth > 0 and self.random.random() < 0.35:
            operator = self.random.choice(("AND", "OR", "XOR", "AND NOT"))
            return f"({self._condition(names, depth - 1)} {operator} {self._condition(names, depth - 1)})"
        name = self.random.choice(names)
        column = self.columns[name]
        related = [other for other in names if self.columns[other].family == column.family]
        value, negation = self._value(names, name, depth), self.random.choice(("", "", "NOT "))
        constants = column.values
        if column.family in ("number", "date"):
            constants += self.random.choice([each for each in OTHER_TYPES if each.family == column.family]).values
        first, second, third = self.random.sample(constants, 3)
        comparison = self.random.choice(COMPARISONS)
        forms = [f"{value} {comparison} {operand}" for operand in (first, second, self.random.choice(related))]
        forms += [f"{value} IS {negation}NULL", f"{value} {negation}BETWEEN {first} AND {second}"]
        forms.append(f"{value} {negation}IN ({first}, {second}, {self.random.choice((third, 'NULL', *related))})")
        if column.family in ("text", "bytes"):
            forms += [f"{value} {negation}LIKE {pattern}" for pattern in self.random.sample(PATTERNS, 2)]
        elif column.family == "date":
            part = self.random.choice(("YEAR", "MONTH", "DAY"))
            forms.append(f"{part}({value}) {comparison} {self.random.choice((0, 2, 29, 2024))}")
        elif column.family == "number":
            forms += [value, f"{value} IS {negation}{self.random.choice(('TRUE', 'FALSE'))}"]
        return f"({self.random.choice(forms)})"
