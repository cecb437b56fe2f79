//! Running tests and counting them.

use std::fmt;
use std::io::{BufRead, BufReader};
use std::ops::AddAssign;
use std::process::{Command, ExitStatus, Output, Stdio};

use anyhow::{Context, bail};

use crate::command;

/// The sums of the `test result:` lines that cargo's test runners print.
#[derive(Default, Debug, PartialEq, Eq)]
pub struct Totals {
    /// Tests that succeeded.
    pub passed: u64,
    /// Tests that did not.
    pub failed: u64,
    /// Tests that were left out.
    pub ignored: u64,
    /// The names and panic messages of the failed tests.
    pub failures: Failures,
}

/// Extracts the panic messages from the reports of failed tests, so that the end of a long log can repeat them.
#[derive(Default, Debug, PartialEq, Eq)]
pub struct Failures {
    lines: Vec<String>,
    /// How many more lines of the current message are kept.
    room: usize,
    is_in_report: bool,
}

impl Failures {
    const MESSAGE_LINES_MAX: usize = 12;
    const LINES_MAX: usize = 100;

    fn add(&mut self, line: &str) {
        if line.starts_with("---- ") && line.ends_with(" ----") {
            (self.is_in_report, self.room) = (true, 1);
        } else if line == "failures:" {
            (self.is_in_report, self.room) = (false, 0);
        } else if line == "stack backtrace:" {
            self.room = 0;
        } else if self.is_in_report && line.contains(" panicked at ") {
            self.room = Self::MESSAGE_LINES_MAX;
        }
        if self.room > 0 && self.lines.len() < Self::LINES_MAX {
            self.room -= 1;
            self.lines.push(line.to_owned());
        }
    }
}

impl Totals {
    /// Runs tests to their end, showing the output as it comes. That some fail is not an error; that they cannot be run
    /// is one.
    pub fn of(tests: &mut Command) -> anyhow::Result<Self> {
        eprintln!("$ {}", command::display(tests));
        let mut child = tests.stdout(Stdio::piped()).spawn().context("cannot start the tests")?;
        let stdout = child.stdout.take().context("the tests have no output")?;
        let mut totals = Self::default();
        for line in BufReader::new(stdout).lines() {
            let line = line.context("cannot read the output of the tests")?;
            println!("{line}");
            totals.add(&line);
        }
        totals.explaining(tests, child.wait()?)
    }

    /// Like [`Self::of`], for tests that have run with their output captured.
    pub fn of_output(tests: &Command, output: &Output) -> anyhow::Result<Self> {
        eprintln!("$ {}\n{}", command::display(tests), String::from_utf8_lossy(&output.stderr));
        let mut totals = Self::default();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            println!("{line}");
            totals.add(line);
        }
        totals.explaining(tests, output.status)
    }

    /// Fails if the command failed although no test did.
    fn explaining(self, tests: &Command, status: ExitStatus) -> anyhow::Result<Self> {
        if !status.success() && self.failed == 0 {
            bail!("{} failed: {status}", command::display(tests));
        }
        Ok(self)
    }

    /// An error unless there were tests and all passed.
    pub fn must_be_green(&self) -> anyhow::Result<()> {
        if self.failed > 0 || self.passed == 0 {
            bail!("the tests are not green\n{}", self.failures.lines.join("\n"));
        }
        Ok(())
    }

    /// Counts a line such as `test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; ...`; others are no results.
    fn add(&mut self, line: &str) {
        self.failures.add(line);
        let Some(result) = line.trim_start().strip_prefix("test result:") else { return };
        for part in result.split([';', '.']) {
            let mut words = part.split_whitespace();
            let (Some(count), Some(what)) =
                (words.next().and_then(|word| word.parse::<u64>().ok()), words.next())
            else {
                continue;
            };
            match what {
                "passed" => self.passed += count,
                "failed" => self.failed += count,
                "ignored" => self.ignored += count,
                _ => {}
            }
        }
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.ignored += other.ignored;
        self.failures.lines.extend(other.failures.lines);
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.ignored)
    }
}

#[cfg(test)]
mod tests {
    use super::Totals;

    #[test]
    fn result_lines_are_summed_and_others_are_not() {
        let mut totals = Totals::default();
        totals.add("running 3 tests");
        totals.add(
            "test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 3 filtered out; finished in 0.01s",
        );
        totals.add("test result: FAILED. 2 passed; 3 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.01s");
        assert_eq!(totals, Totals { passed: 14, failed: 3, ignored: 1, ..Totals::default() });
    }

    #[test]
    fn the_final_error_repeats_the_panics_of_failed_tests() {
        let log = "thread 'expected' panicked at a.rs:1:1:\nfailures:\n---- joins stdout ----\nnode: ready\n\
                   thread 'joins' panicked at b.rs:4:5:\nthe store is missing\nstack backtrace:\n   0: main\n\
                   failures:\n    joins\ntest result: FAILED. 2 passed; 1 failed; 0 ignored\n\
                   thread 'expected' panicked at a.rs:1:1:";
        let (mut part, mut totals) = (Totals::default(), Totals::default());
        log.lines().for_each(|line| part.add(line));
        totals += part;
        assert_eq!(
            totals.must_be_green().unwrap_err().to_string(),
            "the tests are not green\n---- joins stdout ----\n\
             thread 'joins' panicked at b.rs:4:5:\nthe store is missing"
        );
    }
}
