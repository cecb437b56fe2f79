//! System variables: the values of all scopes, and what `SET` accepts.
//!
//! Values are kept as the text `SHOW VARIABLES` prints. What statements ask all the time (SQL mode, time zone, ...) is
//! kept parsed in [`Hot`].
//!
//! Sits below `session`, which evaluates `SET`, checks privileges and stores global values.
//!
//! # Invariants
//! * **No storage or network access.** Values live in memory.
//! * **Reading takes no lock.** A session shares its values with the global scope until it sets one.
//! * **A variable marked [`Effect::Works`] is read by some code**; a test checks this.
//!
//! # Use
//! ```
//! use tidewater_sysvars::{GlobalVariables, SessionVariables};
//!
//! let global = GlobalVariables::new("8.4.0");
//! let mut session = SessionVariables::new(&global);
//! session.set_known("autocommit", "OFF");
//! assert!(!session.hot.autocommit && global.is_on("autocommit"));
//! ```

mod check;
mod definitions;
mod hot;
mod memory_limit;
mod protocol;
mod reasons;
mod recording;
mod switches;

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use arc_swap::ArcSwap;
use foldhash::fast::FixedState;
use tidewater_types::{Charset, Collation, ErrorCode, SqlError};

pub use check::{Checked, check, datum, duration_secs, minute_of_day, read_only};
use definitions::{ALIASES, HIDDEN, definitions};
pub use hot::{Hot, Isolation, ScatterNew, Writes};
pub use memory_limit::{MemoryLimit, Unit};
pub use protocol::{Protocol, TransactionTracking};
pub use recording::{GlobalRecording, Recording, Redaction, is_log_file_name};

/// Items for other Tidewater crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::switches::{after_assignment, is_followed};
}

/// The variables that report whether data is encrypted at rest.
#[doc(hidden)]
pub const ENCRYPTION_VARIABLES: [&str; 4] =
    ["default_table_encryption", "binlog_encryption", "innodb_redo_log_encrypt", "innodb_undo_log_encrypt"];

/// Where a variable may be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Global, and per session.
    Both,
    /// Only global.
    Global,
    /// Only per session.
    Session,
    /// Nowhere.
    ReadOnly,
}

/// What setting a variable does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effect {
    /// What its name says.
    Works,
    /// Nothing: any value but the default is answered with a warning.
    None,
    /// Nothing, and no value promises anything: it is about a part that the server does not have, or only permits
    /// something.
    Moot,
    /// Any value except the default is an error, because it would promise protection that does not exist.
    Refused,
    /// The feature exists and cannot be turned off: another value raises a warning.
    AlwaysOn,
    /// The feature does not exist: another value raises a warning, and the variable stays `OFF`.
    Absent,
    /// The server determines the value, which clients rely on: another value raises a warning and is ignored.
    Reported,
}

/// The type of a variable.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub enum Kind {
    /// `ON` or `OFF`.
    Bool,
    /// An integer within bounds.
    Int(i64, i64),
    /// An integer within bounds, or -1 for a value that the server chooses.
    Auto(i64, i64),
    /// An unsigned integer from this one on.
    Unsigned(u64),
    /// A number within bounds.
    Float(f64, f64),
    /// Seconds within bounds, shown with microseconds.
    Seconds(f64, f64),
    /// Text.
    Text,
    /// One of these words.
    Enum(&'static [&'static str]),
    /// The name of a character set.
    Charset,
    /// The name of a character set, or NULL.
    CharsetOrNull,
    /// The name of a collation.
    Collation,
    /// SQL modes.
    SqlMode,
    /// A time zone.
    TimeZone,
    /// A time span in Go's spelling: `10m0s`.
    Duration,
    /// A part of the machine's memory or a size: `80%`, `32GB`, bytes; 0 is no limit.
    MemoryLimit,
    /// A size of memory, stored in bytes: `128MB`.
    MemorySize,
    /// Hours and minutes, with an offset from UTC: `02:30 +0100`.
    TimeOfDay,
    /// Names of the planner's rules, with commas between them.
    Rules,
    /// The name of a log file; see [`is_log_file_name`].
    LogFile,
    /// A list of `FILE`, `TABLE` and `NONE`.
    LogOutput,
    /// Any of these storage engines, separated by commas. `columnar` is a synonym of `tiflash`.
    Engines(&'static [&'static str]),
    /// Names of system variables, separated by commas, or `*`. NULL is the empty list.
    VariableNames,
    /// Computed from the session's state; cannot be set.
    Computed,
}

