"""The documented reasons for which a channel may stop, or `tidewater migrate` may refuse a source."""

import re
from dataclasses import dataclass

from .script import Script, Step


@dataclass(frozen=True)
class Limit:
    reason: str
    # Patterns that the step and the error must both contain.
    step: str
    error: str


# Each is listed under "Limits" in docs/operations/replication.md.
CHANNEL = [
    Limit("statement-based changes", r"STATEMENT\nUPDATE (shop|crm)\.", r"binlog_format"),
    Limit("a table is renamed into the filter", r"RENAME TABLE other\.\S+ TO shop\.", r"(?i)filter|not replicated"),
]
# Each is listed in docs/migrating.md.
MIGRATE: list[Limit] = []


def may_stop(step: Step) -> bool:
    return any(re.search(limit.step, "\n".join(step)) for limit in CHANNEL)


def reason(limits: list[Limit], steps: Script, error: str) -> str | None:
    text = "\n".join(statement for step in steps for statement in step)
    matches = (limit for limit in limits if re.search(limit.step, text) and re.search(limit.error, error))
    return next((limit.reason for limit in matches), None)
