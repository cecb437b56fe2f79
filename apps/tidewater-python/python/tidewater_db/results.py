"""Results as Arrow data."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Self

from .errors import ProgrammingError

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow

    from . import _native
    from .connections import Connection
    from .cursors import Description

_BATCH_ROWS = 65536


class Result:
    """The result of `Connection.sql`. The query runs while its rows are read.

    It can be read as a whole any number of times, or once in batches.
    """

    def __init__(self, connection: Connection, rows: _native.Rows | None) -> None:
        # The database must stay open until the rows have been read.
        self._connection: Connection | None = connection
        self._rows = rows
        self._whole: _native.Batches | None = None
        self._is_consumed = False

    @property
    def description(self) -> Description | None:
        """The columns, as in `Cursor.description`."""
        return None if self._rows is None else self._rows.description()

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Reads all rows, and exports them through the Arrow PyCapsule interface."""
        return self._read().__arrow_c_stream__(requested_schema)

    def arrow(self) -> pyarrow.Table:
        """Returns all rows as a pyarrow table."""
        import pyarrow

        return pyarrow.table(self._read())

    def df(self) -> pandas.DataFrame:
        """Returns all rows as a pandas data frame. Requires pyarrow."""
        import pandas
        import pyarrow

        table = self.arrow()
        frame = table.to_pandas(date_as_object=False, split_blocks=True)
        nullable = {
            pyarrow.int32(): pandas.Int32Dtype(),
            pyarrow.int64(): pandas.Int64Dtype(),
            pyarrow.uint32(): pandas.UInt32Dtype(),
            pyarrow.uint64(): pandas.UInt64Dtype(),
        }
        for index, column in enumerate(table.columns):
            # By default, integers with NULLs become floating-point numbers and lose digits.
            if column.null_count and column.type in nullable:
                frame.isetitem(index, column.to_pandas(types_mapper=nullable.get))
        return frame

    def pl(self) -> polars.DataFrame:
        """Returns all rows as a Polars data frame."""
        import polars

        return polars.DataFrame(self._read())

    def batches(self, rows: int = _BATCH_ROWS) -> Iterator[_native.Batches]:
        """Yields parts of about `rows` rows, in bounded memory. Each has `__arrow_c_stream__` and a length."""
        if rows < 1:
            raise ValueError("rows must be positive")
        return self._parts(self._consume(), rows)

    def reader(self, rows: int = _BATCH_ROWS) -> pyarrow.RecordBatchReader:
        """Returns the parts of `batches` as a pyarrow reader."""
        import pyarrow

        parts, read = self.batches(rows), pyarrow.RecordBatchReader.from_stream
        assert self._rows is not None
        schema = read(self._rows.batches(0)).schema
        return pyarrow.RecordBatchReader.from_batches(schema, (batch for part in parts for batch in read(part)))

    def close(self) -> None:
        """Ends the query, and discards the rows."""
        if self._rows is not None:
            self._rows.close()
        self._connection, self._whole, self._is_consumed = None, None, True

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _consume(self) -> _native.Rows:
        if self._rows is None:
            raise ProgrammingError(0, "The statement has no result set")
        if self._is_consumed:
            raise ProgrammingError(0, "The result has been read or closed")
        self._is_consumed = True
        return self._rows

    def _read(self) -> _native.Batches:
        if self._whole is None:
            self._whole = self._consume().batches(None)
            self._connection = None
        return self._whole

    def _parts(self, result: _native.Rows, rows: int) -> Iterator[_native.Batches]:
        while part := result.batches(rows):
            yield part
        self._connection = None