impl Kind {
    /// The smallest and the largest number that the variable takes, in whole numbers.
    pub fn bounds(self) -> Option<(i64, u64)> {
        match self {
            Self::Int(min, max) => Some((min, u64::try_from(max).unwrap_or(0))),
            Self::Auto(_, max) => Some((-1, u64::try_from(max).unwrap_or(0))),
            Self::Unsigned(min) => Some((i64::try_from(min).unwrap_or(i64::MAX), u64::MAX)),
            Self::Float(min, max) | Self::Seconds(min, max) => Some((min as i64, max as u64)),
            _ => None,
        }
    }
}

/// One line of the table.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Definition {
    /// The name, in lower case.
    pub name: &'static str,
    /// Where it can be set.
    pub scope: Scope,
    /// Its type and bounds.
    pub kind: Kind,
    /// The built-in default.
    pub default: &'static str,
    /// Whether setting it changes behavior.
    pub effect: Effect,
}

impl Definition {
    /// Explains why a commonly used variable has no effect.
    pub fn reason(&self) -> Option<&'static str> {
        reasons::REASONS.iter().find(|(names, _)| names.contains(&self.name)).map(|(_, reason)| *reason)
    }

    /// The warning for setting a variable that has no effect.
    #[doc(hidden)]
    pub fn no_effect(&self) -> tidewater_types::Warning {
        let reason = self.reason().map(|reason| format!(". {reason}")).unwrap_or_default();
        let message = format!("setting {} has no effect in Tidewater{reason}", self.name);
        tidewater_types::Warning { level: tidewater_types::WarningLevel::Warning, code: 8144, message }
    }

    /// Whether SHOW VARIABLES lists it.
    pub fn is_listed(&self) -> bool {
        !HIDDEN.contains(&self.name)
    }
}

/// The number of a variable in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VariableId(usize);

impl VariableId {
    /// Returns the variable's definition.
    pub fn definition(self) -> &'static Definition {
        &definitions()[self.0]
    }

    /// Returns the variable's name, followed by its synonyms.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let name = self.definition().name;
        let aliases = ALIASES.iter().filter(move |(_, target)| *target == name);
        std::iter::once(name).chain(aliases.map(|(alias, _)| *alias))
    }
}

/// Finds a variable, following synonyms.
pub fn find(name: &str) -> Option<VariableId> {
    // Every statement asks for some, usually in lower case.
    static BY_NAME: LazyLock<HashMap<&str, VariableId, FixedState>> = LazyLock::new(|| {
        let synonyms = ALIASES.iter().filter_map(|(alias, name)| Some((*alias, find_exactly(name)?)));
        all().map(|(id, definition)| (definition.name, id)).chain(synonyms).collect()
    });
    BY_NAME.get(name).or_else(|| BY_NAME.get(name.to_ascii_lowercase().as_str())).copied()
}

fn find_exactly(name: &str) -> Option<VariableId> {
    definitions().binary_search_by_key(&name, |definition| definition.name).ok().map(VariableId)
}

/// 1193.
pub fn unknown(name: &str) -> SqlError {
    SqlError::new(ErrorCode::UnknownSystemVariable, format!("Unknown system variable '{name}'"))
}

/// All definitions in order of their names.
pub fn all() -> impl Iterator<Item = (VariableId, &'static Definition)> {
    definitions().iter().enumerate().map(|(index, definition)| (VariableId(index), definition))
}

/// The values of one scope.
#[derive(Debug, Clone)]
pub struct Values(Arc<Vec<Arc<str>>>);

impl Values {
    fn defaults() -> Self {
        Self(Arc::new(definitions().iter().map(|definition| Arc::from(definition.default)).collect()))
    }

    /// Returns the value of a variable.
    pub fn get(&self, id: VariableId) -> &Arc<str> {
        &self.0[id.0]
    }

    /// Returns the value of a variable, or an empty string if the name is unknown.
    pub fn by_name(&self, name: &str) -> &str {
        find(name).map_or("", |id| self.get(id))
    }

    fn set(&mut self, id: VariableId, value: &str) {
        if id.definition().effect == Effect::Absent {
            return;
        }
        let value: Arc<str> = Arc::from(value);
        let values = Arc::make_mut(&mut self.0);
        for alias in id.names().skip(1).filter_map(find_exactly) {
            values[alias.0] = Arc::clone(&value);
        }
        values[id.0] = value;
    }

