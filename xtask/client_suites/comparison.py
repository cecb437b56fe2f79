"""Compares the results of two servers with each other and with the list of known differences."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"
# Some suites define a test only if the server has a feature, or omit it after a failed setup.
ABSENT = "not run"

DIFFERENCES = Path(__file__).with_name("differences.toml")
REASONS = Path(__file__).parents[2] / "docs/client-suites.md"

# The outcome of each test, by name.
Results = dict[str, str]


@dataclass(frozen=True)
class Selection:
    """The tests whose names match `pattern` and, unless it is None, are in `names`."""

    pattern: str = ""
    names: frozenset[str] | None = None

    def __contains__(self, test: str) -> bool:
        return re.search(self.pattern, test) is not None and (self.names is None or test in self.names)


def known_differences(listing: str, page: str) -> dict[str, set[str]]:
    """Returns the listed tests of each suite. Every table of the listing must be named after a heading of the page."""
    headings = re.findall(r"^#+ (.+)$", page, re.MULTILINE)
    anchors = {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}
    known: dict[str, set[str]] = {}
    for reason, suites in tomllib.loads(listing).items():
        if reason not in anchors:
            raise ValueError(f"{REASONS.name} has no section for the reason {reason}")
        for suite, tests in suites.items():
            known.setdefault(suite, set()).update(tests)
    return known


def differences(mysql: Results, tidewater: Results) -> set[str]:
    """Returns the tests that pass on MySQL but not on Tidewater."""
    return {test for test, outcome in mysql.items() if outcome == PASSED and tidewater.get(test) != PASSED}


def problems(mysql: Results, tidewater: Results, known: set[str]) -> list[str]:
    """Returns a message for each difference that is not listed, and for each listed test that does not differ."""
    found = differences(mysql, tidewater)
    messages = [f"{test}: passed on MySQL, {tidewater.get(test, ABSENT)} on Tidewater" for test in found - known]
    for test in known - found:
        outcomes = f"{mysql.get(test, ABSENT)} on MySQL, {tidewater.get(test, ABSENT)} on Tidewater"
        messages.append(f"{test}: listed in {DIFFERENCES.name}, but {outcomes}")
    if PASSED not in mysql.values():
        messages.append("no test passed on MySQL, so nothing was compared")
    return sorted(messages)
