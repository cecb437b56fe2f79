//! Counts the warnings of a build. Denying them instead would stop the build, and with it the tests.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::command;

/// Runs a Cargo command that compiles, prints its diagnostics, and returns the number of warnings. Cargo repeats the
/// warnings of targets that are up to date.
pub fn count(build: &mut Command) -> anyhow::Result<usize> {
    build.arg("--message-format=json");
    eprintln!("$ {}", command::display(build));
    let mut child = build.stdout(Stdio::piped()).spawn().context("cannot start the build")?;
    let mut warnings = 0;
    for line in BufReader::new(child.stdout.take().context("the build has no output")?).lines() {
        if let Some(diagnostic) = Diagnostic::parse(&line.context("cannot read the output of the build")?) {
            eprint!("{}", diagnostic.text);
            warnings += usize::from(diagnostic.is_warning);
        }
    }
    let status = child.wait()?;
    ensure!(status.success(), "{} failed: {status}", command::display(build));
    Ok(warnings)
}

struct Diagnostic {
    is_warning: bool,
    text: String,
}

impl Diagnostic {
    fn parse(line: &str) -> Option<Self> {
        let record: Value = serde_json::from_str(line).ok()?;
        let message = record.get("message").filter(|_| record["reason"] == "compiler-message")?;
        let text = message["rendered"].as_str().unwrap_or(line).to_owned();
        Some(Self { is_warning: message["level"] == "warning", text })
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::count;

    fn cargo_that_prints(lines: &[&str], status: u8) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("echo \"$0\"; exit {status}"), &lines.join("\n")]);
        shell
    }

    #[test]
    fn only_warnings_are_counted_and_a_failed_build_is_an_error() {
        let lines = [
            r#"{"reason":"compiler-artifact","fresh":true}"#,
            r#"{"reason":"compiler-message","message":{"level":"warning","rendered":""}}"#,
            r#"{"reason":"compiler-message","message":{"level":"note","rendered":""}}"#,
            "the output of a procedural macro",
        ];
        assert_eq!(count(&mut cargo_that_prints(&lines, 0)).unwrap(), 1);
        assert!(count(&mut cargo_that_prints(&lines, 101)).is_err());
    }
}
