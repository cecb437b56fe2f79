"""The SQLAlchemy dialect: `tidewater:///directory`, or `tidewater://` for a database in memory."""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, cast

from sqlalchemy import URL, util
from sqlalchemy.dialects.mysql.base import MySQLDialect, MySQLExecutionContext
from sqlalchemy.exc import ArgumentError

import tidewater_db

if TYPE_CHECKING:
    from sqlalchemy.engine.interfaces import ConnectArgsType, DBAPIConnection, DBAPIModule, IsolationLevel

__all__ = ["TidewaterDialect", "url_for"]

_OPTIONS = ("database", "init_command", "instance", "multi_statements")

# The databases that `url_for` has named. A name is random, so that another process cannot resolve it by accident.
_instances: weakref.WeakValueDictionary[str, tidewater_db.Database] = weakref.WeakValueDictionary()


def url_for(instance: tidewater_db.Database, *, database: str = "test") -> str:
    """Returns a URL for an open `Database`, with `database` as the default schema. It is valid only in this process."""
    name = next((name for name, known in list(_instances.items()) if known is instance), None) or os.urandom(8).hex()
    _instances[name] = instance
    return URL.create("tidewater", query={"instance": name, "database": database}).render_as_string()


class TidewaterDialect(MySQLDialect):
    """MySQL's dialect on `tidewater_db`.

    Its `name` remains "mysql", because Alembic, type variants and options such as `mysql_charset` select by name.
    """

    driver = "tidewater"
    default_paramstyle = "pyformat"
    execution_ctx_cls = MySQLExecutionContext
    supports_statement_cache = True
    supports_native_decimal = True
    supports_sane_multi_rowcount = True
    supports_server_side_cursors = True
    _sscursor = tidewater_db.SSCursor

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        # Each engine has its own dialect, so a database in memory outlives the connections of the engine's pool.
        self._memory: tidewater_db.Database | None = None
        self._memory_lock = threading.Lock()

    @classmethod
    def import_dbapi(cls) -> DBAPIModule:
        return cast("DBAPIModule", tidewater_db)

    def retrieve_dbapi_version(self, dbapi: DBAPIModule) -> util.VersionInfo:
        return util.parse_version_string(tidewater_db.__version__)

    def create_connect_args(self, url: URL) -> ConnectArgsType:
        if url.host or url.port or url.username or url.password:
            raise ArgumentError(
                "A Tidewater URL has no host or account: use tidewater://, tidewater:///relative/path or "
                "tidewater:////absolute/path. To connect to a server, use a MySQL driver, as in mysql+pymysql://"
            )
        # The ORM detects concurrent changes by the number of rows that an UPDATE has matched.
        options: dict[str, Any] = {"found_rows": True}
        for name, value in url.query.items():
            if name not in _OPTIONS:
                raise ArgumentError(f"Unknown option {name!r} in a Tidewater URL; valid are {', '.join(_OPTIONS)}")
            if not isinstance(value, str):
                raise ArgumentError(f"The option {name!r} is repeated in a Tidewater URL")
            options[name] = util.asbool(value) if name == "multi_statements" else value

        target: tidewater_db.Database | str | None = None
        if "instance" in options:
            if url.database:
                raise ArgumentError("A Tidewater URL cannot have both a path and an instance")
            target = _instances.get(options.pop("instance"))
            if target is None:
                raise ArgumentError("The database of this Tidewater URL no longer exists, or is in another process")
        elif url.database and url.database != ":memory:":
            # The working directory may change before the pool connects.
            target = os.path.abspath(url.database)
        return (), {"target": target, **options}

    def connect(self, *arguments: Any, **options: Any) -> DBAPIConnection:
        target = options.pop("target")
        if isinstance(target, str):
            return cast("DBAPIConnection", tidewater_db.connect(target, *arguments, **options))
        return cast("DBAPIConnection", (target or self._in_memory()).connect(*arguments, **options))

    def _in_memory(self) -> tidewater_db.Database:
        with self._memory_lock:
            if self._memory is None:
                self._memory = tidewater_db.Database()
            return self._memory

    def do_ping(self, dbapi_connection: DBAPIConnection) -> bool:
        dbapi_connection.ping()
        return True

    def is_disconnect(self, e: Exception, connection: Any, cursor: Any) -> bool:
        return isinstance(e, tidewater_db.Error) and (
            isinstance(e, tidewater_db.InterfaceError) or (connection is not None and not connection.open)
        )

    def get_isolation_level_values(self, dbapi_conn: DBAPIConnection) -> Sequence[IsolationLevel]:
        return (*super().get_isolation_level_values(dbapi_conn), "AUTOCOMMIT")

    def set_isolation_level(self, dbapi_connection: DBAPIConnection, level: IsolationLevel) -> None:
        cast(tidewater_db.Connection, dbapi_connection).autocommit(level == "AUTOCOMMIT")
        if level != "AUTOCOMMIT":
            super().set_isolation_level(dbapi_connection, level)

    def detect_autocommit_setting(self, dbapi_conn: DBAPIConnection) -> bool:
        return cast(tidewater_db.Connection, dbapi_conn).get_autocommit()

    def _detect_charset(self, connection: object) -> str:
        return "utf8mb4"

    def _extract_error_code(self, exception: Exception) -> int | None:
        return cast(int, exception.args[0]) if isinstance(exception, tidewater_db.Error) else None
