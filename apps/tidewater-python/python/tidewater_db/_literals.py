"""Parameters as SQL literals.

Statements always reach the parser as UTF-8, so no byte of a character can be taken for a quote or a backslash. A
quote is always doubled, which is correct in every SQL mode. Only the backslash depends on the mode.
"""

import datetime
import math
import time
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from typing import Any, TypeAlias

from .errors import ProgrammingError

Parameters: TypeAlias = Sequence[Any] | Mapping[str, Any]
Quote: TypeAlias = Callable[[str], str]

# A DOUBLE has no larger exponent, and writing one out could take any amount of memory.
_DECIMAL_EXPONENT_MAX = 400

_ESCAPES = str.maketrans({"'": "''", "\\": "\\\\", '"': '\\"', "\0": "\\0", "\n": "\\n", "\r": "\\r", "\x1a": "\\Z"})


def quote_with_escapes(text: str) -> str:
    """Quotes text for the default SQL mode."""
    return f"'{text.translate(_ESCAPES)}'"


def quote_without_escapes(text: str) -> str:
    """Quotes text for NO_BACKSLASH_ESCAPES."""
    return "'" + text.replace("'", "''") + "'"


def quote_for_any_mode(text: str) -> str:
    """Quotes text for a statement that follows another, which may change the SQL mode."""
    return f"_utf8mb4 X'{text.encode().hex()}'" if "\\" in text else quote_without_escapes(text)


def quote_name(name: str) -> str:
    """Quotes an identifier."""
    return "`" + name.replace("`", "``") + "`"


def _float(value: float) -> str:
    if not math.isfinite(value):
        raise ProgrammingError(0, f"{value} cannot be used as a parameter")
    text = repr(value)
    # Without an exponent, the literal is a DECIMAL.
    return text if "e" in text else text + "e0"


def _decimal(value: Decimal) -> str:
    if not value.is_finite() or abs(value.adjusted()) > _DECIMAL_EXPONENT_MAX:
        raise ProgrammingError(0, f"{value} cannot be used as a parameter")
    return format(value, "f")


def _timedelta(value: datetime.timedelta) -> str:
    length = abs(value)
    minutes, seconds = divmod(length.days * 86400 + length.seconds, 60)
    sign, fraction = "-" if value.days < 0 else "", f".{length.microseconds:06}" if length.microseconds else ""
    return f"'{sign}{minutes // 60:02}:{minutes % 60:02}:{seconds:02}{fraction}'"


def _datetime(value: datetime.datetime) -> str:
    return f"'{value.date()} {value.time()}'"


_BY_TYPE: dict[type, Callable[[Any], str]] = {
    type(None): lambda _: "NULL",
    bool: lambda value: "1" if value else "0",
    int: str,
    float: _float,
    Decimal: _decimal,
    datetime.date: lambda value: f"'{value}'",
    datetime.datetime: _datetime,
    datetime.time: lambda value: f"'{value.replace(tzinfo=None)}'",
    datetime.timedelta: _timedelta,
    time.struct_time: lambda value: _datetime(datetime.datetime(*value[:6])),
}


def literal(value: object, quote: Quote) -> str:
    """Returns the SQL for a value. As in PyMySQL, an object of another type stands for its text."""
    kind = type(value)
    if convert := _BY_TYPE.get(kind):
        return convert(value)
    if isinstance(value, str):
        # A subclass could override the methods that quoting uses.
        return quote(str.__str__(value))
    if isinstance(value, bytes | bytearray | memoryview):
        return f"X'{memoryview(value).hex()}'"
    if isinstance(value, tuple | list | set | frozenset) and kind in (tuple, list, set, frozenset):
        return "(" + ",".join([literal(item, quote) for item in value]) + ")"
    if isinstance(value, dict):
        raise TypeError("dict cannot be used as a parameter")
    return quote(str.__str__(str(value)))


def bind(query: str, parameters: Parameters, quote: Quote) -> str:
    """Replaces the placeholders of a query."""
    literals: tuple[str, ...] | dict[str, str]
    if isinstance(parameters, (tuple, list)):
        literals = tuple([literal(value, quote) for value in parameters])
    elif isinstance(parameters, Mapping):
        literals = _Named({name: literal(value, quote) for name, value in parameters.items()})
    elif isinstance(parameters, Sequence) and not isinstance(parameters, str | bytes | bytearray | memoryview):
        return bind(query, tuple(parameters), quote)
    else:
        literals = (literal(parameters, quote),)
    try:
        return query % literals
    except KeyError as error:
        raise ProgrammingError(0, f"The parameter {error} is missing") from None
    except (TypeError, ValueError) as error:
        raise ProgrammingError(0, f"The parameters do not match the placeholders: {error}") from None


class _Named(dict[str, str]):
    def __str__(self) -> str:
        # A plain %s would be replaced by the text of the whole dictionary, in which values are quoted twice.
        raise TypeError("%s needs a sequence of parameters")

    __repr__ = __str__
