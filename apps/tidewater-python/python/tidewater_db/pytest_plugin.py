"""pytest fixtures with a database in memory. All fixtures of a test share that database.

By default, each test gets a new one. A test that depends on `tidewater_template` gets a branch of that schema instead.

pytest imports this module in every project, so the native module and SQLAlchemy are loaded only by the fixtures.
"""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from .connections import Connection
from .database import Database
from .errors import Error

if TYPE_CHECKING:
    from sqlalchemy import Engine

_TEMPLATE = "tidewater_template"
# A statement that a test has left running must not hang the session.
_LOCK_WAIT_SECONDS = 30

_sockets: weakref.WeakKeyDictionary[Database, str] = weakref.WeakKeyDictionary()


@pytest.fixture(scope="session")
def _tidewater_shared() -> Iterator[Database]:
    with Database() as database:
        with database.connect(database=None) as connection:
            connection.cursor().execute("DROP DATABASE test")
            connection.cursor().execute(f"CREATE DATABASE {_TEMPLATE}")
        yield database


@pytest.fixture(scope="session")
def tidewater_template(_tidewater_shared: Database) -> Iterator[Connection]:
    """A connection, with autocommit on, to a schema of which each dependent test gets a branch named `test`."""
    with _tidewater_shared.connect(database=_TEMPLATE, autocommit=True) as connection:
        yield connection


@pytest.fixture(scope="session")
def tidewater_template_url(_tidewater_shared: Database) -> str:
    """The SQLAlchemy URL of the schema of `tidewater_template`."""
    from .sqlalchemy import url_for

    return url_for(_tidewater_shared, database=_TEMPLATE)


@pytest.fixture
def tidewater_database(request: pytest.FixtureRequest) -> Iterator[Database]:
    """A Tidewater database in memory. Its schema `test` is empty, or a new branch of `tidewater_template`."""
    if "_tidewater_shared" not in request.fixturenames:
        with Database() as database:
            yield database
        return
    database = request.getfixturevalue("_tidewater_shared")
    with database.connect(database=_TEMPLATE, autocommit=True) as connection:
        cursor = connection.cursor()
        cursor.execute(f"SET lock_wait_timeout = {_LOCK_WAIT_SECONDS}")
        cursor.execute(f"CREATE DATABASE test CLONE {_TEMPLATE}")
        opened: list[weakref.ref[Connection]] = []
        database._connections = opened
        yield database
        database._connections = None
        # The open transaction of a forgotten connection would keep the branch from being dropped.
        cursor.execute("SELECT id FROM information_schema.processlist WHERE NOT db <=> %s", (_TEMPLATE,))
        for (other,) in cursor.fetchall():
            # It may have ended since.
            with contextlib.suppress(Error):
                cursor.execute("KILL %s", (other,))
        # A killed connection of this process ends only when it is next used or closed.
        for reference in opened:
            if (forgotten := reference()) is not None and not forgotten.open:
                forgotten.close()
        cursor.execute("DROP DATABASE IF EXISTS test")


@pytest.fixture
def tidewater_connection(tidewater_database: Database) -> Iterator[Connection]:
    """A DB-API connection to the test's database. As in PyMySQL, autocommit is off."""
    with tidewater_database.connect() as connection:
        yield connection


@pytest.fixture
def tidewater_socket(tidewater_database: Database) -> str:
    """The path of a Unix socket of the test's database, for MySQL drivers. The user `root` has no password."""
    if tidewater_database not in _sockets:
        _sockets[tidewater_database] = tidewater_database.serve()
    return _sockets[tidewater_database]


@pytest.fixture
def tidewater_url(tidewater_database: Database) -> str:
    """The SQLAlchemy URL of the test's database. It is valid only in this process."""
    from .sqlalchemy import url_for

    return url_for(tidewater_database)


@pytest.fixture
def tidewater_engine(tidewater_url: str) -> Iterator[Engine]:
    """A SQLAlchemy engine for the test's database."""
    from sqlalchemy import create_engine

    engine = create_engine(tidewater_url)
    yield engine
    engine.dispose()
