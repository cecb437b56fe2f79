//! Combines the environment, option files, a URL and the command line.
//!
//! What is configured for `mysql` usually names another server. It is therefore used only on request: with
//! `--mysql-defaults`, or by naming a file or a group suffix.

use std::path::PathBuf;

use super::file::OptionFile;
use super::table::{self, Kind};
use super::{Given, Scope, url};
use crate::ShellError;

/// All its groups are meant for Tidewater.
const OWN_FILE: &str = "/etc/tidewater/client.cnf";
const SYSTEM_FILES: [&str; 3] = ["/etc/my.cnf", "/etc/mysql/my.cnf", OWN_FILE];
const MYSQL_SOCKET: &str = "/var/run/mysqld/mysqld.sock";
const MYSQL_VARIABLES: [(&str, &str); 4] = [
    ("host", "MYSQL_HOST"),
    ("port", "MYSQL_TCP_PORT"),
    ("socket", "MYSQL_UNIX_PORT"),
    ("prompt", "MYSQL_PS1"),
];
const OWN_GROUP: &str = "tidewater";

/// In ascending priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Default,
    MysqlVariable,
    /// Files are numbered in the order of reading.
    File(usize),
    Variable,
    Url,
    CommandLine,
}

#[derive(Clone)]
pub(crate) struct Setting {
    pub name: &'static str,
    pub is_on: bool,
    pub value: Option<String>,
    pub source: Source,
}

impl Setting {
    pub(super) fn new(name: &'static str, value: String, source: Source) -> Self {
        Self { name, is_on: true, value: Some(value), source }
    }

    /// Returns `None` for an unknown option with the prefix `loose`.
    pub(super) fn parse(name: &str, value: Option<&str>, source: Source) -> Result<Option<Self>, String> {
        let (definition, mut is_on) = match table::find(name) {
            (Some(found), _) => found,
            (None, true) => return Ok(None),
            // A line without a value may be a stray password.
            (None, false) => {
                let name = value.map(|_| format!(" {name:?}")).unwrap_or_default();
                return Err(format!("unsupported option{name}; remove it, or add the prefix loose-"));
            }
        };
        let name = definition.name;
        let value = match (definition.kind, value) {
            (Kind::Flag | Kind::Count, Some(text)) => {
                is_on = is_on == table::boolean(text).ok_or_else(|| format!("{name}: expected on or off"))?;
                None
            }
            (Kind::Flag | Kind::Count | Kind::Optional(_), None) => None,
            _ if !is_on => None,
            (_, Some(text)) => Some(definition.check(text).map_err(|error| format!("{name}: {error}"))?),
            (_, None) => return Err(format!("{name} requires a value")),
        };
        Ok(Some(Self { name, is_on, value, source }))
    }
}

/// Where settings other than the command line come from.
pub(super) struct Surroundings<'a> {
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    pub system_files: &'a [&'a str],
    pub home: Option<PathBuf>,
    pub mysql_socket: Option<&'a str>,
}

/// All settings, in ascending priority.
#[derive(Default)]
pub(crate) struct Settings {
    list: Vec<Setting>,
    /// Whether the user has settings for `mysql` that were not applied.
    pub has_unused_mysql_settings: bool,
}

impl Settings {
    /// `target` is a database or a URL.
    pub fn load<S: Scope>(given: &Given<S>, target: Option<&str>) -> Result<Self, ShellError> {
        let surroundings = Surroundings {
            variable: &|name| std::env::var(name).ok(),
            system_files: &SYSTEM_FILES,
            home: std::env::home_dir(),
            mysql_socket: Some(MYSQL_SOCKET).filter(|path| std::fs::exists(path).unwrap_or(false)),
        };
        Self::load_in(&surroundings, given, target).map_err(ShellError::Usage)
    }

    pub(super) fn load_in<S: Scope>(
        surroundings: &Surroundings<'_>,
        given: &Given<S>,
        target: Option<&str>,
    ) -> Result<Self, String> {
        let mut settings = Self { list: given.0.clone(), ..Self::default() };
        if let Some(target) = target {
            let name = if url::is_url(target) { "url" } else { "database" };
            settings.list.push(Setting::new(name, target.to_owned(), Source::CommandLine));
        }
        settings.read_files::<S>(surroundings)?;
        settings.read_variables(surroundings)?;
        if let Some(Setting { value: Some(text), source, .. }) = settings.get("url").cloned() {
            let parts = url::parse(&text, source.min(Source::Url));
            // First, so that other options of the same source override parts of the URL.
            settings.list.splice(..0, parts.map_err(|error| format!("invalid URL: {error}"))?);
            settings.list.sort_by_key(|setting| setting.source);
        }
        Ok(settings)
    }

    pub fn get(&self, name: &str) -> Option<&Setting> {
        self.last_of(&[name])
    }

    /// The setting with the highest priority among options that contradict each other.
    pub fn last_of(&self, names: &[&str]) -> Option<&Setting> {
        debug_assert!(names.iter().all(|name| table::all().any(|found| found.name == *name)), "{names:?}");
        self.list.iter().rfind(|setting| names.contains(&setting.name))
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.value.as_deref()
    }

    pub fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    pub fn switch(&self, name: &str) -> Option<bool> {
        self.get(name).map(|setting| setting.is_on)
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.switch(name) == Some(true)
    }

    /// Reads a switch that is on by default and has an opposite with a name of its own.
    pub fn is_on_unless(&self, name: &str, opposite: &str) -> bool {
        self.last_of(&[name, opposite]).is_none_or(|setting| setting.is_on == (setting.name == name))
    }

