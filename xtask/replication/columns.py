"""Column types, each with a generator of SQL values that favors the edges of its range."""


def one_of(*values):
    return lambda random: random.choice(values)


def integer(low, high):
    return lambda random: str(random.choice([low, high, 0, random.randint(low, high), random.randint(low, high)]))


def decimal(precision, scale):
    def value(random):
        digits = str(random.randrange(10 ** random.randint(1, precision))).zfill(scale + 1)
        return f"{random.choice('+-')}{digits[: len(digits) - scale]}.{digits[len(digits) - scale :]}"

    return value


def real(exponent):
    return lambda random: f"{random.uniform(-3, 3):.17f}e{random.randint(-exponent, exponent)}"


def text(length, alphabet="ab '\\\"\n\0%éß中😀"):
    def value(random):
        characters = random.choices(alphabet, k=random.choice([0, length, random.randint(0, length)]))
        return f"_utf8mb4 x'{''.join(characters).encode().hex()}'"

    return value


def binary(length):
    return lambda random: f"x'{random.randbytes(random.randint(0, length)).hex()}'"


def clock(random, hours):
    return f"{hours}:{random.choice([0, 59])}:{random.choice([0, 1, 58])}.{random.randrange(10**6):06}"


def time(random):
    return f"'{random.choice(['', '-'])}{clock(random, random.choice([0, 0, 23, 838]))}'"


def moment(first, last, *special):
    def value(random):
        day = f"{random.randint(first, last):04}-{random.randint(1, 12)}-{random.randint(1, 28)}"
        return random.choice([f"'{day} {clock(random, random.randrange(24))}'"] * 5 + ["0", *special])

    return value


def members(count):
    return ", ".join(f"'m{number}'" for number in range(count))


INTEGER_BITS = {"TINYINT": 8, "SMALLINT": 16, "MEDIUMINT": 24, "INT": 32, "BIGINT": 64}
SHAPES = ["POINT(1.5 -2)", "LINESTRING(0 0, 1 1)", "POLYGON((0 0, 0 1, 1 1, 0 0))"]
DOCUMENT = one_of(
    "'null'",
    "'\"é\"'",
    "'[true, false, null, -1, 70000, -5000000000, 18446744073709551615, 0.25, [], {}]'",
    """'{"k": "a long text", "zz": {"b": [1, 2, 3]}, "": 0}'""",
    "JSON_OBJECT('k', 1.25, 'at', TIMESTAMP '2020-01-02 03:04:05.6', 'for', TIME '-1:02:03', 'on', DATE '2020-01-02')",
    "JSON_OBJECT('k', 70000, 'large', JSON_ARRAY(-70000, REPEAT('x', 66000)))",
)

TYPES = {
    **{name: integer(-(1 << bits - 1), (1 << bits - 1) - 1) for name, bits in INTEGER_BITS.items()},
    "YEAR": one_of("0", "1901", "2155"),
    **{f"{name} UNSIGNED": integer(0, (1 << bits) - 1) for name, bits in INTEGER_BITS.items()},
    **{f"DECIMAL{digits}": decimal(*digits) for digits in [(1, 0), (9, 9), (18, 4), (65, 30)]},
    **{f"BIT({bits})": integer(0, (1 << bits) - 1) for bits in (1, 9, 64)},
    **{f"TIME({digits})": time for digits in (0, 1, 4, 6)},
    **{f"DATETIME({digits})": moment(1, 9999, "'2020-00-00'") for digits in (0, 2, 3, 6)},
    **{f"TIMESTAMP({digits}) NULL": moment(1971, 2037) for digits in (0, 1, 4, 5)},
    "DATE": moment(1, 9999, "'2021-02-31'"),
    "FLOAT": real(37),
    "DOUBLE": real(300),
    "GEOMETRY": one_of(*(f"ST_GeomFromText('{shape}')" for shape in SHAPES)),
    "CHAR(3)": text(3),
    "CHAR(255)": text(255),
    "VARCHAR(63)": text(63),
    "VARCHAR(64)": text(64),
    "VARCHAR(9) CHARSET latin1": text(9, "a é€"),
    "VARCHAR(9) CHARSET gbk": text(9, "a 中乗"),
    "CHAR(9) CHARSET utf16": text(9),
    **{f"{size}TEXT": text(60) for size in ("TINY", "", "MEDIUM", "LONG")},
    "BINARY(5)": binary(5),
    "VARBINARY(300)": binary(300),
    **{f"{size}BLOB": binary(255) for size in ("TINY", "", "MEDIUM", "LONG")},
    **{f"ENUM({members(count)})": integer(1, count) for count in (3, 300)},
    **{f"SET({members(count)})": integer(0, (1 << count) - 1) for count in (9, 64)},
    "JSON": DOCUMENT,
}
