"""Unit tests of the comparison. `cargo test -p xtask` runs them."""

import unittest

from .comparison import DIFFERENCES, FAILED, PASSED, REASONS, SKIPPED, Selection, known_differences, problems


class ComparisonTest(unittest.TestCase):
    def test_a_test_that_passes_only_on_mysql_must_be_listed(self) -> None:
        mysql = dict.fromkeys("abcd", PASSED)
        tidewater = {"a": PASSED, "b": FAILED, "c": SKIPPED}
        expected = [
            "b: passed on MySQL, failed on Tidewater",
            "c: passed on MySQL, skipped on Tidewater",
            "d: passed on MySQL, not run on Tidewater",
        ]
        self.assertEqual(problems(mysql, tidewater, set()), expected)
        self.assertEqual(problems(mysql, tidewater, {"b", "c", "d"}), [])

    def test_a_test_that_does_not_pass_on_mysql_is_not_a_difference(self) -> None:
        mysql = {"a": PASSED, "b": FAILED, "c": SKIPPED}
        self.assertEqual(problems(mysql, {"a": PASSED, "b": PASSED, "c": FAILED, "d": FAILED}, set()), [])

    def test_a_listed_test_must_differ(self) -> None:
        results = {"a": PASSED, "b": FAILED}
        expected = [
            "a: listed in differences.toml, but passed on MySQL, passed on Tidewater",
            "b: listed in differences.toml, but failed on MySQL, failed on Tidewater",
            "c: listed in differences.toml, but not run on MySQL, not run on Tidewater",
        ]
        self.assertEqual(problems(results, results, {"a", "b", "c"}), expected)

    def test_an_empty_comparison_fails(self) -> None:
        for results in ({}, {"a": SKIPPED}):
            self.assertEqual(problems(results, results, set()), ["no test passed on MySQL, so nothing was compared"])

    def test_a_selection_combines_its_pattern_and_names(self) -> None:
        tests = ["ab", "bc", "cd"]
        for selection, expected in [
            (Selection(), tests),
            (Selection("b"), ["ab", "bc"]),
            (Selection("b", frozenset({"bc", "cd"})), ["bc"]),
            (Selection(names=frozenset()), []),
        ]:
            self.assertEqual([test for test in tests if test in selection], expected)

    def test_a_reason_needs_a_section(self) -> None:
        listing = '[gap-locks]\npdo = ["a"]\n[no_index]\npdo = ["b"]\nsequel = ["c"]'
        page = "## Gap locks\n\n### `NO_INDEX`\n"
        self.assertEqual(known_differences(listing, page), {"pdo": {"a", "b"}, "sequel": {"c"}})
        with self.assertRaisesRegex(ValueError, "no section for the reason no_index"):
            known_differences(listing, "## Gap locks\nno_index\n")

    def test_every_listed_reason_is_documented(self) -> None:
        known = known_differences(DIFFERENCES.read_text(), REASONS.read_text())
        self.assertLessEqual(set(known), {"mysqli", "pdo", "sequel", "alembic", "activerecord"})