    fn set_with_companion(&mut self, id: VariableId, value: &str) {
        self.set(id, value);
        if let Some((id, value)) = self.companion(id, value) {
            self.set(id, value);
        }
    }

    /// A character set brings its default collation along, and the reverse. So do the MySQL and TiDB switches of a log.
    pub fn companion(&self, id: VariableId, value: &str) -> Option<(VariableId, &'static str)> {
        let name = id.definition().name;
        for [mysql, tidb] in [["slow_query_log", "tidb_enable_slow_log"], ["general_log", "tidb_general_log"]]
        {
            if name == mysql || name == tidb {
                let other = if name == mysql { tidb } else { mysql };
                return Some((find(other)?, if value == "ON" { "ON" } else { "OFF" }));
            }
        }
        let (other, value) = if let Some(place) = name.strip_prefix("character_set_") {
            (["collation_", place].concat(), self.default_collation(Charset::from_name(value)?).name())
        } else {
            let place = name.strip_prefix("collation_")?;
            (["character_set_", place].concat(), Collation::from_name(value)?.charset().name())
        };
        Some((find(&other)?, value))
    }

    /// The collation that a character set has where none is named.
    pub fn default_collation(&self, charset: Charset) -> Collation {
        charset.default_collation_with(
            Collation::from_name(self.by_name("default_collation_for_utf8mb4"))
                .unwrap_or(Collation::Utf8mb4Bin),
        )
    }
}

/// The global values.
pub struct GlobalVariables(ArcSwap<GlobalState>);

#[derive(Clone)]
struct GlobalState {
    values: Values,
    /// What DEFAULT means on this server.
    defaults: Values,
    /// The parsed forms that new sessions begin with.
    hot: Hot,
    recording: GlobalRecording,
}

impl GlobalVariables {
    /// Creates the scope with its initial values.
    pub fn new(server_version: &str) -> Self {
        let mut values = Values::defaults();
        if let Some(id) = find("version") {
            values.set(id, server_version);
        }
        let hot = Hot::new(&values);
        let recording = GlobalRecording::new(&values, hot.recording);
        Self(ArcSwap::from_pointee(GlobalState { defaults: values.clone(), values, hot, recording }))
    }

    /// Returns the current values.
    pub fn values(&self) -> Values {
        self.0.load().values.clone()
    }

    /// Returns the value of a variable.
    pub fn get(&self, id: VariableId) -> Arc<str> {
        Arc::clone(self.0.load().values.get(id))
    }

    /// Whether a switch is on.
    pub fn is_on(&self, name: &str) -> bool {
        self.0.load().values.by_name(name) == "ON"
    }

    /// Whose writes the server takes; `None`: of all that may write.
    pub fn writes(&self) -> Option<Writes> {
        self.0.load().hot.writes
    }

    /// Whether this node and every store encrypt their files.
    #[doc(hidden)]
    pub fn is_encrypted(&self) -> bool {
        self.is_on(ENCRYPTION_VARIABLES[0])
    }

    /// Changes what [`Self::is_encrypted`] and the variables of encryption report.
    #[doc(hidden)]
    pub fn set_encrypted(&self, is_encrypted: bool) {
        if self.is_encrypted() != is_encrypted {
            for id in ENCRYPTION_VARIABLES.into_iter().filter_map(find) {
                self.set_default(id, if is_encrypted { "ON" } else { "OFF" });
            }
        }
    }

    /// Whether DDL waits for transactions.
    pub fn metadata_locks(&self) -> bool {
        self.0.load().hot.metadata_locks
    }

    /// Whether sessions share the plans of prepared statements.
    pub fn shares_plans(&self) -> bool {
        self.0.load().hot.shares_plans
    }

    /// The folder for spilled rows and their quota in bytes; `None` if statements may not spill.
    pub fn spilling(&self) -> Option<(Arc<std::path::Path>, u64)> {
        self.0.load().hot.spilling.clone()
    }

    /// Returns the settings of logs and statement statistics.
    #[inline]
    pub fn recording(&self) -> GlobalRecording {
        self.0.load().recording
    }

    /// What DEFAULT means.
    pub fn default_of(&self, id: VariableId) -> Arc<str> {
        Arc::clone(self.0.load().defaults.get(id))
    }

