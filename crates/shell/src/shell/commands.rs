//! The commands that the shell runs itself.

use super::Shell;
use crate::editor::edit_externally;
use crate::output::{Layout, printable};
use crate::screen::{Pager, system};
use crate::splitter::Command;
use crate::{ShellError, help, status};

pub(super) fn run(shell: &mut Shell<'_>, command: Command, argument: &str) -> Result<(), ShellError> {
    let is_typed = shell.preferences.is_interactive && shell.source_depth == 0;
    // A dump is data from elsewhere, and must not get more than the account's privileges on the server.
    match command {
        _ if !is_typed && !shell.preferences.scripts_have_commands => {
            return usage("--binary-mode disables shell commands");
        }
        Command::System if shell.preferences.allows_system == Some(false) => {
            return usage("--skip-system-command disables SYSTEM");
        }
        Command::System | Command::Tee if !is_typed && shell.preferences.allows_system != Some(true) => {
            return usage("a script can use SYSTEM and TEE only with --system-command");
        }
        Command::Edit | Command::Pager if !is_typed => return usage("a script cannot use EDIT or PAGER"),
        _ => {}
    }
    let mut confirmation = None;
    match (command, argument) {
        (Command::Source | Command::Tee, "") => return usage("the command requires a file name"),
        (Command::System, "") => return usage("SYSTEM requires a command"),
        (Command::Source, path) => shell.source(path)?,
        (Command::Quit, "") => shell.has_quit = true,
        (Command::Help, topic) => {
            shell.screen.begin_result();
            shell.screen.line(&help::text(topic))?;
            shell.screen.end_result()?;
        }
        (Command::Status, "") => print_status(shell)?,
        (Command::System, line) => match system(line).status() {
            Ok(status) if status.success() => {}
            Ok(status) => return usage(&format!("the command ended with {status}")),
            Err(error) => return usage(&format!("cannot run sh: {error}")),
        },
        (Command::Edit, text) => {
            let last = String::from_utf8_lossy(&shell.last_statement);
            match edit_externally(if text.is_empty() { &last } else { text }) {
                Ok(text) => shell.draft = text,
                Err(error) => return usage(&format!("cannot edit the statement: {error}")),
            }
        }
        (Command::Format, name) => {
            let style = &mut shell.preferences.style;
            match Layout::named(if name.is_empty() { style.layout.name() } else { name }) {
                Some(layout) => style.layout = layout,
                None => {
                    return usage(&format!(
                        "the formats are {}",
                        Layout::NAMES.map(|(name, _)| name).join(", ")
                    ));
                }
            }
            confirmation = Some(format!("The format is {}.", style.layout.name()));
        }
        (Command::Pager, _) | (Command::NoPager, "") => {
            shell.screen.set_pager(match (command, argument) {
                (Command::NoPager, _) | (_, "stdout") => Pager::Off,
                (_, "") => Pager::Automatic,
                (_, line) => Pager::Always(line.to_owned()),
            });
            confirmation = Some(format!("Pager: {}.", pager_name(shell)));
        }
        (Command::Tee, path) => {
            shell.screen.set_log(Some(path))?;
            confirmation = Some(format!("Logging to {path}."));
        }
        (Command::NoTee, "") => {
            shell.screen.set_log(None)?;
            confirmation = Some("Logging is off.".to_owned());
        }
        (Command::Warnings | Command::NoWarnings, "") => {
            let is_on = command == Command::Warnings;
            (shell.preferences.style.has_warnings, shell.preferences.counts_warnings) = (is_on, false);
            confirmation = Some(format!("Warnings are {}.", if is_on { "shown" } else { "hidden" }));
        }
        (Command::Prompt, "") => shell.preferences.prompt = None,
        (Command::Prompt, text) => {
            shell.preferences.prompt = Some(format!("{} ", text.trim_end_matches(r"\_")))
        }
        (Command::Rehash, "") => (shell.names, shell.preferences.loads_names) = (None, true),
        (Command::Connect, "") => {
            if shell.client.is_in_transaction() {
                return usage("a transaction is open; end it with COMMIT or ROLLBACK first");
            }
            shell.runtime.block_on(shell.client.reconnect())?;
            confirmation = Some(format!("Connected, with connection id {}.", shell.client.id));
        }
        _ => return usage("the command takes no argument"),
    }
    if let Some(text) = confirmation.filter(|_| is_typed) {
        shell.screen.line(&printable(text.as_bytes()))?;
    }
    Ok(())
}

fn print_status(shell: &mut Shell<'_>) -> Result<(), ShellError> {
    let mut facts = shell.runtime.block_on(status::facts(&mut shell.client))?;
    let style = shell.preferences.style;
    facts.extend([("Format", style.layout.name().to_owned()), ("Pager", pager_name(shell))]);
    let lines = facts.into_iter().map(|(label, value)| format!("{:<18}{value}\n", format!("{label}:")));
    Ok(shell.screen.note(style, &String::from_iter(lines))?)
}

fn pager_name(shell: &Shell<'_>) -> String {
    match shell.screen.pager() {
        Pager::Off => "off".to_owned(),
        Pager::Automatic => "for results that do not fit".to_owned(),
        Pager::Always(command) => command,
    }
}

fn usage(message: &str) -> Result<(), ShellError> {
    Err(ShellError::Usage(message.to_owned()))
}
