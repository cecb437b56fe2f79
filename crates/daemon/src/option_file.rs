//! Command-line options in a TOML file.
//!
//! Each key is the long name of an option and is turned into an argument. The file therefore supports every option,
//! with the same validation.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};
use clap::error::ContextKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, Parser};
use toml::{Table, Value};

pub(crate) const FILE_OPTION: &str = "config";

/// Parses a command line. If it selects `subcommand` with `--config FILE`, the file supplies the options that neither
/// the command line nor the environment sets. Like [`Parser::parse`], this exits for `--help` and usage errors.
pub fn parse_with_option_file<P: Parser>(
    mut arguments: Vec<OsString>,
    subcommand: &str,
) -> anyhow::Result<P> {
    let program = P::command();
    // An option on the command line may require one from the file.
    let lenient = program.clone().ignore_errors(true).try_get_matches_from(&arguments).unwrap_or_default();
    let given = lenient.subcommand().filter(|(name, _)| *name == subcommand).map(|(_, given)| given);
    let path = given.and_then(|given| given.get_one::<PathBuf>(FILE_OPTION));
    let (Some(command), Some(given), Some(path)) = (program.find_subcommand(subcommand), given, path) else {
        return Ok(P::parse_from(arguments));
    };
    let from_file = file_arguments(command, given, crate::load_settings(Some(path))?);
    arguments.extend(from_file.with_context(|| format!("invalid option in {}", path.display()))?);
    P::try_parse_from(arguments).map_err(|error| usage_error(&error, path))
}

pub(crate) fn usage_error(error: &clap::Error, file: &Path) -> anyhow::Error {
    let text = error.to_string();
    let reason = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
    anyhow!("invalid option in {} or on the command line: {reason}", file.display())
}

pub(crate) fn file_arguments(
    command: &Command,
    given: &ArgMatches,
    file: Table,
) -> anyhow::Result<Vec<OsString>> {
    let (mut arguments, mut seen) = (Vec::new(), BTreeSet::new());
    for (key, value) in file {
        let name = key.replace('_', "-");
        let option =
            command.get_arguments().find(|option| option.get_long() == Some(&name) && name != FILE_OPTION);
        let Some(option) = option else {
            ensure!(!value.is_table(), "unknown section [{key}]; options belong at the top level");
            bail!("unknown key {key:?}; {}", suggestion(command, &name));
        };
        ensure!(seen.insert(name.clone()), "{name} is set twice");
        let words = arguments_for(option, &name, value)?;
        if matches!(given.value_source(option.get_id().as_str()), None | Some(ValueSource::DefaultValue)) {
            arguments.extend(words.into_iter().map(OsString::from));
        }
    }
    Ok(arguments)
}

fn arguments_for(option: &Arg, name: &str, value: Value) -> anyhow::Result<Vec<String>> {
    let argument = |prefix: &str, value: &Value| match value {
        Value::String(text) => Ok(format!("--{name}={prefix}{text}")),
        Value::Integer(_) | Value::Float(_) => Ok(format!("--{name}={prefix}{value}")),
        _ => Err(anyhow!("{name} must be a string or a number, but is of type {}", value.type_str())),
    };
    match (option.get_action(), value) {
        (ArgAction::SetTrue, Value::Boolean(is_set)) => {
            Ok(Vec::from_iter(is_set.then(|| format!("--{name}"))))
        }
        (ArgAction::SetTrue, _) => bail!("{name} must be true or false, without quotes"),
        (ArgAction::Append, Value::Array(values)) => values.iter().map(|value| argument("", value)).collect(),
        (ArgAction::Append, Value::Table(pairs)) => {
            pairs.iter().map(|(key, value)| argument(&format!("{key}="), value)).collect()
        }
        (_, value) => Ok(vec![argument("", &value)?]),
    }
}

fn suggestion(command: &Command, name: &str) -> String {
    let error = command.clone().try_get_matches_from(["", &format!("--{name}")]).err();
    match error.as_ref().and_then(|error| error.get(ContextKind::SuggestedArg)) {
        Some(similar) => format!("did you mean {:?}?", similar.to_string().trim_start_matches('-')),
        None => "keys are the names of command-line options".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Parser)]
    enum Program {
        Serve {
            #[arg(long)]
            config: Option<PathBuf>,
            #[arg(long)]
            cluster: bool,
            #[arg(long, default_value_t = 1, requires = "cluster")]
            pd_port: u16,
            #[arg(long)]
            labels: Vec<String>,
        },
    }

    fn parse(file: &str, flags: &str) -> String {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        std::fs::write(&path, file).unwrap();
        let arguments = ["program", "serve", "--config", path.to_str().unwrap()]
            .into_iter()
            .chain(flags.split_whitespace());
        match parse_with_option_file(arguments.map(OsString::from).collect(), "serve") {
            Ok(Program::Serve { cluster, pd_port, labels, .. }) => {
                format!("{cluster} {pd_port} {}", labels.join(","))
            }
            Err(error) => format!("{error:#}"),
        }
    }

    #[test]
    fn flags_override_the_file_and_mistakes_are_named() {
        for (file, flags, expected) in [
            ("\u{feff}cluster = true\r\npd_port = 2\r\nlabels = { a = 'b' }", "", "true 2 a=b"),
            ("cluster = true\npd-port = 2\nlabels = ['a', 'b']", "--pd-port 3 --labels c", "true 3 c"),
            ("cluster = false", "", "false 1"),
            ("pd-prot = 2", "", "did you mean \"pd-port\"?"),
            ("config = 'other'", "", "unknown key"),
            ("[server]", "", "unknown section"),
            ("cluster = 'no'", "", "true or false"),
            ("pd-port = 2\npd_port = 3", "", "set twice"),
            ("pd-port = 70000", "--cluster", "invalid value '70000'"),
            ("pd-port = 2", "", "--cluster"),
            ("\npd-port", "", "line 2"),
        ] {
            let outcome = parse(file, flags);
            assert!(outcome.contains(expected), "{file}: {outcome}");
        }
    }
}
