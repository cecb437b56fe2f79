"""What SQLAlchemy's own suite does not cover: URLs, the lifetime of databases, pools and the ORM."""

import gc
import random
import weakref
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from decimal import Decimal

import pytest
import sqlalchemy as sa
import tidewater_db
from sqlalchemy import orm
from sqlalchemy.dialects import mysql
from tidewater_db.sqlalchemy import url_for


class Base(orm.DeclarativeBase):
    pass


class Item(Base):
    __tablename__ = "item"
    __table_args__ = {"mysql_collate": "utf8mb4_bin"}

    id = orm.mapped_column(sa.Integer, primary_key=True)
    name = orm.mapped_column(sa.String(20), unique=True)
    price = orm.mapped_column(sa.Numeric(12, 2))
    added = orm.mapped_column(sa.DateTime().with_variant(mysql.DATETIME(fsp=6), "mysql"))
    data = orm.mapped_column(sa.LargeBinary)
    tags = orm.mapped_column(sa.JSON)


def execute(engine, statement):
    with engine.begin() as connection:
        result = connection.exec_driver_sql(statement)
        return result.all() if result.returns_rows else None


@pytest.mark.parametrize("url", ["tidewater://", "tidewater:///:memory:", "mysql+tidewater://"])
def test_memory_belongs_to_one_engine_and_outlives_its_connections(url):
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    execute(engine, "CREATE TABLE t (n INT)")
    engine.dispose()
    assert sa.inspect(engine).get_table_names() == ["t"]
    assert sa.inspect(sa.create_engine(url)).get_table_names() == []


def test_memory_is_released_with_the_engine():
    engine = sa.create_engine("tidewater://")
    execute(engine, "SELECT 1")
    database = weakref.ref(engine.dialect._memory)
    del engine
    gc.collect()
    assert database() is None


def test_engines_share_a_directory_and_release_it(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    relative, absolute = sa.create_engine("tidewater:///data"), sa.create_engine(f"tidewater:///{tmp_path}/data")
    monkeypatch.chdir("/")
    execute(relative, "CREATE TABLE t (n INT)")
    execute(absolute, "INSERT INTO t VALUES (7)")
    relative.dispose()
    absolute.dispose()
    with tidewater_db.Database(tmp_path / "data") as database:
        assert execute(sa.create_engine(url_for(database)), "SELECT n FROM t") == [(7,)]


def test_the_options_of_a_url_apply(database):
    url = sa.make_url(url_for(database, database="mysql"))
    url = url.update_query_dict({"init_command": "SET @a = 1; SET @b = 2", "multi_statements": "true"})
    assert execute(sa.create_engine(url), "SELECT DATABASE(), @a, @b") == [("mysql", 1, 2)]


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("tidewater://localhost/shop", "no host or account"),
        ("tidewater://root@/shop", "no host or account"),
        ("tidewater://?charset=latin1", "Unknown option 'charset'"),
        ("tidewater://?database=a&database=b", "repeated"),
        ("tidewater://?instance=1", "no longer exists"),
        ("tidewater:///data?instance=1", "both a path and an instance"),
    ],
)
def test_invalid_urls_are_refused(url, message):
    with pytest.raises(sa.exc.ArgumentError, match=message):
        sa.create_engine(url)


def test_the_orm_returns_what_pymysql_returns(database, oracle, oracle_socket):
    def scenario(engine):
        choose = random.Random(1)
        Base.metadata.create_all(engine)
        with orm.Session(engine) as session:
            for number in range(40):
                name = "".join(choose.choices("aA'\"\\%:;é😀\0", k=8)) + str(number)
                added = datetime(2020, 1, 1) + timedelta(microseconds=choose.getrandbits(48))
                price = Decimal(choose.randrange(-(10**9), 10**9)) / 100
                session.add(Item(name=name, price=price, added=added, data=choose.randbytes(9), tags={name: number}))
            session.commit()
            # The count includes the rows that do not change.
            matched = session.execute(sa.update(Item).where(Item.price > 0).values(price=Item.price)).rowcount
            with pytest.raises(sa.exc.IntegrityError), session.begin_nested():
                session.add(Item(name=name))
            rows = session.execute(sa.select(Item.__table__).order_by(Item.name)).all()
            streamed = session.execute(sa.select(Item.id).order_by(Item.id).execution_options(yield_per=7)).all()
        # MySQL's SHOW CREATE TABLE repeats the table's collation on its columns, and Tidewater's does not.
        columns = [
            (column["name"], repr(column["type"]).replace("collation='utf8mb4_bin', ", ""))
            for column in sa.inspect(engine).get_columns("item")
        ]
        engine.dispose()
        return matched, rows, streamed, columns

    expected = scenario(sa.create_engine(f"mysql+pymysql://root@/test?unix_socket={oracle_socket}"))
    assert expected[0] > 0
    assert scenario(sa.create_engine(url_for(database))) == expected


def test_threads_share_the_database_of_a_new_engine():
    engine = sa.create_engine("tidewater://")

    def count(_):
        execute(engine, "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, n INT)")
        for _ in range(10):
            execute(engine, "INSERT INTO t VALUES (1, 1) ON DUPLICATE KEY UPDATE n = n + 1")

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(count, range(4)))
    assert execute(engine, "SELECT n FROM t") == [(40,)]


@pytest.mark.parametrize("pre_ping", [False, True])
def test_the_pool_replaces_a_killed_connection(database, cursor, pre_ping):
    engine = sa.create_engine(url_for(database), pool_pre_ping=pre_ping)
    [(killed,)] = execute(engine, "SELECT CONNECTION_ID()")
    cursor.execute("KILL %s", [killed])
    if not pre_ping:
        with pytest.raises(sa.exc.DBAPIError) as raised:
            execute(engine, "SELECT 1")
        assert raised.value.connection_invalidated
    [(replacement,)] = execute(engine, "SELECT CONNECTION_ID()")
    assert replacement != killed

    with pytest.raises(sa.exc.ProgrammingError):
        execute(engine, "SELECT * FROM missing")
    assert execute(engine, "SELECT CONNECTION_ID()") == [(replacement,)]


def test_autocommit_ends_when_the_connection_returns_to_the_pool(database):
    engine = sa.create_engine(url_for(database))
    execute(engine, "CREATE TABLE t (n INT)")
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        connection.exec_driver_sql("INSERT INTO t VALUES (1)")
    with engine.connect() as connection:
        connection.exec_driver_sql("INSERT INTO t VALUES (2)")
    assert execute(engine, "SELECT n FROM t") == [(1,)]