    /// Sets a value that went through [`check()`].
    pub fn set(&self, id: VariableId, value: &str) {
        // Earlier releases stored values for these, which must not appear to be in force.
        if !matches!(id.definition().effect, Effect::Refused | Effect::Reported) {
            self.change(|state| state.values.set_with_companion(id, value));
        }
    }

    /// Gives a variable another default than the table's. It has it as its value, too, unless it was set to something
    /// else.
    pub fn set_default(&self, id: VariableId, value: &str) {
        self.change(|state| {
            if state.values.get(id) == state.defaults.get(id) {
                state.values.set_with_companion(id, value);
            }
            state.defaults.set_with_companion(id, value);
        });
    }

    fn change(&self, change: impl Fn(&mut GlobalState)) {
        self.0.rcu(|before| {
            let mut state = GlobalState::clone(before);
            change(&mut state);
            for (id, definition) in all() {
                if !Arc::ptr_eq(state.values.get(id), before.values.get(id)) {
                    state.hot.refresh(definition.name, &state.values);
                }
            }
            state.recording = GlobalRecording::new(&state.values, state.hot.recording);
            state
        });
    }
}

/// The values of one session.
#[derive(Debug, Clone)]
pub struct SessionVariables {
    values: Values,
    /// Parsed forms.
    pub hot: Hot,
}

impl SessionVariables {
    /// Creates the scope with its initial values.
    pub fn new(global: &GlobalVariables) -> Self {
        let state = global.0.load();
        Self { values: state.values.clone(), hot: state.hot.clone() }
    }

    /// Returns the value of a variable.
    pub fn get(&self, id: VariableId) -> &Arc<str> {
        self.values.get(id)
    }

    /// Returns the current values.
    pub fn values(&self) -> &Values {
        &self.values
    }

    /// Returns the value of a variable, or an empty string if the name is unknown.
    pub fn by_name(&self, name: &str) -> &str {
        self.values.by_name(name)
    }

    /// Sets a value that went through [`check()`].
    pub fn set(&mut self, id: VariableId, value: &str) {
        if id.definition().effect == Effect::Reported {
            return;
        }
        self.values.set_with_companion(id, value);
        self.hot.refresh(id.definition().name, &self.values);
    }

    /// The collation of text for which only the charset is named.
    pub fn default_collation(&self, charset: Charset) -> Collation {
        charset.default_collation_with(self.hot.utf8mb4_collation)
    }

    /// Sets by name; for values that are known to be right.
    pub fn set_known(&mut self, name: &str, value: &str) {
        if let Some(id) = find(name) {
            self.set(id, value);
        }
    }
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use tidewater_types::Datum;

    #[test]
    fn names_are_unique_and_defaults_are_legal() {
        for pair in definitions().windows(2) {
            assert!(pair[0].name < pair[1].name, "{} is there twice", pair[0].name);
        }
        for definition in definitions() {
            let default = definition.default;
            let value = match definition.kind {
                Kind::Computed => continue,
                Kind::Int(..) | Kind::Auto(..) => Datum::Int(default.parse().expect(definition.name)),
                Kind::Unsigned(_) => Datum::UInt(default.parse().expect(definition.name)),
                Kind::Float(..) | Kind::Seconds(..) => Datum::Double(default.parse().expect(definition.name)),
                _ => Datum::Bytes(default.as_bytes().to_vec()),
            };
            let checked = check(definition, &value, default).expect(definition.name);
            assert!(checked.truncated.is_none(), "{}", definition.name);
            if !matches!(definition.kind, Kind::Seconds(..)) {
                assert_eq!(checked.value, default, "{}", definition.name);
            }
        }
    }

