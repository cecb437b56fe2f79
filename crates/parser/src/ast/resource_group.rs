//! Statements on resource groups and the watch list of runaway queries. Group names are in lower case.

/// A statement on resource groups.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResourceCommand {
    /// `CREATE RESOURCE GROUP`.
    Create(GroupChange),
    /// `ALTER RESOURCE GROUP`.
    Alter(GroupChange),
    /// `DROP RESOURCE GROUP`, which has no options.
    Drop(GroupChange),
    /// `SET RESOURCE GROUP name`.
    Set(String),
    /// `SHOW CREATE RESOURCE GROUP name`.
    ShowCreate(String),
    /// `QUERY WATCH ADD`.
    AddWatch(AddWatch),
    /// `QUERY WATCH REMOVE id`.
    RemoveWatch(u64),
    /// `QUERY WATCH REMOVE RESOURCE GROUP name`.
    RemoveWatches(WatchArgument),
}

/// A group and the options that a statement specifies for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupChange {
    /// The group.
    pub name: String,
    /// `IF EXISTS` or `IF NOT EXISTS`.
    pub is_conditional: bool,
    /// `RU_PER_SEC`; the inner `None` is `UNLIMITED`.
    pub ru_per_sec: Option<Option<u64>>,
    /// `LOW`, `MEDIUM` or `HIGH`.
    pub priority: Option<&'static str>,
    /// `OFF`, `MODERATED` or `UNLIMITED`.
    pub burstable: Option<&'static str>,
    /// `QUERY_LIMIT`; the inner `None` removes it.
    pub query_limit: Option<Option<QueryLimitOptions>>,
    /// `BACKGROUND`; the inner `None` removes it.
    pub background: Option<Option<BackgroundOptions>>,
}

/// The contents of `QUERY_LIMIT = (...)`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryLimitOptions {
    /// `EXEC_ELAPSED`, a duration such as `1m30s`.
    pub exec_elapsed: Option<String>,
    /// `PROCESSED_KEYS`.
    pub processed_keys: Option<u64>,
    /// `RU`.
    pub request_units: Option<u64>,
    /// `ACTION`.
    pub action: Option<RunawayAction>,
    /// `EXACT`, `SIMILAR` or `PLAN`, and the duration unless it is unlimited.
    pub watch: Option<(&'static str, Option<String>)>,
}

/// What happens to a runaway query.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RunawayAction {
    /// `DRYRUN`.
    DryRun,
    /// `COOLDOWN`.
    Cooldown,
    /// `KILL`.
    Kill,
    /// `SWITCH_GROUP(name)`.
    SwitchGroup(String),
}

/// The contents of `BACKGROUND = (...)`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackgroundOptions {
    /// `TASK_TYPES`, separated by commas.
    pub task_types: Option<String>,
    /// `UTILIZATION_LIMIT`, in percent.
    pub utilization_limit: Option<u64>,
}

/// The options of `QUERY WATCH ADD`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AddWatch {
    /// `RESOURCE GROUP`.
    pub group: Option<WatchArgument>,
    /// `ACTION`.
    pub action: Option<RunawayAction>,
    /// `EXACT`, `SIMILAR` or `PLAN`.
    pub kind: &'static str,
    /// Whether `subject` is a digest instead of a statement.
    pub is_digest: bool,
    /// What to watch for.
    pub subject: WatchArgument,
}

/// A value in `QUERY WATCH`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchArgument {
    /// The value, or the name of the user variable that holds it.
    pub text: String,
    /// Whether `text` names a user variable.
    pub is_variable: bool,
}
