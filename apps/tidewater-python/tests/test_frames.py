"""Queries over data frames. The oracle is pyarrow's own reading of seeded random arrays."""

import datetime as dt
import random
import struct
import zoneinfo
from decimal import Decimal

import pytest
import tidewater_db

pa = pytest.importorskip("pyarrow")

MICROS = {"s": 1_000_000, "ms": 1000, "us": 1, "ns": 1}
ZONE = "America/Sao_Paulo"


def integers(kind):
    low = -(2 ** (kind.bit_width - 1)) if pa.types.is_signed_integer(kind) else 0
    high = low + 2**kind.bit_width - 1
    return kind, lambda r: r.choice([low, high, r.randint(low, high)])


def decimals(kind):
    def draw(r):
        limit = 10 ** r.choice([1, kind.precision]) - 1
        return Decimal(f"{r.choice([limit, r.randint(-limit, limit)])}e-{kind.scale}")

    return kind, draw


def span(r, unit, low_hours, high_hours):
    micros = r.randrange(low_hours * 3_600_000_000, high_hours * 3_600_000_000)
    return dt.timedelta(microseconds=micros - micros % MICROS[unit])


def kinds():
    yield pa.null(), lambda r: None
    yield pa.bool_(), lambda r: r.random() < 0.5
    yield from (integers(getattr(pa, f"{sign}int{bits}")()) for sign in ["", "u"] for bits in [8, 16, 32, 64])
    yield from ((kind, lambda r: r.randint(-999, 999) / 4) for kind in [pa.float16(), pa.float32()])
    yield pa.float64(), lambda r: r.uniform(-1, 1) * 10.0 ** r.randint(-300, 300)
    yield from map(decimals, [pa.decimal32(9, 2), pa.decimal64(18, 0), pa.decimal128(38, 30), pa.decimal256(65, 5)])
    yield from ((kind, lambda r: dt.date.fromordinal(r.randint(1, 3_652_059))) for kind in [pa.date32(), pa.date64()])
    for unit in MICROS:
        for zone in [None, dt.UTC]:
            start = dt.datetime(1970, 1, 1, tzinfo=zone)
            yield pa.timestamp(unit, zone), lambda r, unit=unit, start=start: start + span(r, unit, -400_000, 550_000)
        yield pa.duration(unit), lambda r, unit=unit: span(r, unit, -838, 838)
        time = pa.time32(unit) if MICROS[unit] > 1 else pa.time64(unit)
        yield time, lambda r, unit=unit: (dt.datetime.min + span(r, unit, 0, 24)).time()
    for kind in [pa.string(), pa.large_string(), pa.string_view(), pa.dictionary(pa.int32(), pa.string())]:
        yield kind, lambda r: "".join(r.choices("aZ '\\\0ß海🌊", k=r.choice([0, 3, 40])))
    for kind in [pa.binary(), pa.large_binary(), pa.binary_view()]:
        yield kind, lambda r: r.randbytes(r.choice([0, 3, 40]))
    yield pa.binary(5), lambda r: r.randbytes(5)
    for kind in [pa.list_(pa.float32()), pa.large_list(pa.float32()), pa.list_(pa.float32(), 3)]:
        yield kind, lambda r: [r.randint(-99, 99) / 8 for _ in range(3)]


def in_sql(value):
    if isinstance(value, dt.time):
        return dt.datetime.combine(dt.date.min, value) - dt.datetime.min
    if isinstance(value, dt.datetime) and value.tzinfo:
        return value.astimezone(zoneinfo.ZoneInfo(ZONE)).replace(tzinfo=None)
    return value


