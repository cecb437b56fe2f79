"""The cursors of the DB-API, with the names and behavior of PyMySQL's."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Self, TypeAlias

from ._literals import Parameters, bind, quote_name
from .errors import NotSupportedError, ProgrammingError

if TYPE_CHECKING:
    from . import _native
    from .connections import Connection

Description: TypeAlias = tuple[tuple[str, int, None, int, int, int, bool], ...]

_PLACEHOLDER = r"\s*%(?:\([^)]+\))?s\s*"
# An INSERT whose only placeholders form its row of values.
_BATCHABLE = re.compile(
    rf"(\s*(?:INSERT|REPLACE)\b(?:[^%;]|%%)*\bVALUES?\s*)(\({_PLACEHOLDER}(?:,{_PLACEHOLDER})*\))"
    rf"(\s*(?:(?:AS|ON\s+DUPLICATE)\b(?:[^%;]|%%)*)?);?\s*",
    re.IGNORECASE,
)


class Cursor:
    """Runs statements, and returns rows as tuples. `execute` reads all rows of a result."""

    #: `executemany` ends an INSERT statement at about this many characters.
    max_stmt_length = 1_024_000

    _is_streamed = False

    def __init__(self, connection: Connection) -> None:
        self.connection: Connection | None = connection
        self.arraysize = 1
        self._executed: str | None = None
        # The results of the last text that `nextset` has not reached, in reverse order.
        self._outcomes: list[_native.Outcome] = []
        self._error: Exception | None = None
        self._clear()

    def _clear(self) -> None:
        self.rowcount = -1
        self.rownumber = 0
        self.lastrowid: int | None = None
        self.warning_count = 0
        self._result: _native.Rows | None = None
        self._rows: Sequence[Any] = ()
        self._description: Description | None = None

    @property
    def description(self) -> Description | None:
        """Each column's name, type code, None, length, length, scale and nullability; None without a result set."""
        if self._description is None and self._result is not None:
            self._description = self._result.description()
        return self._description

    def execute(self, query: str, args: Parameters | None = None) -> int:
        """Runs a statement, and returns `rowcount`. With `args`, `%s` and `%(name)s` are placeholders."""
        connection = self._connection()
        self._discard()
        self._executed = query = query if args is None else connection._bind(query, args)
        self._outcomes, self._error = connection._execute(query, self._is_streamed)
        self._outcomes.reverse()
        self._load(self._outcomes.pop())
        return self.rowcount

    def executemany(self, query: str, args: Iterable[Parameters]) -> int:
        """Runs a statement for each set of parameters. A plain INSERT or REPLACE takes many rows per statement."""
        connection = self._connection()
        self._discard()
        if match := _BATCHABLE.fullmatch(query):
            head, row, tail = match[1] % (), match[2], match[3] % ()
            quote = connection._quote_for(row)
            rows = (bind(row, values, quote) for values in args)
            self.rowcount = sum(self.execute(head + batch + tail) for batch in _join(rows, self.max_stmt_length))
        else:
            self.rowcount = sum(self.execute(query, values) for values in args)
        return self.rowcount

    def callproc(self, procname: str, args: Sequence[Any] = ()) -> Sequence[Any]:
        """Calls a procedure, and returns `args`. Afterward, argument n is in the variable `@_procname_n`."""
        names = ["@" + quote_name(f"_{procname}_{index}") for index in range(len(args))]
        if names:
            self.execute("SET " + ",".join(name.replace("%", "%%") + "=%s" for name in names), args)
        self.execute(f"CALL {quote_name(procname)}({','.join(names)})")
        return args

    def mogrify(self, query: str, args: Parameters | None = None) -> str:
        """Returns the statement that `execute` would run."""
        return query if args is None else self._connection()._bind(query, args)

    def nextset(self) -> bool | None:
        """Moves to the next result of a CALL or of several statements. Returns None if there is none."""
        connection = self._connection()
        if self._outcomes:
            self._clear()
            self._load(self._outcomes.pop())
            return True
        self._report(connection)
        return None

    def fetchone(self) -> Any:
        """Returns the next row, or None at the end."""
        rows = self._fetch(1)
        return rows[0] if rows else None

    def fetchmany(self, size: int | None = None) -> Sequence[Any]:
        """Returns up to `size` rows, or `arraysize`."""
        size = self.arraysize if size is None else size
        if size < 0:
            raise ProgrammingError(0, "The number of rows must not be negative")
        return self._fetch(size)

    def fetchall(self) -> Sequence[Any]:
        """Returns the remaining rows."""
        return self._fetch(None)

    def scroll(self, value: int, mode: str = "relative") -> None:
        """Moves to another row. The mode is "relative" or "absolute"."""
        if mode not in ("relative", "absolute"):
            raise ProgrammingError(0, f"Unknown scroll mode {mode!r}")
        self._move_to(value + self.rownumber if mode == "relative" else value)

    def setinputsizes(self, *sizes: object) -> None:
        """Does nothing, as the DB-API permits."""

    def setoutputsize(self, *size: object) -> None:
        """Does nothing, as the DB-API permits."""

    def close(self) -> None:
        """Discards the results. Raises the error of a later statement that `nextset` has not reached."""
        connection, self.connection = self.connection, None
        if connection is not None:
            if self._result is not None:
                self._result.close()
            self._outcomes, self._rows = [], ()
            self._report(connection)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        row = self.fetchone()
        if row is None:
            raise StopIteration
        return row

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _connection(self) -> Connection:
        if self.connection is None:
            raise ProgrammingError(0, "The cursor is closed")
        return self.connection

    def _report(self, connection: Connection) -> None:
        error, self._error = self._error, None
        if error is not None and error is connection._unreported:
            connection._report()

    def _discard(self) -> None:
        if self._is_streamed and self._result is not None:
            self._result.close()
        self._outcomes = []
        self._clear()

    def _load(self, outcome: _native.Outcome) -> None:
        self.warning_count = outcome.warnings
        self._result = result = outcome.rows
        if result is None:
            self.rowcount, self.lastrowid = outcome.affected_rows, outcome.last_insert_id
        elif not self._is_streamed:
            self._rows = self._convert(result, result.tuples(None))
            self.rowcount = len(self._rows)

    def _convert(self, result: _native.Rows, rows: list[tuple[Any, ...]]) -> Sequence[Any]:
        return tuple(rows)

    def _check_executed(self) -> None:
        self._connection()
        if self._executed is None:
            raise ProgrammingError(0, "No statement has been executed")

    def _fetch(self, count: int | None) -> Sequence[Any]:
        if self._executed is None or self.connection is None:
            self._check_executed()
        start = self.rownumber
        rows = self._rows[start : None if count is None else start + count]
        self.rownumber += len(rows)
        return rows

    def _move_to(self, position: int) -> None:
        self._check_executed()
        if not 0 <= position < len(self._rows):
            raise IndexError("The position is outside the result")
        self.rownumber = position


