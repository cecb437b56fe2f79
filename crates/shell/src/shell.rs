//! The loops that read a terminal or a script and run what they read.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, IsTerminal, Write};
use std::time::Duration;

use tidewater_types::ErrorCode;
use tokio::runtime::{Builder, Runtime};

use crate::client::Client;
use crate::completion::{self, Name};
use crate::editor::{Editor, read_password};
use crate::options::Connection;
use crate::output::{Layout, Style, printable};
use crate::splitter::{Item, Splitter};
use crate::{Options, ShellError};

const SOURCE_DEPTH_MAX: usize = 16;
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(5);
const HELP: &str = r"End a statement with ; to run it, with \G to print it vertically, or with \c to discard it.
  USE name        Change the database
  SOURCE file     Run a script
  DELIMITER //    Change the terminator, to define stored programs
  Tab             Complete a keyword or name
  Up, Ctrl-R      Recall or search earlier statements
  Ctrl-C          Cancel the running statement, or discard the input
  exit, Ctrl-D    Quit
";

/// Connects, and runs the statements of `--execute`, of standard input, or that the user types.
pub fn run(options: &Options) -> Result<(), ShellError> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let client = connect(&runtime, &options.connection, options.database.as_ref())?;
    let is_terminal = io::stdout().is_terminal();
    let is_interactive = options.execute.is_none() && is_terminal && io::stdin().is_terminal();
    let layout = if options.table || (is_terminal && !options.batch) { Layout::Table } else { Layout::Tabs };
    let mut shell = Shell {
        client,
        runtime: &runtime,
        style: Style {
            layout,
            has_header: !options.skip_column_names,
            has_summary: is_interactive,
            is_terminal,
        },
        is_interactive,
        ignored_failures: options.force.then_some(0),
        names: None,
        source_depth: 0,
        has_quit: false,
    };
    let outcome = match &options.execute {
        Some(sql) => shell.run_script("", &mut sql.as_bytes()),
        None if is_interactive => shell.interact(&options.connection.address()),
        None => shell.run_script("", &mut io::stdin().lock()),
    };
    runtime.block_on(shell.client.close());
    match (outcome, shell.ignored_failures) {
        (Ok(()), Some(count @ 1..)) => Err(ShellError::Failures(count)),
        (outcome, _) => outcome,
    }
}

pub(crate) fn connect(
    runtime: &Runtime,
    options: &Connection,
    database: Option<&String>,
) -> Result<Client, ShellError> {
    let password = match &options.password {
        Some(None) => Some(read_password()?),
        Some(given) => given.clone(),
        None => std::env::var("TIDEWATER_PASSWORD").ok(),
    };
    let may_ask = password.is_none() && io::stdin().is_terminal();
    match runtime.block_on(Client::connect(options, database, password)) {
        Err(ShellError::Server { code, .. }) if may_ask && code == ErrorCode::AccessDeniedError.number() => {
            runtime.block_on(Client::connect(options, database, Some(read_password()?)))
        }
        outcome => outcome,
    }
    .map_err(|reason| ShellError::Connect { address: options.address(), reason: reason.into() })
}

struct Shell<'r> {
    client: Client,
    runtime: &'r Runtime,
    style: Style,
    is_interactive: bool,
    /// `None` unless scripts continue after errors.
    ignored_failures: Option<usize>,
    /// Loaded by the first completion after a schema change.
    names: Option<Vec<Name>>,
    source_depth: usize,
    has_quit: bool,
}

