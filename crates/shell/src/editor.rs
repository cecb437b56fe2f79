//! Reads lines and passwords from the terminal.

use std::io::{self, Stdin, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

use liner::{Buffer, ColorClosure, Completer, Context, Emacs, EventKind, KeyMap, Prompt};
use termion::event::{Event, Key};
use termion::input::{Events, TermRead};
use termion::raw::IntoRawMode;

use crate::completion::is_word_character;
use crate::history::{self, HistoryFile};
use crate::screen::system;
use crate::tokens::highlight;

/// With bracketed paste, a pasted tab does not complete and a pasted line feed does not execute.
const BRACKETED_PASTE_ON: &[u8] = b"\x1b[?2004h";
const BRACKETED_PASTE_OFF: &[u8] = b"\x1b[?2004l";
const PASTE_START: &[u8] = b"\x1b[200~";
const PASTE_END: &[u8] = b"\x1b[201~";

pub(crate) struct Editor {
    context: Context,
    /// Kept between lines, because it reads ahead.
    events: Events<Stdin>,
    file: Option<HistoryFile>,
}

impl Editor {
    pub fn new() -> Self {
        let context = Context { word_divider_fn: Box::new(words), ..Context::new() };
        let mut editor = Self { context, events: io::stdin().events(), file: HistoryFile::locate() };
        let entries = editor.with_file(HistoryFile::load).unwrap_or_default();
        editor.context.history.buffers.extend(entries.into_iter().map(Buffer::from));
        editor
    }

    /// The line begins as `draft`. `complete` receives the text before a word, the word, and the text after it. Ctrl-C
    /// and Ctrl-D return the errors `Interrupted` and `UnexpectedEof`.
    pub fn read(
        &mut self,
        prompt: &str,
        draft: &str,
        complete: impl FnMut(&str, &str, &str) -> Vec<String>,
    ) -> io::Result<String> {
        let mut terminal = io::stdout().into_raw_mode()?;
        terminal.write_all(BRACKETED_PASTE_ON)?;
        // `liner` can panic while highlighting a history match inside a multibyte character. That may cost the line,
        // but not the session and its transaction.
        let edit = AssertUnwindSafe(|| {
            self.edit(
                prompt,
                draft,
                &mut Completion { complete, before_cursor: String::new(), after_cursor: String::new() },
            )
        });
        let line = catch_unwind(edit).unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()));
        terminal.write_all(BRACKETED_PASTE_OFF)?;
        terminal.flush()?;
        line
    }

    fn edit(&mut self, prompt: &str, draft: &str, completer: &mut impl Completer) -> io::Result<String> {
        let has_colors = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
            && std::env::var_os("TERM").is_some_and(|name| name != "dumb");
        let colors = has_colors.then(|| Box::new(highlight) as ColorClosure);
        let mut line = liner::Editor::new_with_init_buffer(
            io::stdout(),
            Prompt::from(prompt),
            colors,
            &mut self.context,
            draft,
        )?;
        let (mut keys, mut pasted) = (Emacs::new(), None::<String>);
        for event in &mut self.events {
            let event = event?;
            if event == Event::Key(Key::Ctrl('c')) {
                line.skip_completions_hint();
            }
            match (event, &mut pasted) {
                (Event::Unsupported(code), _) if code == PASTE_START => pasted = Some(String::new()),
                (Event::Unsupported(code), _) if code == PASTE_END => {
                    line.insert_str_after_cursor(&pasted.take().unwrap_or_default())?;
                }
                (Event::Key(Key::Char(character)), Some(text)) => text.push(character),
                (Event::Key(key), _) if keys.handle_key(key, &mut line, completer)? => return Ok(line.into()),
                _ => {}
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    pub fn remember(&mut self, entry: &str) -> io::Result<()> {
        let is_repeated = self.context.history.buffers.back().is_some_and(|last| last.to_string() == entry);
        if !is_repeated && history::is_recordable(entry) {
            self.context.history.push(entry.into())?;
            self.with_file(|file| file.append(entry));
        }
        Ok(())
    }

    fn with_file<T>(&mut self, access: impl FnOnce(&HistoryFile) -> io::Result<T>) -> Option<T> {
        let outcome = access(self.file.as_ref()?);
        if let Err(error) = &outcome {
            eprintln!("The history will not be saved: {error}");
            self.file = None;
        }
        outcome.ok()
    }
}

/// Lets the user change the text in `VISUAL` or `EDITOR`.
pub(crate) fn edit_externally(text: &str) -> io::Result<String> {
    let mut file = tempfile::Builder::new().suffix(".sql").tempfile()?;
    writeln!(file, "{text}")?;
    let program = ["VISUAL", "EDITOR"]
        .into_iter()
        .find_map(|name| std::env::var(name).ok().filter(|text| !text.is_empty()));
    let program = program.as_deref().unwrap_or("vi");
    let status = system(&format!("{program} \"$1\"")).arg("sh").arg(file.path()).status()?;
    if !status.success() {
        return Err(io::Error::other(format!("{program} ended with {status}")));
    }
    Ok(std::fs::read_to_string(file.path())?.replace("\r\n", "\n").trim_end().to_owned())
}

/// Asks on the controlling terminal, so that a script can still arrive on standard input.
pub(crate) fn read_password() -> io::Result<String> {
    let no_terminal =
        |_| io::Error::other("there is no terminal to ask for the password; set TIDEWATER_PASSWORD");
    let mut input = termion::get_tty().map_err(no_terminal)?;
    let mut terminal = input.try_clone()?.into_raw_mode()?;
    write!(terminal, "Password: ")?;
    let password = input.read_line()?;
    write!(terminal, "\r\n")?;
    password.ok_or_else(|| io::ErrorKind::Interrupted.into())
}

struct Completion<F> {
    complete: F,
    before_cursor: String,
    after_cursor: String,
}

impl<F: FnMut(&str, &str, &str) -> Vec<String>> Completer for Completion<F> {
    fn completions(&mut self, word: &str) -> Vec<String> {
        (self.complete)(self.before_cursor.trim_end_matches(is_word_character), word, &self.after_cursor)
    }

    fn on_event<W: Write>(&mut self, event: liner::Event<'_, '_, W>) {
        if let EventKind::BeforeComplete = event.kind {
            let (buffer, cursor) = (event.editor.current_buffer(), event.editor.cursor());
            self.before_cursor = buffer.range(0, cursor);
            self.after_cursor = buffer.range(cursor, buffer.num_chars());
        }
    }
}

fn words(buffer: &Buffer) -> Vec<(usize, usize)> {
    let mut words: Vec<(usize, usize)> = Vec::new();
    for (index, _) in buffer.chars().enumerate().filter(|(_, character)| is_word_character(**character)) {
        match words.last_mut() {
            Some((_, end)) if *end == index => *end += 1,
            _ => words.push((index, index + 1)),
        }
    }
    words
}
