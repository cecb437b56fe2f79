"""pytest fixtures with a new database in memory for each test. All fixtures of a test share that database.

pytest imports this module in every project, so the native module and SQLAlchemy are loaded only by the fixtures.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from .connections import Connection
from .database import Database

if TYPE_CHECKING:
    from sqlalchemy import Engine


@pytest.fixture
def tidewater_database() -> Iterator[Database]:
    """A new Tidewater database in memory, with the empty schema `test`."""
    with Database() as database:
        yield database


@pytest.fixture
def tidewater_connection(tidewater_database: Database) -> Iterator[Connection]:
    """A DB-API connection to the test's database. As in PyMySQL, autocommit is off."""
    with tidewater_database.connect() as connection:
        yield connection


@pytest.fixture
def tidewater_socket(tidewater_database: Database) -> str:
    """The path of a Unix socket of the test's database, for MySQL drivers. The user `root` has no password."""
    return tidewater_database.serve()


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