    /// Every use of an option since its last negation.
    pub fn all(&self, name: &str) -> Vec<&Setting> {
        let uses = Vec::from_iter(self.list.iter().filter(|setting| setting.name == name));
        uses.rsplit(|setting| !setting.is_on).next().unwrap_or_default().to_vec()
    }

    /// The settings from option files, as arguments without passwords.
    pub fn file_arguments(&self) -> Vec<String> {
        let from_files = self.list.iter().filter(|setting| matches!(setting.source, Source::File(_)));
        let show = |Setting { name, is_on, value, .. }: &Setting| match value {
            Some(_) if matches!(*name, "password" | "url") => format!("--{name}=*****"),
            Some(value) => format!("--{name}={value}"),
            None => format!("--{}{name}", if *is_on { "" } else { "skip-" }),
        };
        from_files.map(show).collect()
    }

    /// Returns the paths, each with whether the user named it.
    fn paths(&self, surroundings: &Surroundings<'_>) -> Result<Vec<(PathBuf, bool)>, String> {
        let [only, extra] = ["defaults-file", "defaults-extra-file"].map(|name| self.text(name));
        let [only, extra] = [only, extra].map(|path| path.map(|path| (PathBuf::from(path), true)));
        Ok(match (self.is_on("no-defaults"), only) {
            (true, None) if extra.is_none() => Vec::new(),
            (true, _) => return Err("--no-defaults conflicts with naming an option file".to_owned()),
            (false, Some(only)) => [only].into_iter().chain(extra).collect(),
            (false, None) => {
                let system = surroundings.system_files.iter().map(|path| (PathBuf::from(path), false));
                let own = surroundings.home.as_ref().map(|home| (home.join(".my.cnf"), false));
                system.chain(extra).chain(own).collect()
            }
        })
    }

    fn read_files<S: Scope>(&mut self, surroundings: &Surroundings<'_>) -> Result<(), String> {
        let mut files = Vec::new();
        for (path, is_named) in self.paths(surroundings)? {
            match OptionFile::read(&path) {
                Ok(file) => files.push((file, is_named || path.as_os_str() == OWN_FILE, path)),
                Err(error) if is_named => return Err(format!("cannot read {}: {error}", path.display())),
                Err(_) => {}
            }
        }
        let suffix = self.text("defaults-group-suffix").unwrap_or_default().to_lowercase();
        let is_in = |group: &str, base: &str| {
            group.strip_prefix(base).is_some_and(|rest| ["", &suffix].contains(&rest))
        };
        let own =
            files.iter().flat_map(|(file, ..)| &file.entries).filter(|entry| is_in(&entry.group, OWN_GROUP));
        let mut own = own
            .filter_map(|entry| Setting::parse(&entry.name, entry.value.as_deref(), Source::Default).ok()?);
        let requested = own.rfind(|setting| setting.name == "mysql-defaults").map(|found| found.is_on);
        let acts_as_mysql = self.switch("mysql-defaults").or(requested) == Some(true) || !suffix.is_empty();
        let is_shell = S::definitions().any(|found| found.name == "execute");
        for (number, (file, is_named, path)) in files.iter().enumerate() {
            let mut is_used = acts_as_mysql || *is_named;
            for entry in &file.entries {
                let is_for_mysql =
                    is_in(&entry.group, "client") || (is_shell && is_in(&entry.group, "mysql"));
                if is_for_mysql && !acts_as_mysql && !is_named {
                    self.has_unused_mysql_settings |= path.ends_with(".my.cnf");
                } else if is_for_mysql || is_in(&entry.group, OWN_GROUP) {
                    is_used = true;
                    let setting = Setting::parse(&entry.name, entry.value.as_deref(), Source::File(number));
                    match setting.map_err(|error| format!("{}: {error}", entry.place))? {
                        Some(Setting { name, .. })
                            if name.contains("defaults") && name != "mysql-defaults" =>
                        {
                            return Err(format!("{}: {name} is valid only on the command line", entry.place));
                        }
                        setting => self.list.extend(
                            setting
                                .filter(|setting| S::definitions().any(|found| found.name == setting.name)),
                        ),
                    }
                }
            }
            // Faults in a file that concerns only other programs are not ours to report.
            if is_used {
                file.warnings.iter().for_each(|warning| eprintln!("Warning: {warning}"));
                file.errors.first().map_or(Ok(()), |error| Err(error.clone()))?;
            }
        }
        self.list.sort_by_key(|setting| setting.source);
        Ok(())
    }

    fn read_variables(&mut self, surroundings: &Surroundings<'_>) -> Result<(), String> {
        let acts_as_mysql = self.is_on("mysql-defaults");
        if acts_as_mysql {
            self.list.push(Setting::new("port", "3306".to_owned(), Source::Default));
            let socket = surroundings.mysql_socket.map(str::to_owned);
            self.list.extend(socket.map(|path| Setting::new("socket", path, Source::Default)));
        }
        for (name, variable) in MYSQL_VARIABLES {
            match (surroundings.variable)(variable).filter(|value| !value.is_empty()) {
                Some(value) if acts_as_mysql => self.list.extend(
                    Setting::parse(name, Some(&value), Source::MysqlVariable)
                        .map_err(|error| format!("{variable}: {error}"))?,
                ),
                value => self.has_unused_mysql_settings |= value.is_some() && name != "prompt",
            }
        }
        for (name, variable, source) in [
            ("password", "MYSQL_PWD", Source::MysqlVariable),
            ("password", "TIDEWATER_PASSWORD", Source::Variable),
            ("url", "TIDEWATER_URL", Source::Variable),
        ] {
            let value = (surroundings.variable)(variable).filter(|value| name != "url" || !value.is_empty());
            self.list.extend(value.map(|value| Setting::new(name, value, source)));
        }
        self.list.sort_by_key(|setting| setting.source);
        Ok(())
    }
}
