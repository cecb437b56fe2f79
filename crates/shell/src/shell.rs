//! The loops that read a terminal or a script and run what they read.

mod commands;

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use unicode_width::UnicodeWidthStr;

use crate::client::Client;
use crate::completion::{self, Name};
use crate::editor::Editor;
use crate::history::may_contain_password;
use crate::options::Settings;
use crate::output::{Layout, Style, printable};
use crate::preferences::Preferences;
use crate::screen::Screen;
use crate::splitter::{Item, Splitter};
use crate::{Options, ShellError, login, status, tokens};

const SOURCE_DEPTH_MAX: usize = 16;
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects, and runs the statements of `--execute`, of standard input, or that the user types.
pub fn run(options: &Options) -> Result<(), ShellError> {
    let settings = Settings::load(&options.given, options.target.as_deref())?;
    let mut screen = Screen::default();
    if settings.is_on("print-defaults") {
        return Ok(settings.file_arguments().iter().try_for_each(|argument| screen.line(argument))?);
    }
    let preferences = Preferences::new(&settings)?;
    if preferences.is_interactive {
        screen.set_pager(Preferences::pager(&settings));
        screen.set_log(settings.text("tee"))?;
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut shell = Shell {
        client: login::connect(&runtime, &settings)?,
        runtime: &runtime,
        screen,
        ignored_failures: settings.is_on("force").then_some(0),
        unseen_warnings: None,
        names: None,
        last_statement: Vec::new(),
        draft: String::new(),
        source_depth: 0,
        has_quit: false,
        preferences,
    };
    let outcome = match shell.preferences.script.take() {
        Some(sql) => shell.run_script("", &mut sql.as_bytes()),
        None if shell.preferences.is_interactive => shell.interact(),
        None => shell.run_script("", &mut io::stdin().lock()),
    };
    if let Some((count, place)) = &shell.unseen_warnings {
        let warnings =
            if *count == 1 { "1 warning".to_owned() } else { format!("{count} warnings, the first") };
        eprintln!("Note: {warnings} at {place}; --show-warnings prints warnings.");
    }
    runtime.block_on(shell.client.close());
    match (outcome, shell.ignored_failures) {
        (Ok(()), Some(count @ 1..)) => Err(ShellError::Failures(count)),
        (outcome, _) => outcome,
    }
}

struct Shell<'r> {
    client: Client,
    runtime: &'r Runtime,
    screen: Screen,
    preferences: Preferences,
    /// `None` unless scripts continue after errors.
    ignored_failures: Option<usize>,
    /// Their number and the place of the first. Fetching them would change `ROW_COUNT()` for the script.
    unseen_warnings: Option<(u64, String)>,
    /// Loaded by the first completion after a schema change.
    names: Option<Vec<Name>>,
    last_statement: Vec<u8>,
    /// The text with which the next line begins.
    draft: String,
    source_depth: usize,
    has_quit: bool,
}