    /// Code names every variable that is said to work, so that a switch without a wire is noticed.
    #[test]
    fn what_works_is_read() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the folder of all crates");
        let mut code = String::new();
        for entry in std::fs::read_dir(crates).expect("the folder of all crates") {
            gather(&entry.expect("a crate").path().join("src"), &mut code);
        }
        let quoted: std::collections::HashSet<&str> = code.split('"').collect();
        let works = |definition: &&Definition| {
            definition.effect == Effect::Works && definition.kind != Kind::Computed
        };
        for definition in definitions().iter().filter(works) {
            // A character set and its collation are set together, and one of the two is read.
            let partner = definition.name.replacen("character_set_", "collation_", 1);
            let is_read = quoted.contains(definition.name) || quoted.contains(partner.as_str());
            assert!(is_read, "no code reads {}", definition.name);
        }
    }

    #[test]
    fn only_existing_features_read_on() {
        let global = GlobalVariables::new("");
        for (id, definition) in all() {
            match definition.effect {
                Effect::Works | Effect::AlwaysOn => {}
                Effect::Absent => {
                    global.set(id, "ON");
                    assert_eq!(&*global.get(id), "OFF", "{}", definition.name);
                }
                _ => {
                    let is_on = matches!(definition.default, "ON" | "YES");
                    assert!(!is_on || definition.reason().is_some(), "classify {}", definition.name);
                }
            }
        }
    }

    #[test]
    fn reasons_belong_to_variables_without_effect() {
        for name in reasons::REASONS.iter().flat_map(|(names, _)| *names) {
            assert_ne!(find(name).expect(name).definition().effect, Effect::Works, "{name}");
        }
    }

    fn gather(folder: &Path, code: &mut String) {
        for entry in std::fs::read_dir(folder).expect("a folder of sources") {
            let path = entry.expect("an entry").path();
            if path.is_dir() && !path.ends_with("definitions") {
                gather(&path, code);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                code.push_str(&std::fs::read_to_string(&path).expect("a source file"));
            }
        }
    }

    #[test]
    fn one_variable_may_have_two_names() {
        let global = GlobalVariables::new("8.0.11");
        let mut session = SessionVariables::new(&global);
        session.set_known("tx_isolation", "READ-COMMITTED");
        assert_eq!(session.by_name("transaction_isolation"), "READ-COMMITTED");
        assert_eq!(session.hot.isolation, Isolation::ReadCommitted);
        assert_eq!(global.get(find("transaction_isolation").expect("known")).as_ref(), "REPEATABLE-READ");
    }

    /// Every variable takes each of its sample values, in an order that differs from that of the table.
    #[test]
    fn parsed_values_follow_every_change() {
        let global = GlobalVariables::new("");
        let mut session = SessionVariables::new(&global);
        let mut variables: Vec<_> = all().collect();
        variables.sort_by_key(|(id, _)| id.0 * 7919 % 1009);
        for round in 0..3 {
            for (id, definition) in
                variables.iter().filter(|(_, own)| round == 0 || own.effect == Effect::Works)
            {
                let id = find(id.definition().name).expect("it is defined");
                let value = match definition.kind {
                    _ if round == 2 => definition.default.to_owned(),
                    Kind::Bool => ["ON", "OFF"][round].to_owned(),
                    Kind::Enum(words) => words[(round + 1) % words.len()].to_owned(),
                    Kind::Charset | Kind::CharsetOrNull => ["latin1", "gbk"][round].to_owned(),
                    Kind::Collation => ["utf8mb4_general_ci", "utf8mb4_0900_ai_ci"][round].to_owned(),
                    Kind::SqlMode => ["ANSI_QUOTES", ""][round].to_owned(),
                    Kind::TimeZone => ["+02:00", "SYSTEM"][round].to_owned(),
                    Kind::Text => ["one", "other"][round].to_owned(),
                    kind => match kind.bounds() {
                        Some((min, _)) => (min.max(0) + 1 + round as i64).to_string(),
                        None => continue,
                    },
                };
                global.set(id, &value);
                session.set(id, &value);
                let state = global.0.load();
                let parsed = format!("{:?}", Hot::new(&state.values));
                assert_eq!(format!("{:?}", state.hot), parsed, "global {} = {value}", definition.name);
                assert_eq!(format!("{:?}", session.hot), parsed, "session {} = {value}", definition.name);
            }
        }
    }

    #[test]
    fn a_charset_brings_its_collation() {
        let mut session = SessionVariables::new(&GlobalVariables::new(""));
        session.set_known("character_set_connection", "latin1");
        assert_eq!(session.by_name("collation_connection"), Charset::Latin1.default_collation().name());
        session.set_known("collation_connection", "utf8mb4_general_ci");
        assert_eq!(session.by_name("character_set_connection"), "utf8mb4");
    }

    #[test]
    fn a_servers_own_default_gives_way_to_what_was_set() {
        let global = GlobalVariables::new("");
        let id = find("max_connections").expect("known");
        global.set_default(id, "4096");
        assert_eq!(global.get(id).as_ref(), "4096");
        global.set(id, "10");
        global.set_default(id, "50");
        assert_eq!((global.get(id).as_ref(), global.default_of(id).as_ref()), ("10", "50"));
    }
}