class DictCursor(Cursor):
    """Returns rows as dictionaries. The key of a repeated column name is `table.name`."""

    def _convert(self, result: _native.Rows, rows: list[tuple[Any, ...]]) -> Sequence[Any]:
        keys: list[str] = []
        for (name, *_), table in zip(result.description(), result.tables(), strict=True):
            keys.append(f"{table}.{name}" if name in keys else name)
        return [dict(zip(keys, row, strict=True)) for row in rows] or ()


class SSCursor(Cursor):
    """Reads rows while the query produces them, in bounded memory. The `rowcount` of a query is -1."""

    _is_streamed = True

    def _clear(self) -> None:
        super()._clear()
        # The next row within `_rows`, which holds only the last rows that were read.
        self._position = 0

    def _fetch(self, count: int | None) -> Sequence[Any]:
        self._check_executed()
        available = len(self._rows) - self._position
        if (result := self._result) is not None and (count is None or count > available):
            more = self._convert(result, result.tuples(None if count is None else count - available))
            self._rows, self._position = [*self._rows[self._position :], *more], 0
            self.warning_count = result.warnings or self.warning_count
        rows = self._rows[self._position : None if count is None else self._position + count]
        self._position += len(rows)
        self.rownumber += len(rows)
        return rows

    def _move_to(self, position: int) -> None:
        if position < self.rownumber:
            raise NotSupportedError(0, "A streaming cursor cannot move backward")
        while self.rownumber < position:
            if self.fetchone() is None:
                raise IndexError("The position is outside the result")


class SSDictCursor(SSCursor, DictCursor):
    """Streams rows as dictionaries."""


def _join(rows: Iterable[str], length_max: int) -> Iterator[str]:
    batch: list[str] = []
    length = 0
    for row in rows:
        if batch and length + len(row) > length_max:
            yield ",".join(batch)
            batch, length = [], 0
        batch.append(row)
        length += len(row) + 1
    if batch:
        yield ",".join(batch)
