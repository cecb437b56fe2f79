//! How the shell reads and prints, as the settings and the kind of its streams decide.

use std::io::{self, IsTerminal};

use crate::ShellError;
use crate::options::Settings;
use crate::output::{Layout, Style, TabHeader};
use crate::screen::Pager;
use crate::splitter::Dialect;

pub(crate) struct Preferences {
    /// The statements of `--execute`.
    pub script: Option<String>,
    pub is_interactive: bool,
    pub style: Style,
    pub dialect: Dialect,
    pub prompt: Option<String>,
    pub echoes: bool,
    /// Whether the number of warnings that were not printed is reported at the end.
    pub counts_warnings: bool,
    pub loads_names: bool,
    pub reconnects: bool,
    /// If unset, only typed commands may run programs and write files.
    pub allows_system: Option<bool>,
    pub scripts_have_commands: bool,
}

impl Preferences {
    pub fn new(settings: &Settings) -> Result<Self, ShellError> {
        let pieces =
            Vec::from_iter(settings.all("execute").into_iter().filter_map(|found| found.value.as_deref()));
        let is_terminal = io::stdout().is_terminal();
        let has_terminals = is_terminal && io::stdin().is_terminal();
        let is_interactive = pieces.is_empty() && has_terminals;
        let (silence, verbosity) = (settings.all("silent").len(), settings.all("verbose").len());
        let delimiter = settings.text("delimiter").unwrap_or(";");
        if delimiter.is_empty() || delimiter.contains('\\') {
            return Err(ShellError::Usage("--delimiter cannot be empty or contain a backslash".to_owned()));
        }
        // As in `mysql`, batch mode counts as one --silent, and the second one omits the names.
        let is_batch = settings.is_on("batch") || !has_terminals;
        let style = Style {
            layout: layout(settings, is_terminal, is_interactive),
            has_header: settings.is_on_unless("column-names", "skip-column-names"),
            tab_header: match silence + usize::from(is_batch) {
                2.. => TabHeader::Never,
                _ if settings.is_on("quick") => TabHeader::Always,
                _ => TabHeader::AboveRows,
            },
            has_summary: (is_interactive && silence == 0) || verbosity >= 2,
            has_warnings: settings.switch("show-warnings").unwrap_or(is_interactive),
            is_raw: settings.is_on("raw"),
            binary_as_hex: settings.switch("binary-as-hex").unwrap_or(is_interactive),
            is_terminal,
        };
        Ok(Self {
            script: (!pieces.is_empty()).then(|| pieces.join(" ")),
            is_interactive,
            style,
            dialect: Dialect {
                delimiter: delimiter.into(),
                keeps_comments: settings.switch("comments") != Some(false),
                character_set: settings.text("default-character-set").unwrap_or_default().to_lowercase(),
            },
            prompt: settings.text("prompt").map(str::to_owned),
            echoes: verbosity > 0,
            counts_warnings: !is_interactive && silence == 0 && settings.get("show-warnings").is_none(),
            loads_names: settings.is_on_unless("auto-rehash", "no-auto-rehash"),
            reconnects: settings.switch("reconnect") != Some(false),
            allows_system: settings.switch("system-command"),
            scripts_have_commands: !settings.is_on("binary-mode"),
        })
    }

    pub fn pager(settings: &Settings) -> Pager {
        match (settings.switch("pager"), settings.text("pager")) {
            (Some(false), _) => Pager::Off,
            (_, Some(command)) => Pager::Always(command.to_owned()),
            (None, _) if settings.is_on("batch") => Pager::Off,
            _ => Pager::Automatic,
        }
    }
}

fn layout(settings: &Settings, is_terminal: bool, is_interactive: bool) -> Layout {
    let is_overridden = settings
        .last_of(&["format", "vertical", "table", "batch"])
        .is_some_and(|last| last.name != "format" && last.is_on);
    let is_table = settings.is_on("table") || settings.all("verbose").len() >= 3;
    let automatic = settings.switch("auto-vertical-output");
    match settings.text("format").and_then(Layout::named) {
        Some(layout) if !is_overridden => layout,
        _ if settings.is_on("vertical") => Layout::Vertical,
        _ if !is_table && (!is_terminal || settings.is_on("batch") || settings.is_on("silent")) => {
            Layout::Tabs
        }
        _ if automatic.unwrap_or(is_interactive && !is_table) => Layout::Automatic,
        _ => Layout::Table,
    }
}
