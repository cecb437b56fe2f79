"""The exceptions of the DB-API. An error number has the same class as in PyMySQL."""

import builtins


class Warning(builtins.Warning):
    """Required by the DB-API, and never raised. See `Connection.show_warnings`."""


class Error(Exception):
    """The base class of all errors. `args` is the error number and the message."""

    #: The SQLSTATE, if the error comes from a statement.
    sqlstate: str | None = None


class InterfaceError(Error):
    """An object is closed, or belongs to another process."""


class DatabaseError(Error):
    """The base class of the errors that the database reports."""


class DataError(DatabaseError):
    """A value is invalid or out of range."""


class OperationalError(DatabaseError):
    """A failure without a more specific class, such as a deadlock or a canceled statement."""


class IntegrityError(DatabaseError):
    """A constraint is violated."""


class InternalError(DatabaseError):
    """A defect of the database."""


class ProgrammingError(DatabaseError):
    """A statement or its parameters are wrong."""


class NotSupportedError(DatabaseError):
    """The database lacks a feature."""


_NUMBERS: dict[type[Error], tuple[int, ...]] = {
    ProgrammingError: (1007, 1064, 1102, 1103, 1110, 1111, 1112, 1113, 1146, 1149, 1166, 1179),
    DataError: (1171, 1230, 1263, 1264, 1265, 1366, 1367, 1406, 1441),
    IntegrityError: (1048, 1062, 1215, 1216, 1217, 1451, 1452),
    NotSupportedError: (1196, 1235, 1286, 1289),
}
_CLASSES = {number: kind for kind, numbers in _NUMBERS.items() for number in numbers}


def from_server(number: int, message: str, sqlstate: str) -> Error:
    """Creates the exception for the error of a statement."""
    error = _CLASSES.get(number, InternalError if number < 1000 else OperationalError)(number, message)
    error.sqlstate = sqlstate
    return error
