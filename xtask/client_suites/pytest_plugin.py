"""Runs the selected pytest tests, and writes their outcomes. See runner.py for the two files."""

import json
import os
import re
from pathlib import Path

import pytest

from .comparison import FAILED, Results, Selection

results: Results = {}


def name_of(node: str) -> str:
    """Removes the driver and the version of the server, which SQLAlchemy appends to the names of classes."""
    return re.sub(r"_mysql\+\w+[^:]*", "", node.removeprefix("tests/"))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    stored = json.loads(Path(os.environ["SUITE_SELECTION"]).read_text())
    selection = Selection(stored["pattern"], None if stored["names"] is None else frozenset(stored["names"]))
    items[:] = [item for item in items if name_of(item.nodeid) in selection]


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    name = name_of(report.nodeid)
    # Setup, call and teardown are reported separately.
    if results.get(name) != FAILED and (report.when == "call" or not report.passed):
        results[name] = report.outcome


def pytest_sessionfinish(session: pytest.Session) -> None:
    Path(os.environ["SUITE_RESULTS"]).write_text(json.dumps(results))
    if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK
