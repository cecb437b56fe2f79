"""The connection of the DB-API."""

from __future__ import annotations

import weakref
from typing import TYPE_CHECKING, Any, Self, TypedDict, TypeVar, overload

from . import _literals, errors
from ._literals import Parameters
from .cursors import Cursor
from .results import Result

if TYPE_CHECKING:
    from . import _native
    from .database import Database

_C = TypeVar("_C", bound=Cursor)

# Status flags of the MySQL protocol.
_IN_TRANSACTION = 0x1
_AUTOCOMMIT = 0x2
_NO_BACKSLASH_ESCAPES = 0x200


class ConnectOptions(TypedDict, total=False):
    """The keyword arguments of `connect`. See `Connection`."""

    database: str | None
    autocommit: bool
    found_rows: bool
    multi_statements: bool
    cursorclass: type[Cursor]
    init_command: str | None


class Connection:
    """A session with all privileges. It may move between threads, but runs one statement at a time."""

    Warning = errors.Warning
    Error = errors.Error
    InterfaceError = errors.InterfaceError
    DatabaseError = errors.DatabaseError
    DataError = errors.DataError
    OperationalError = errors.OperationalError
    IntegrityError = errors.IntegrityError
    InternalError = errors.InternalError
    ProgrammingError = errors.ProgrammingError
    NotSupportedError = errors.NotSupportedError

    def __init__(
        self,
        owner: Database,
        /,
        *,
        database: str | None = "test",
        autocommit: bool = False,
        found_rows: bool = False,
        multi_statements: bool = False,
        cursorclass: type[Cursor] = Cursor,
        init_command: str | None = None,
    ) -> None:
        """Connects to an open database.

        `database` is the default schema. With `found_rows`, the `rowcount` of an UPDATE includes the rows that match
        but do not change. `multi_statements` permits several statements in one text. `init_command` runs first.
        """
        self.cursorclass = cursorclass
        self._session = owner._native.session(database, bool(found_rows), bool(multi_statements))
        # A database is closed when nothing refers to it.
        self._owner: Database | None = owner
        if owner._connections is not None:
            owner._connections.append(weakref.ref(self))
        self._multi_statements = multi_statements
        # The error of a later statement of a text. Unless its cursor reaches it, the next call raises it.
        self._unreported: Exception | None = None
        try:
            if init_command is not None:
                self._run(init_command)
            self.autocommit(autocommit)
        except BaseException:
            self.close()
            raise

    @overload
    def cursor(self, cursor: None = None) -> Cursor: ...

    @overload
    def cursor(self, cursor: type[_C]) -> _C: ...

    def cursor(self, cursor: type[Cursor] | None = None) -> Cursor:
        """Returns a new cursor of the given class, or of `cursorclass`."""
        return (cursor or self.cursorclass)(self)

    def sql(self, query: str, args: Parameters | None = None) -> Result:
        """Runs a statement, and returns its last result set as Arrow data. Parameters are as in `Cursor.execute`."""
        outcomes, _ = self._execute(query if args is None else self._bind(query, args), stream=True)
        self._report()
        results = [outcome.rows for outcome in outcomes]
        return Result(self, next((rows for rows in reversed(results) if rows is not None), None))

    def register(self, name: str, frame: object) -> None:
        """Makes an object with `__arrow_c_stream__`, such as a data frame, a read-only table of this connection."""
        self._session.register(name, frame)

    def unregister(self, name: str) -> None:
        """Removes a table that `register` has added."""
        if not self._session.unregister(name):
            raise errors.ProgrammingError(0, f"No data frame is registered as {name!r}")

    def begin(self) -> None:
        """Starts a transaction."""
        self._run("BEGIN")

    def commit(self) -> None:
        """Commits the transaction."""
        self._run("COMMIT")

    def rollback(self) -> None:
        """Rolls back the transaction."""
        self._unreported = None
        self._run("ROLLBACK")

    def autocommit(self, value: bool) -> None:
        """Sets whether each statement commits. Turning it on commits the open transaction."""
        if bool(value) != self.get_autocommit():
            self._run("SET autocommit = 1" if value else "SET autocommit = 0")

    def get_autocommit(self) -> bool:
        """Returns whether each statement commits."""
        return bool(self._session.status() & _AUTOCOMMIT)

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""
        return self.open and bool(self._session.status() & _IN_TRANSACTION)

    def select_db(self, database: str) -> None:
        """Sets the default schema."""
        self._run("USE " + _literals.quote_name(database))

    def show_warnings(self) -> tuple[tuple[Any, ...], ...]:
        """Returns the level, number and message of each warning of the last statement."""
        with Cursor(self) as cursor:
            cursor.execute("SHOW WARNINGS")
            return tuple(cursor.fetchall())

    def escape(self, value: object) -> str:
        """Returns the SQL literal for a value, for the current SQL mode."""
        return _literals.literal(value, self._quote_for(""))

    def character_set_name(self) -> str:
        """Returns the character set in which statements and results are passed."""
        return "utf8mb4"

    def thread_id(self) -> int:
        """Returns `CONNECTION_ID()`."""
        return self._session.id

    def ping(self, reconnect: bool = False) -> None:
        """Raises an error if the connection is closed. It is never reopened."""
        if not self.open:
            self._run("DO 0")

    def cancel(self) -> None:
        """Makes the running statement fail with error 1317. Any thread may call this."""
        self._session.cancel()

    @property
    def open(self) -> bool:
        """Whether the connection can be used."""
        return self._session.is_open

    def close(self) -> None:
        """Rolls back the transaction and closes the connection. Closing it again does nothing."""
        self._session.close()
        self._owner = self._unreported = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _quote_for(self, query: str) -> _literals.Quote:
        if self._multi_statements and ";" in query:
            return _literals.quote_for_any_mode
        if self._session.status() & _NO_BACKSLASH_ESCAPES:
            return _literals.quote_without_escapes
        return _literals.quote_with_escapes

    def _bind(self, query: str, args: Parameters) -> str:
        return _literals.bind(query, args, self._quote_for(query))

    def _execute(self, query: str, stream: bool) -> tuple[list[_native.Outcome], Exception | None]:
        """Returns at least one outcome, and the error of a statement after those."""
        if self._unreported is not None:
            self._report()
        outcomes, self._unreported = self._session.execute(query.encode(), stream)
        if not outcomes:
            self._report()
        return outcomes, self._unreported

    def _run(self, query: str) -> None:
        self._execute(query, stream=False)
        self._report()

    def _report(self) -> None:
        error, self._unreported = self._unreported, None
        if error is not None:
            try:
                raise error
            finally:
                # A cycle through the traceback would keep the database open until the next garbage collection.
                del error
