//! Standard output, with the pager and the log of `tee`.
//!
//! A paged result is first written to a temporary file. A pager that read it from the connection would stop the server
//! in the middle of a statement for as long as the user reads.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::ShellError;
use crate::output::Style;

/// Output up to this size is held in memory.
const BUFFER_BYTES: usize = 64 << 10;

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum Pager {
    #[default]
    Off,
    /// `PAGER` or `less`, for results that do not fit the terminal.
    Automatic,
    /// A command that receives every result.
    Always(String),
}

/// Clones share one state, because the writers of CSV and JSON own their output.
#[derive(Clone, Default)]
pub(crate) struct Screen(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    pager: Pager,
    log: Option<BufWriter<File>>,
    buffer: Vec<u8>,
    result: Option<Paged>,
}

/// A result that may go to the pager.
#[derive(Default)]
struct Paged {
    spool: Option<File>,
    is_wide: bool,
}

impl Screen {
    pub fn pager(&self) -> Pager {
        self.state().pager.clone()
    }

    pub fn set_pager(&self, pager: Pager) {
        self.state().pager = pager;
    }

    pub fn set_log(&self, path: Option<&str>) -> Result<(), ShellError> {
        let open = |path: &str| {
            let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path);
            file.map(BufWriter::new)
                .map_err(|error| ShellError::Usage(format!("cannot write {path}: {error}")))
        };
        self.state().log = path.map(open).transpose()?;
        Ok(())
    }

    /// Records text that the user sees without this type: input and errors.
    pub fn log(&self, text: &str) {
        self.state().log(|log| writeln!(log, "{text}").and_then(|()| log.flush()));
    }

    pub fn line(&mut self, text: &str) -> io::Result<()> {
        writeln!(self, "{text}")?;
        self.flush()
    }

    /// Prints a line about a result, on standard error if it would spoil the format.
    pub fn note(&mut self, style: Style, text: &str) -> io::Result<()> {
        if style.layout.is_for_programs() {
            self.remark(text);
            return Ok(());
        }
        self.line(text)
    }

    /// Prints to standard error.
    pub fn remark(&self, text: &str) {
        eprintln!("{text}");
        self.log(text);
    }

    pub fn begin_result(&self) {
        let mut state = self.state();
        state.result = (state.pager != Pager::Off).then(Paged::default);
    }

    /// The result has lines that would be unreadable if they wrapped.
    pub fn mark_wide(&self) {
        if let Some(result) = &mut self.state().result {
            result.is_wide = true;
        }
    }

    pub fn end_result(&mut self) -> io::Result<()> {
        let mut state = self.state();
        if let Some(result) = &state.result
            && (result.spool.is_some() || !state.buffer.is_empty())
            && (result.spool.is_some()
                || result.is_wide
                || state.pager != Pager::Automatic
                || !fits(&state.buffer))
        {
            state.drain()?;
        }
        if let Some(Paged { spool: Some(mut spool), is_wide }) = state.result.take() {
            spool.rewind()?;
            let mut command = match (&state.pager, std::env::var("PAGER")) {
                (Pager::Always(command), _) => system(command),
                (_, Ok(command)) if !command.is_empty() => system(&command),
                _ => Command::new("less"),
            };
            if std::env::var_os("LESS").is_none() {
                command.env("LESS", if is_wide { "FSX" } else { "FX" });
            }
            // 126 and 127 are the statuses of `sh` for a command that it cannot run.
            let status = command.stdin(spool.try_clone()?).status();
            if !status.is_ok_and(|status| !matches!(status.code(), Some(126 | 127))) {
                spool.rewind()?;
                io::copy(&mut spool, &mut io::stdout())?;
            }
        }
        drop(state);
        self.flush()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn log(&mut self, write: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>) {
        if let Some(Err(error)) = self.log.as_mut().map(write) {
            eprintln!("Stopped logging: {error}");
            self.log = None;
        }
    }

    fn drain(&mut self) -> io::Result<()> {
        let bytes = std::mem::take(&mut self.buffer);
        if let Some(Paged { spool: spool @ None, .. }) = &mut self.result {
            *spool = tempfile::tempfile().ok();
        }
        if let Some(Paged { spool: Some(spool), .. }) = &mut self.result {
            let start = spool.stream_position()?;
            let Err(error) = spool.write_all(&bytes) else { return Ok(()) };
            // A full disk costs the paging, but not the result or the session.
            eprintln!("Cannot page the result: {error}");
            spool.set_len(start)?;
            spool.rewind()?;
            io::copy(spool, &mut io::stdout())?;
        }
        self.result = None;
        io::stdout().write_all(&bytes)
    }
}

impl Write for Screen {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.state();
        state.log(|log| log.write_all(bytes));
        state.buffer.extend_from_slice(bytes);
        if state.buffer.len() >= BUFFER_BYTES {
            state.drain()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut state = self.state();
        state.log(|log| log.flush());
        if state.result.is_none() {
            state.drain()?;
        }
        io::stdout().flush()
    }
}

/// The columns and lines of the terminal.
pub(crate) fn size() -> Option<(usize, usize)> {
    let (columns, lines) = termion::terminal_size().ok().filter(|size| size.0 > 0 && size.1 > 0)?;
    Some((columns.into(), lines.into()))
}

pub(crate) fn system(command: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]);
    shell
}

/// Whether the text, its summary and the next prompt fit the terminal.
fn fits(text: &[u8]) -> bool {
    let Some((columns, lines)) = size() else { return true };
    let height = |line: &str| unicode_width::UnicodeWidthStr::width(line).div_ceil(columns).max(1);
    String::from_utf8_lossy(text).lines().map(height).sum::<usize>() + 3 <= lines
}
