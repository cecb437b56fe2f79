//! The command line. Names and syntax follow the `mysql` client.
//!
//! Every option is one row of `table`. The command line, option files, URLs and the environment all produce
//! [`Setting`]s of those rows, and [`Settings`] orders them by priority.

pub(crate) mod arguments;
mod file;
mod settings;
mod table;
mod url;

use std::ffi::OsString;
use std::marker::PhantomData;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, CommandFactory, FromArgMatches, Parser};

pub(crate) use self::settings::{Setting, Settings, Source};
use self::table::{Definition, Kind};
use crate::{ExportOptions, ImportOptions};

/// Run SQL interactively or from a script.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub struct Options {
    /// Database to use, or a URL such as mysql://user@host:4000/database.
    #[arg(id = "target", value_name = "DATABASE", conflicts_with = "database")]
    pub(crate) target: Option<String>,
    #[command(flatten)]
    pub(crate) given: Given<Shell>,
}

/// Derived parsers cannot accept `-pPASSWORD`, so these rewrite their arguments first.
macro_rules! mysql_style_parsers {
    ($($options:ty),*) => {$(
        impl CommandFactory for $options {
            fn command() -> Command {
                Self::augment_args(Command::new(env!("CARGO_PKG_NAME")))
            }

            fn command_for_update() -> Command {
                Self::augment_args_for_update(Command::new(env!("CARGO_PKG_NAME")))
            }
        }

        impl Parser for $options {
            fn parse() -> Self {
                Self::parse_from(std::env::args_os())
            }

            fn try_parse() -> Result<Self, clap::Error> {
                Self::try_parse_from(std::env::args_os())
            }

            fn parse_from<I: IntoIterator<Item = T>, T: Into<OsString> + Clone>(words: I) -> Self {
                Self::try_parse_from(words).unwrap_or_else(|error| error.exit())
            }

            fn try_parse_from<I, T>(words: I) -> Result<Self, clap::Error>
            where
                I: IntoIterator<Item = T>,
                T: Into<OsString> + Clone,
            {
                let words = arguments::rewrite(words.into_iter().map(Into::into).collect(), 1);
                Self::from_arg_matches(&Self::command().try_get_matches_from(words)?)
            }
        }
    )*};
}

mysql_style_parsers!(Options, ImportOptions, ExportOptions);

/// The options that a command accepts.
pub(crate) trait Scope {
    const TABLES: &'static [&'static [Definition]];

    fn definitions() -> impl Iterator<Item = &'static Definition> {
        Self::TABLES.iter().copied().flatten()
    }
}

pub(crate) struct Shell;
pub(crate) struct Transfer;

impl Scope for Shell {
    const TABLES: &'static [&'static [Definition]] = &[table::CONNECTION, table::SHELL];
}

impl Scope for Transfer {
    const TABLES: &'static [&'static [Definition]] = &[table::CONNECTION];
}

/// The options on the command line, in their order.
pub(crate) struct Given<S>(Vec<Setting>, PhantomData<S>);

impl<S: Scope> Args for Given<S> {
    fn augment_args(mut command: Command) -> Command {
        for definition in S::definitions() {
            let name = definition.name;
            let arg = Arg::new(name).long(name).short(definition.short);
            let accumulates = matches!(definition.kind, Kind::Count | Kind::Statements);
            let arg = if accumulates { arg } else { arg.overrides_with(name) };
            let arg = arg.help(definition.help).hide(definition.help.is_empty());
            let value = |arg: Arg, placeholder: &'static str| {
                arg.value_name(placeholder).value_parser(move |text: &str| definition.check(text))
            };
            command = command.arg(match definition.kind {
                Kind::Flag => arg.action(ArgAction::SetTrue),
                Kind::Count => arg.action(ArgAction::Count),
                Kind::Optional(placeholder) => value(arg, placeholder).num_args(0..=1).require_equals(true),
                Kind::Statements => value(arg, "SQL").action(ArgAction::Append).allow_hyphen_values(true),
                Kind::Text(placeholder) | Kind::Number(placeholder, _) | Kind::Choice(placeholder, _) => {
                    value(arg, placeholder)
                }
            });
        }
        // `arguments::rewrite` turns every spelling of a negation into this option.
        let negation = Arg::new(arguments::NEGATION).long(arguments::NEGATION).action(ArgAction::Append);
        let negatable = S::definitions().filter(|found| found.is_negatable()).map(|found| found.name);
        let negation = negation.hide(true).value_parser(Vec::from_iter(negatable));
        let help = Arg::new("help").long("help").short('?').action(ArgAction::HelpShort).help("Print help");
        command.arg(negation).arg(help)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<S: Scope> FromArgMatches for Given<S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let values = |name: &str| {
            let indices = matches.indices_of(name).into_iter().flatten();
            Vec::from_iter(indices.zip(matches.get_many::<String>(name).into_iter().flatten()))
        };
        let (mut found, negations) = (Vec::new(), values(arguments::NEGATION));
        for definition in S::definitions() {
            let name = definition.name;
            let mut add = |index: usize, is_on: bool, value: Option<&String>| {
                found.push((
                    index,
                    Setting { name, is_on, value: value.cloned(), source: Source::CommandLine },
                ));
            };
            for (index, _) in negations.iter().filter(|(_, negated)| *negated == name) {
                add(*index, false, None);
            }
            if matches.value_source(name) != Some(ValueSource::CommandLine) {
                continue;
            }
            let index = matches.index_of(name).unwrap_or(usize::MAX);
            match definition.kind {
                Kind::Flag => add(index, true, None),
                Kind::Count => (0..matches.get_count(name)).for_each(|_| add(index, true, None)),
                _ if values(name).is_empty() => add(index, true, None),
                _ => values(name).into_iter().for_each(|(index, value)| add(index, true, Some(value))),
            }
        }
        found.sort_by_key(|(index, _)| *index);
        Ok(Self(found.into_iter().map(|(_, setting)| setting).collect(), PhantomData))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
