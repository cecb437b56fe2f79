"""The type objects and constructors of the DB-API."""

import datetime

Date = datetime.date
Time = datetime.time
Timestamp = datetime.datetime
Binary = bytes


def DateFromTicks(ticks: float) -> datetime.date:
    """Returns the local date of a Unix time."""
    return datetime.date.fromtimestamp(ticks)


def TimeFromTicks(ticks: float) -> datetime.time:
    """Returns the local time of day of a Unix time."""
    return TimestampFromTicks(ticks).time()


def TimestampFromTicks(ticks: float) -> datetime.datetime:
    """Returns the local date and time of a Unix time."""
    return datetime.datetime.fromtimestamp(ticks)


class TypeCodes:
    """Equals each of some type codes of the MySQL protocol."""

    def __init__(self, *codes: int) -> None:
        self._codes = codes

    def __eq__(self, other: object) -> bool:
        return other is self or other in self._codes

    def __hash__(self) -> int:
        return hash(self._codes)


STRING = TypeCodes(247, 253, 254)
BINARY = TypeCodes(249, 250, 251, 252)
NUMBER = TypeCodes(0, 1, 2, 3, 4, 5, 8, 9, 13, 246)
DATE = TypeCodes(10, 14)
TIME = TypeCodes(11)
DATETIME = TIMESTAMP = TypeCodes(7, 12)
ROWID = TypeCodes()
