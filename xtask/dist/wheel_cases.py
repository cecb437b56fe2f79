"""One measurement of the wheel's benchmark: `wheel_cases.py FUNCTION ARGUMENT...` prints its figures on one line.

It runs as a script in the environment of the wheel. Each function imports what it needs, since imports are measured.
"""

import sys
from time import perf_counter
from typing import Any

# Enough for ten million rows. DuckDB may use most of the machine's memory by default.
ARROW_CACHE_SIZE = 2 << 30
FRESH_DATABASES = 21
POINT_ROWS = 100_000


def first_query(engine: str, path: str) -> list[float]:
    """Milliseconds from before the import to the first row."""
    start = perf_counter()
    cursor = __import__(engine).connect(path).cursor()
    cursor.execute("SELECT 1")
    assert cursor.fetchone() == (1,)
    return [(perf_counter() - start) * 1000]


def fresh_database(engine: str, socket: str = "") -> list[float]:
    """Median milliseconds to make, query and remove a database; and the same with a table of one row."""
    from contextlib import contextmanager
    from statistics import median

    module = __import__(engine)
    server = module.connect(unix_socket=socket, user="root") if engine == "pymysql" else None

    @contextmanager
    def connected() -> Any:
        if server:
            server.query("CREATE DATABASE fresh")
            with module.connect(unix_socket=socket, user="root", database="fresh") as connection:
                yield connection
            server.query("DROP DATABASE fresh")
        elif engine == "tidewater_db":
            with module.Database() as database, database.connect() as connection:
                yield connection
        else:
            with module.connect() as connection:
                yield connection

    def test(*statements: str) -> float:
        start = perf_counter()
        with connected() as connection:
            cursor = connection.cursor()
            for statement in statements:
                cursor.execute(statement)
            assert cursor.fetchone() == (1,)
        return (perf_counter() - start) * 1000

    with_table = ["CREATE TABLE t (id INT PRIMARY KEY)", "INSERT INTO t VALUES (1)", "SELECT id FROM t"]
    return [median(test(*statements) for _ in range(FRESH_DATABASES)) for statements in (["SELECT 1"], with_table)]


def _point_cursor(engine: str, place: str) -> Any:
    options = {"unix_socket": place, "user": "root"} if engine == "pymysql" else {"path": place}
    return __import__(engine).connect(**options, database="test", autocommit=True).cursor()


def load_points(engine: str, place: str) -> list[float]:
    cursor = _point_cursor(engine, place)
    cursor.execute("CREATE TABLE item (id INT PRIMARY KEY, k INT NOT NULL, c CHAR(120) NOT NULL)")
    cursor.executemany("INSERT INTO item VALUES (%s, %s, %s)", [(n, n * 7, f"{n:0120}") for n in range(POINT_ROWS)])
    return []


def point_selects(engine: str, place: str, seconds: str) -> list[float]:
    """Selects of a random row per second, after a fifth of the time as a warm-up."""
    from random import Random

    cursor, random = _point_cursor(engine, place), Random(1)

    def rate(duration: float) -> float:
        count, start = 0, perf_counter()
        while (elapsed := perf_counter() - start) < duration:
            key = random.randrange(POINT_ROWS)
            cursor.execute("SELECT k, c FROM item WHERE id = %s", (key,))
            assert cursor.fetchone()[0] == key * 7
            count += 1
        return count / elapsed

    rate(float(seconds) / 5)
    return [rate(float(seconds))]


def load_sales(directory: str, rows: str) -> list[float]:
    """Writes the same table to `duckdb`, to `rows` and, with a columnar replica, to `columns` in the directory."""
    import shutil
    import time

    import duckdb
    import tidewater_db

    create = "CREATE TABLE sale (id BIGINT PRIMARY KEY, quantity INT, price DOUBLE, day DATE, product VARCHAR(20))"
    file = f"{directory}/sale.csv"
    with duckdb.connect(f"{directory}/duckdb") as peer:
        peer.execute(create)
        peer.execute(
            "INSERT INTO sale SELECT n, n % 100, hash(n) % 100000 / 100, DATE '2020-01-01' + (n % 2000)::INT, "
            "'product ' || hash(n + 1) % 100000 FROM range(?) AS numbers(n)",
            [int(rows)],
        )
        peer.table("sale").write_csv(file)
    with tidewater_db.Database(f"{directory}/rows") as database:
        cursor = database.connect(autocommit=True).cursor()
        cursor.execute(create)
        cursor.execute("IMPORT INTO sale FROM %s", [file])
        cursor.execute("ANALYZE TABLE sale")
    shutil.copytree(f"{directory}/rows", f"{directory}/columns")
    with tidewater_db.Database(f"{directory}/columns") as database:
        cursor = database.connect(autocommit=True).cursor()
        cursor.execute("ALTER TABLE sale SET COLUMNAR REPLICA 1")
        deadline = time.monotonic() + 900
        while not cursor.execute("SELECT 1 FROM information_schema.tiflash_replica WHERE available"):
            assert time.monotonic() < deadline, "the columnar replica was not built"
            time.sleep(0.2)
    return []


def to_arrow(engine: str, path: str, rows: str) -> list[float]:
    """Milliseconds of the first and the third `SELECT *` into a pyarrow table after the database is opened."""
    import pyarrow.compute

    module = __import__(engine)
    is_peer = engine == "duckdb"
    connection = (
        module.connect(path) if is_peer else module.Database(path, cache_size=ARROW_CACHE_SIZE).connect(autocommit=True)
    )

    def read() -> float:
        start = perf_counter()
        result = connection.sql("SELECT * FROM sale")
        table = result.to_arrow_table() if is_peer else result.arrow()
        elapsed = perf_counter() - start
        count = int(rows)
        assert table.shape == (count, 5) and pyarrow.compute.sum(table["id"]).as_py() == count * (count - 1) // 2
        return elapsed * 1000

    first, _, third = read(), read(), read()
    return [first, third]


if __name__ == "__main__":
    print(*globals()[sys.argv[1]](*sys.argv[2:]))
