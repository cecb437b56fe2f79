"""Scripts of statements: running, printing, reading and shrinking them."""

import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field

import pymysql

from ..servers import Server

# The statements of one connection. Steps share no session state, so any of them can be left out.
Step = tuple[str, ...]
Script = list[Step]

# Ends the steps that run before the replica is set up.
START: Step = ("-- start the replica",)
# A fixed clock makes runs repeatable, and exposes a replica that uses its own.
CLOCK = "SET timestamp = 1700000000.654321"
OBJECT_NAME = r"(?i)\b(?:t|[a-z]x)\d+\b"
FIRST_CLIENT_ERROR, LAST_CLIENT_ERROR = 2000, 2999


@dataclass
class Result:
    has_succeeded: bool = True
    warnings: set[int] = field(default_factory=set)


def execute(server: Server, step: Step) -> Result:
    """The statements after a failed one still run."""
    result = Result()
    with server.connect(use_unicode=False) as connection, connection.cursor() as cursor:
        for statement in (CLOCK, *step):
            try:
                cursor.execute(statement)
                if cursor.warning_count:
                    result.warnings.update(code for _, code, _ in connection.show_warnings())
            except pymysql.Error as error:
                if FIRST_CLIENT_ERROR <= error.args[0] <= LAST_CLIENT_ERROR:
                    raise
                result.has_succeeded = False
    return result


def to_text(script: Script) -> str:
    """One statement on each line, and an empty line between steps."""
    return "\n\n".join("\n".join(step) if step == START else ";\n".join(step) + ";" for step in script)


def from_text(text: str) -> Script:
    paragraphs = filter(None, map(str.strip, text.split("\n\n")))
    script = [tuple(line.strip().removesuffix(";") for line in paragraph.splitlines()) for paragraph in paragraphs]
    return script if START in script else [START, *script]


def shrink(script: Script, hint: str, still_fails: Callable[[Script], bool], seconds: float) -> Script:
    """Removes steps, and then statements, until time runs out. `hint` is a name that the failure mentions."""
    deadline = time.monotonic() + seconds

    def attempt(candidate: Script) -> bool:
        nonlocal script
        if candidate == script or time.monotonic() > deadline or not still_fails(candidate):
            return False
        script = candidate
        return True

    # Each attempt takes about a second, so guess first: the steps on that object, and those that change no rows.
    texts = [" ".join(step) for step in script if not _changes_rows(step)]
    related = {hint} | {name for text in texts if _names(text, {hint}) for name in re.findall(OBJECT_NAME, text)}
    for names in ({hint}, related):
        if attempt([step for step in script if step in (START, script[-1]) or _names(" ".join(step), names)]):
            break
    attempt([step for step in script if not _changes_rows(step)])
    size = len(script)
    while size > 1:
        size = (size + 1) // 2
        for at in reversed(range(0, len(script), size)):
            attempt([step for number, step in enumerate(script) if step == START or not at <= number < at + size])
    for at in range(len(script)):
        for number in reversed(range(len(script[at]))):
            if rest := script[at][:number] + script[at][number + 1 :]:
                attempt([*script[:at], rest, *script[at + 1 :]])
    return script


def _names(text: str, names: set[str]) -> bool:
    return any(re.search(rf"(?i)\b{re.escape(name)}\b", text) for name in names)


def _changes_rows(step: Step) -> bool:
    return any(statement.startswith(("INSERT", "REPLACE", "UPDATE", "DELETE")) for statement in step)