impl Shell<'_> {
    fn interact(&mut self, address: &str) -> Result<(), ShellError> {
        writeln!(io::stdout(), "Connected to {address}. End statements with ; and type help for more.\n")?;
        let (mut editor, mut splitter, mut entry) = (Editor::new(), Splitter::new(), String::new());
        while !self.has_quit {
            let name = printable(self.client.database.as_deref().unwrap_or("tidewater").as_bytes());
            let prompt = splitter.continuation().unwrap_or_else(|| format!("{name}>"));
            let prompt = format!("{prompt:>width$} ", width = name.chars().count() + 1);
            let text =
                match editor.read(&prompt, |before, word| self.complete(&format!("{entry}{before}"), word)) {
                    Ok(text) => text + "\n",
                    Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
                    Err(error) if error.kind() == ErrorKind::Interrupted => {
                        splitter.finish();
                        String::new()
                    }
                    Err(error) => return Err(error.into()),
                };
            entry += &text;
            match self.run_typed(&mut splitter, &text) {
                Ok(()) => {}
                Err(error @ ShellError::Io(_)) => return Err(error),
                Err(error) => self.recover(&error),
            }
            // Whole statements only: a password may be on a line of its own.
            if splitter.continuation().is_none() {
                editor.remember(std::mem::take(&mut entry).trim())?;
            }
        }
        Ok(())
    }

    fn run_typed(&mut self, splitter: &mut Splitter, text: &str) -> Result<(), ShellError> {
        for mut line in text.split_inclusive('\n').map(str::as_bytes) {
            while let Some(item) = self.next_item(splitter, &mut line) {
                self.run_item(item)?;
            }
        }
        Ok(())
    }

    fn recover(&mut self, error: &ShellError) {
        eprintln!("{error}\n");
        if self.client.is_disconnected() {
            match self.runtime.block_on(self.client.reconnect()) {
                Ok(()) => eprintln!("Reconnected. Session settings and any open transaction are lost.\n"),
                Err(error) => eprintln!("Cannot reconnect: {error}\n"),
            }
        }
    }

    /// `origin` precedes the line number in errors.
    fn run_script(&mut self, origin: &str, input: &mut dyn BufRead) -> Result<(), ShellError> {
        let (mut splitter, mut buffer, mut number) = (Splitter::new(), Vec::new(), 0_u64);
        let at = |number, reason| ShellError::Script {
            place: format!("{origin}line {number}"),
            reason: Box::new(reason),
        };
        while !self.has_quit
            && input.read_until(b'\n', &mut buffer).map_err(|error| at(number + 1, error.into()))? > 0
        {
            number += 1;
            let mut line = match (number, &buffer[..]) {
                (1, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) => {
                    return Err(at(
                        1,
                        ShellError::Usage("the script is in UTF-16; save it as UTF-8".to_owned()),
                    ));
                }
                (1, [0xef, 0xbb, 0xbf, line @ ..]) | (_, line) => line,
            };
            while let Some(item) = self.next_item(&mut splitter, &mut line) {
                self.run_scripted(item, |reason| at(number, reason))?;
            }
            buffer.clear();
        }
        splitter.finish().map_or(Ok(()), |item| self.run_scripted(item, |reason| at(number, reason)))
    }

    fn run_scripted(
        &mut self,
        item: Item,
        locate: impl Fn(ShellError) -> ShellError,
    ) -> Result<(), ShellError> {
        match (self.run_item(item), &mut self.ignored_failures) {
            (Err(error @ ShellError::Server { .. }), Some(count)) => {
                *count += 1;
                eprintln!("{}", locate(error));
                Ok(())
            }
            (outcome @ (Ok(()) | Err(ShellError::Io(_) | ShellError::Script { .. })), _) => outcome,
            (Err(error), _) => Err(locate(error)),
        }
    }

    fn next_item(&self, splitter: &mut Splitter, line: &mut &[u8]) -> Option<Item> {
        splitter.backslash_escapes = self.client.has_backslash_escapes();
        if self.has_quit { None } else { splitter.next(line) }
    }

    fn run_item(&mut self, item: Item) -> Result<(), ShellError> {
        match item {
            Item::Statement { sql, is_vertical: true } => self.execute(sql, Layout::Vertical)?,
            Item::Statement { sql, is_vertical: false } => self.execute(sql, self.style.layout)?,
            Item::Source(path) => self.source(&path)?,
            Item::Help => writeln!(io::stdout(), "{HELP}")?,
            Item::Quit => self.has_quit = true,
            Item::Invalid(reason) => return Err(ShellError::Usage(reason.to_owned())),
        }
        Ok(())
    }

    fn execute(&mut self, sql: Vec<u8>, layout: Layout) -> Result<(), ShellError> {
        let style = Style { layout, ..self.style };
        if !self.is_interactive {
            // Ctrl-C ends the process, and the server then cancels the statement.
            return self.runtime.block_on(self.client.execute(sql, style));
        }
        let verb =
            sql.split(|byte| !byte.is_ascii_alphabetic()).next().unwrap_or_default().to_ascii_lowercase();
        self.runtime.block_on(self.client.execute_interruptibly(sql, style))?;
        if matches!(&verb[..], b"use" | b"create" | b"alter" | b"drop" | b"rename") {
            self.names = None;
        }
        if matches!(&verb[..], b"use" | b"drop") {
            self.runtime.block_on(self.client.refresh())?;
        }
        Ok(())
    }

    fn source(&mut self, path: &str) -> Result<(), ShellError> {
        if self.source_depth == SOURCE_DEPTH_MAX {
            return Err(ShellError::Usage(format!(
                "SOURCE is nested more than {SOURCE_DEPTH_MAX} levels deep"
            )));
        }
        let file =
            File::open(path).map_err(|error| ShellError::Usage(format!("cannot read {path}: {error}")))?;
        self.source_depth += 1;
        let outcome = self.run_script(&format!("{path}, "), &mut BufReader::new(file));
        self.source_depth -= 1;
        outcome
    }

    fn complete(&mut self, before: &str, word: &str) -> Vec<String> {
        let load = async {
            tokio::time::timeout(COMPLETION_TIMEOUT, self.client.query_aside(completion::names_query())).await
        };
        // Without the names, keywords are still completed.
        let names = self
            .names
            .get_or_insert_with(|| self.runtime.block_on(load).ok().and_then(Result::ok).unwrap_or_default());
        completion::complete(names, self.client.database.as_deref().unwrap_or_default(), before, word)
    }
}
