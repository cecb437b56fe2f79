//! Command-line options that a process keeps in a TOML file, so that later starts need not repeat them.
//!
//! The file has the syntax of `--config`, and the lowest precedence. Values from the environment or from `--config` are
//! not copied into it, so removing them there takes effect.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use toml::{Table, Value};

use crate::option_file::{FILE_OPTION, file_arguments, usage_error};

const HEADER: &str =
    "# Options of earlier starts. The command line overrides and updates them; delete a line to reset one.\n";

/// The options to keep for the next start.
#[derive(Debug)]
pub struct RememberedOptions {
    path: PathBuf,
    stored: Table,
    current: Table,
}

impl RememberedOptions {
    /// Parses `arguments`, completed from `--config` and, if `recalls` is set, from the file at `path`. Options for
    /// which `is_transient` holds apply to this start only.
    pub fn parse(
        command: Command,
        mut arguments: Vec<OsString>,
        path: PathBuf,
        recalls: bool,
        is_transient: fn(&str) -> bool,
    ) -> anyhow::Result<(ArgMatches, Self)> {
        let lenient = |arguments: &[OsString]| {
            command.clone().ignore_errors(true).try_get_matches_from(arguments).unwrap_or_default()
        };
        let stored: Table = crate::load_settings((recalls && path.exists()).then_some(path.as_path()))?;
        let mut current: Table =
            stored.iter().map(|(key, value)| (key.replace('_', "-"), value.clone())).collect();
        let given = lenient(&arguments);
        for option in command.get_arguments() {
            let is_given = given.value_source(option.get_id().as_str()) == Some(ValueSource::CommandLine);
            let name = option.get_long().filter(|name| *name != FILE_OPTION && !is_transient(name));
            if let Some(name) = name.filter(|_| is_given) {
                let value = value_of(option, &given).with_context(|| format!("cannot remember --{name}"))?;
                current.insert(name.to_owned(), value);
            }
        }
        if let Ok(Some(config)) = given.try_get_one::<PathBuf>(FILE_OPTION) {
            arguments.extend(file_arguments(&command, &given, crate::load_settings(Some(config))?)?);
        }
        let recalled = file_arguments(&command, &lenient(&arguments), stored.clone());
        arguments.extend(recalled.with_context(|| format!("invalid option in {}", path.display()))?);
        let matches = command.try_get_matches_from(arguments).map_err(|error| usage_error(&error, &path))?;
        Ok((matches, Self { path, stored, current }))
    }

    /// Remembers a value that did not come from the command line.
    pub fn set(&mut self, name: &str, value: &str) {
        self.current.insert(name.to_owned(), scalar(value));
    }

    /// Replaces the file atomically, unless nothing has changed.
    pub fn save(&self) -> anyhow::Result<()> {
        if self.current == self.stored {
            return Ok(());
        }
        let text = format!("{HEADER}{}", toml::to_string(&self.current)?);
        replace(&self.path, &text).with_context(|| format!("cannot write {}", self.path.display()))
    }
}

fn value_of(option: &Arg, given: &ArgMatches) -> anyhow::Result<Value> {
    let is_path = option
        .get_value_names()
        .is_some_and(|names| names.iter().any(|name| matches!(name.as_str(), "FILE" | "DIR" | "FOLDER")));
    let convert = |raw: &OsStr| {
        // The next start may have another working directory. NULL is a keyword of --secure-file-priv.
        let text = match is_path && !raw.is_empty() && raw != "NULL" {
            true => std::path::absolute(raw)?.into_os_string(),
            false => raw.to_owned(),
        };
        anyhow::Ok(scalar(text.to_str().context("the value is not valid UTF-8")?))
    };
    let mut values = given.get_raw(option.get_id().as_str()).into_iter().flatten().map(convert);
    match option.get_action() {
        ArgAction::SetTrue => Ok(Value::Boolean(true)),
        ArgAction::Append => Ok(Value::Array(values.collect::<anyhow::Result<_>>()?)),
        _ => values.next().context("it has no value")?,
    }
}

fn scalar(text: &str) -> Value {
    let number = text.parse::<i64>().ok().filter(|number| number.to_string() == text);
    number.map_or_else(|| Value::String(text.to_owned()), Value::Integer)
}

fn replace(path: &Path, text: &str) -> std::io::Result<()> {
    let path = std::path::absolute(path)?;
    let temporary = path.with_extension("tmp");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, &path)?;
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches, Parser};

    use super::*;

    #[derive(Parser)]
    struct Options {
        #[arg(long)]
        config: Option<PathBuf>,
        #[arg(long, default_value_t = 1)]
        port: u16,
        #[arg(long, value_delimiter = ',')]
        labels: Vec<String>,
        #[arg(long)]
        strict: bool,
        #[arg(long, value_name = "FILE")]
        socket: Option<PathBuf>,
        #[arg(long)]
        token: Option<String>,
    }

    fn start(directory: &Path, flags: &str) -> anyhow::Result<Options> {
        let arguments = ["serve"].into_iter().chain(flags.split_whitespace()).map(OsString::from).collect();
        let path = directory.join("options.toml");
        let (matches, remembered) =
            RememberedOptions::parse(Options::command(), arguments, path, true, |name| name == "token")?;
        remembered.save()?;
        Ok(Options::from_arg_matches(&matches)?)
    }

    #[test]
    fn later_starts_recall_the_command_line_but_not_the_configuration_file() {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("config.toml");
        std::fs::write(&config, "port = 9").unwrap();
        let with_config = format!("--config {}", config.display());
        for (flags, expected) in [
            ("--port 2 --labels a,007 --strict --token secret --socket s", "2 a,007 true secret"),
            ("", "2 a,007 true "),
            ("--labels c", "2 c true "),
            (with_config.as_str(), "9 c true "),
            ("", "2 c true "),
        ] {
            let Options { port, labels, strict, token, .. } = start(directory.path(), flags).unwrap();
            assert_eq!(
                format!("{port} {} {strict} {}", labels.join(","), token.unwrap_or_default()),
                expected
            );
        }
        let socket = start(directory.path(), "").unwrap().socket;
        assert_eq!(socket, Some(std::env::current_dir().unwrap().join("s")));
        std::fs::write(directory.path().join("options.toml"), "port = 70000").unwrap();
        let error = start(directory.path(), "").err().unwrap().to_string();
        assert!(error.contains("options.toml") && error.contains("70000"), "{error}");
    }
}
