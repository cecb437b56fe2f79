//! Statements on materialized views.

use super::{Ident, IndexDef, ObjectName, Query, UserName};

/// A statement on a materialized view.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MaterializedViewCommand {
    /// The view.
    pub name: ObjectName,
    /// What to do with it.
    pub action: MaterializedViewAction,
}

/// What a [`MaterializedViewCommand`] does.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum MaterializedViewAction {
    /// `CREATE MATERIALIZED VIEW`.
    Create(Box<CreateMaterializedView>),
    /// `ALTER MATERIALIZED VIEW`.
    Alter(MaterializedViewOptions),
    /// `DROP MATERIALIZED VIEW`.
    Drop {
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// `REFRESH MATERIALIZED VIEW`.
    Refresh {
        /// `COMPLETE`.
        is_complete: bool,
    },
    /// `SHOW CREATE MATERIALIZED VIEW`.
    ShowCreate,
    /// `ADMIN CHECK MATERIALIZED VIEW`.
    Check,
}

/// The clauses of `CREATE MATERIALIZED VIEW`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct CreateMaterializedView {
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// `DEFINER`; `None` is the current user.
    pub definer: Option<UserName>,
    /// The names of the columns, if they are listed.
    pub columns: Vec<Ident>,
    /// The indexes that follow them. None is unique.
    pub indexes: Vec<IndexDef>,
    /// The `REFRESH` and `QUERY REWRITE` clauses.
    pub options: MaterializedViewOptions,
    /// `SETTINGS`: the variables in which the view differs from the session, with their values.
    pub settings: Vec<(&'static str, String)>,
    /// The query.
    pub query: Query,
}

/// The `REFRESH` and `QUERY REWRITE` clauses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MaterializedViewOptions {
    /// `FAST` or `COMPLETE`.
    pub is_fast: Option<bool>,
    /// When to refresh.
    pub timing: Option<RefreshTiming>,
    /// `ENABLE` or `DISABLE QUERY REWRITE`.
    pub allows_rewrite: Option<bool>,
}

/// When a materialized view is refreshed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RefreshTiming {
    /// `CONTINUOUS`.
    Continuous,
    /// `ON DEMAND`.
    OnDemand,
    /// `EVERY`, in seconds.
    Every(u64),
}