def test_every_type_is_read_and_stored_exactly(connection, cursor):
    r, rows, columns = random.Random(1), 150, {}
    for number, (kind, draw) in enumerate(kinds()):
        columns[f"c{number}"] = pa.array([None if r.random() < 0.2 else draw(r) for _ in range(rows)], kind)
    whole = pa.table({"id": range(rows), **columns})
    # Slices have offsets that are no multiple of eight, and a batch can be empty.
    frame = pa.concat_tables([whole.slice(3, 70), whole.slice(73, 0), whole.slice(75)])
    connection.register("frame", frame)
    cursor.execute("SET time_zone = %s, tidb_max_chunk_size = 32", [ZONE])
    cursor.execute("CREATE TABLE stored_frame AS SELECT * FROM frame")
    for query in ["SELECT * FROM frame", "SELECT * FROM stored_frame ORDER BY id"]:
        result = connection.sql(query).arrow()
        for field in frame.schema:
            assert result[field.name].to_pylist() == list(map(in_sql, frame[field.name].to_pylist())), field


def test_pandas_polars_and_results_join_with_stored_tables(connection, cursor):
    pd, pl = pytest.importorskip("pandas"), pytest.importorskip("polars")
    cursor.execute("CREATE TABLE port (id INT PRIMARY KEY, name VARCHAR(10))")
    cursor.execute("INSERT INTO port VALUES (1, 'Oslo'), (2, 'Riga')")
    connection.register("sales", pd.DataFrame({"port": [1, 1, 2], "total": [1.5, float("nan"), 4.0]}))
    connection.register("taxes", pl.DataFrame({"name": ["OSLO", "riga"], "rate": [2, 3]}))
    query = """SELECT p.name, SUM(total * rate) AS due FROM sales JOIN port p ON p.id = sales.port
               JOIN taxes ON taxes.name = p.name GROUP BY p.name"""
    connection.register("dues", connection.sql(query))
    cursor.execute("SELECT * FROM dues ORDER BY name")
    assert list(cursor.fetchall()) == [("Oslo", 3.0), ("Riga", 12.0)]
    connection.unregister("dues")
    with pytest.raises(tidewater_db.ProgrammingError, match="1146"):
        cursor.execute("SELECT * FROM dues")


@pytest.mark.parametrize(
    ("array", "reason"),
    [
        (pa.array([float("nan")]), "no value NaN"),
        (pa.array([float("-inf")], pa.float32()), "no value -inf"),
        (pa.array([1], pa.timestamp("ns")), "nanoseconds"),
        (pa.array([2**62], pa.timestamp("s", "UTC")), "years 1 to 9999"),
        (pa.array([-(2**31)], pa.date32()), "years 1 to 9999"),
        (pa.array([1], pa.date64()), "time of day"),
        (pa.array([839 * 3600], pa.duration("s")), "838:59:59"),
        (pa.array([Decimal(10**70)], pa.decimal256(76, 0)), "precision"),
        (pa.Array.from_buffers(pa.decimal128(2, 0), 1, [None, pa.py_buffer(struct.pack("<qq", 100, 0))]), "precision"),
        (pa.array([[1.0, None]], pa.list_(pa.float32())), "null element"),
        (pa.array([{"a": 1}]), "no counterpart"),
    ],
)
def test_a_value_without_a_counterpart_fails_only_where_it_is_read(connection, cursor, array, reason):
    connection.register("frame", pa.table({"id": [7], "bad": array}))
    with pytest.raises(tidewater_db.Error, match=reason) as raised:
        cursor.execute("SELECT * FROM frame")
    assert "column 'bad' of 'frame'" in raised.value.args[1]
    cursor.execute("SELECT id FROM frame")
    assert cursor.fetchone() == (7,)


def test_registration_refuses_what_is_no_table(connection):
    def batches():
        raise OSError("the disk is gone")
        yield

    with pytest.raises(TypeError, match="__arrow_c_stream__"):
        connection.register("frame", [1, 2])
    for frame, reason in [
        (pa.table({}), "at least 1 column"),
        (pa.table({"a": [1], "A": [2]}), "Duplicate column"),
        (pa.chunked_array([[1]]), "[Ss]truct"),
        (pa.RecordBatchReader.from_batches(pa.schema({"a": pa.int8()}), batches()), "the disk is gone"),
    ]:
        with pytest.raises(ValueError, match=reason):
            connection.register("frame", frame)