impl Shell<'_> {
    fn interact(&mut self) -> Result<(), ShellError> {
        if self.preferences.style.has_summary {
            let address = &self.client.login.address;
            self.screen
                .line(&format!("Connected to {address}. End statements with ; and type help for more.\n"))?;
        }
        // Ctrl-C in a pager, an editor or another program must not end the session.
        let _interrupts = self.runtime.block_on(async { signal(SignalKind::interrupt()) })?;
        let mut splitter = Splitter::new(self.preferences.dialect.clone());
        let (mut editor, mut entry) = (Editor::new(), String::new());
        while !self.has_quit {
            let first = status::prompt(&self.client, self.preferences.prompt.as_deref());
            let width = first.lines().last().map_or(0, str::width);
            let prompt = splitter.continuation().map(|mark| format!("{:>width$}", mark + " "));
            let draft = std::mem::take(&mut self.draft);
            let complete = |before: &str, word: &str, after: &str| {
                self.complete(&format!("{entry}{before}"), word, after)
            };
            let text = match editor.read(prompt.as_ref().unwrap_or(&first), &draft, complete) {
                Ok(text) => text + "\n",
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {
                    splitter.finish();
                    String::new()
                }
                Err(error) => return Err(error.into()),
            };
            entry += &text;
            // An earlier Ctrl-C is delivered now, so that it does not cancel the next statement.
            self.runtime.block_on(async { tokio::time::sleep(Duration::from_millis(1)).await });
            match self.run_typed(&mut splitter, &text) {
                Ok(()) => {}
                Err(error @ ShellError::Io(_)) => return Err(error),
                Err(error) => self.recover(&error)?,
            }
            // Whole statements only: a password may be on a line of its own.
            if splitter.continuation().is_none() {
                editor.remember(std::mem::take(&mut entry).trim())?;
            }
        }
        if self.client.is_in_transaction() {
            self.screen.remark("The open transaction is rolled back.");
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

    fn recover(&mut self, error: &ShellError) -> Result<(), ShellError> {
        self.screen.remark(&format!("{error}\n"));
        let was_in_transaction = self.client.is_in_transaction();
        self.runtime.block_on(self.client.probe());
        if !self.client.is_disconnected() {
            if was_in_transaction && !self.client.is_in_transaction() {
                self.screen.remark("The transaction has ended.\n");
            }
            return Ok(());
        }
        self.client.forget_transaction();
        self.screen.remark(if was_in_transaction {
            "The connection was lost, and with it the open transaction. It is rolled back, unless the last statement \
             committed it."
        } else {
            "The connection was lost. The last statement may or may not have taken effect."
        });
        if !self.preferences.reconnects {
            return Err(ShellError::Connection("not reconnecting, because of --skip-reconnect".to_owned()));
        }
        self.screen.remark(&match self.runtime.block_on(self.client.reconnect()) {
            Ok(()) => "Reconnected. Session settings, temporary tables and locks are lost.\n".to_owned(),
            Err(error) => format!("Cannot reconnect: {error}. Type connect to try again.\n"),
        });
        Ok(())
    }

    /// `origin` precedes the line number in errors.
    fn run_script(&mut self, origin: &str, input: &mut dyn BufRead) -> Result<(), ShellError> {
        let mut splitter = Splitter::new(self.preferences.dialect.clone());
        let (mut buffer, mut number) = (Vec::new(), 0_u64);
        let place = |number: u64| format!("{origin}line {number}");
        let at = |number, reason| ShellError::Script { place: place(number), reason: Box::new(reason) };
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
                self.run_scripted(item, &|| place(number))?;
            }
            buffer.clear();
        }
        splitter.finish().map_or(Ok(()), |item| self.run_scripted(item, &|| place(number)))
    }

    fn run_scripted(&mut self, item: Item, place: &dyn Fn() -> String) -> Result<(), ShellError> {
        let locate = |reason| ShellError::Script { place: place(), reason: Box::new(reason) };
        let counts_warnings = matches!(item, Item::Statement { .. }) && self.preferences.counts_warnings;
        let outcome = self.run_item(item);
        if let count @ 1.. = self.client.connection.get_warnings()
            && counts_warnings
        {
            self.unseen_warnings.get_or_insert_with(|| (0, place())).0 += u64::from(count);
        }
        match (outcome, &mut self.ignored_failures) {
            (Err(error @ ShellError::Server { .. }), Some(count)) => {
                *count += 1;
                self.screen.remark(&locate(error).to_string());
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
            Item::Statement { sql, is_vertical: true } => self.execute(sql, Layout::Vertical),
            Item::Statement { sql, is_vertical: false } => self.execute(sql, self.preferences.style.layout),
            Item::Command(command, argument) => commands::run(self, command, &argument),
            Item::Invalid(reason) => Err(ShellError::Usage(reason.to_owned())),
        }
    }

    fn execute(&mut self, sql: Vec<u8>, layout: Layout) -> Result<(), ShellError> {
        let mut style = Style { layout, ..self.preferences.style };
        if self.preferences.echoes {
            let text =
                if style.is_terminal { printable(&sql) } else { String::from_utf8_lossy(&sql).into_owned() };
            self.screen.note(style, &format!("--------------\n{text}\n--------------\n"))?;
        }
        if !self.preferences.is_interactive {
            // Ctrl-C ends the process, and the server then cancels the statement.
            return self.runtime.block_on(self.client.execute(sql, style, self.screen.clone()));
        }
        let text = String::from_utf8_lossy(&sql).into_owned();
        if self.source_depth == 0 {
            self.last_statement = sql.clone();
            let shown = if may_contain_password(&text) { "(a statement with a password)" } else { &text };
            self.screen.log(&format!("> {}", printable(shown.as_bytes())));
        }
        let words = Vec::from_iter(tokens::code(&text).take(2).map(str::to_lowercase));
        let word = |index: usize| words.get(index).map_or("", String::as_str);
        // The rows of a plan form a tree, which only a table shows.
        if layout == Layout::Automatic && word(0) == "explain" {
            style.layout = Layout::Table;
        }
        self.runtime.block_on(self.client.execute_interruptibly(sql, style, self.screen.clone()))?;
        if matches!(word(0), "create" | "alter" | "drop" | "rename" | "import") {
            self.names = None;
        }
        if matches!((word(0), word(1)), ("use", _) | ("drop", "database" | "schema")) {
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

    fn complete(&mut self, before: &str, word: &str, after: &str) -> Vec<String> {
        if self.names.is_none() && self.preferences.loads_names {
            let load = async {
                let mut names = self.client.query_aside::<Name>(completion::names_query()).await?;
                let variables =
                    self.client.query_aside::<(String, Vec<u8>)>("SHOW VARIABLES".to_owned()).await;
                names.extend(variables.into_iter().flatten().map(|(name, _)| completion::variable(name)));
                Ok::<_, ShellError>(names)
            };
            // Without the names, keywords are still completed.
            let names = self.runtime.block_on(async { tokio::time::timeout(COMPLETION_TIMEOUT, load).await });
            self.names = Some(names.ok().and_then(Result::ok).unwrap_or_default());
        }
        let (names, database) = (self.names.as_deref(), self.client.database.as_deref());
        completion::complete(names.unwrap_or_default(), database.unwrap_or_default(), before, word, after)
    }
}
