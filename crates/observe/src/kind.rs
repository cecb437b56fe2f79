//! Types of statements, as MySQL's `Com_*` counters distinguish them.

use std::sync::LazyLock;

use tidewater_parser::ast::{
    ColumnarCommand, Command, ExplainTarget, GrantLevel, HandlerStatement, InsertSource, MaintainVerb,
    MaterializedViewAction, PluginCommand, ProgramKind, ShowKind, Statement, TableRef, XaCommand,
};

macro_rules! kinds {
    ($($kind:ident,)*) => {
        /// The type of a statement. Administrative statements that MySQL lacks are `AdminCommands` or `ShowOther`.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        #[allow(missing_docs, reason = "the variants are MySQL's names")]
        pub enum StatementKind {
            /// The text did not parse.
            #[default]
            Invalid,
            $($kind,)*
        }

        impl StatementKind {
            /// All types, in order of declaration.
            pub const ALL: &[Self] = &[Self::Invalid, $(Self::$kind,)*];
        }
    };
}

kinds! {
    AdminCommands, AlterDb, AlterEvent, AlterFunction, AlterProcedure, AlterSequence, AlterTable, AlterUser,
    AlterUserDefaultRole, Analyze, Begin, CallProcedure, ChangeDb, Check, Checksum, Commit, CreateDb, CreateEvent,
    CreateFunction, CreateIndex, CreateProcedure, CreateRole, CreateSequence, CreateTable, CreateTrigger, CreateUser,
    CreateView, DeallocSql, Delete, DeleteMulti, Do, DropDb, DropEvent, DropFunction, DropIndex, DropProcedure,
    DropRole, DropSequence, DropTable, DropTrigger, DropUser, DropView, EmptyQuery, ExecuteSql, ExplainOther, Flush,
    GetDiagnostics, Grant, GrantRoles, HaClose, HaOpen, HaRead, Help, Import, Insert, InsertSelect, Kill, Load,
    LockTables, Optimize, PrepareSql, ReleaseSavepoint, RenameTable, RenameUser, Repair, Replace, ReplaceSelect,
    Resignal, Revoke, RevokeAll, RevokeRoles, Rollback, RollbackToSavepoint, Savepoint, Select, SetOption,
    SetPassword, SetRole, ShowBinaryLogStatus, ShowBinlogs, ShowCharsets, ShowCollations, ShowCreateDb,
    ShowCreateEvent, ShowCreateFunc, ShowCreateProc, ShowCreateTable, ShowCreateTrigger, ShowCreateUser,
    ShowDatabases, ShowEngineLogs, ShowEngineMutex, ShowEngineStatus, ShowErrors, ShowEvents, ShowFields,
    ShowFunctionStatus, ShowGrants, ShowKeys, ShowOpenTables, ShowOther, ShowPlugins, ShowPrivileges,
    ShowProcedureStatus, ShowProcesslist, ShowProfile, ShowProfiles, ShowReplicaStatus, ShowReplicas, ShowStatus,
    ShowStorageEngines, ShowTableStatus, ShowTables, ShowTriggers, ShowVariables, ShowWarnings, Shutdown, Signal,
    Truncate, UnlockTables, Update, UpdateMulti, XaCommit, XaEnd, XaPrepare, XaRecover, XaRollback, XaStart,
}

impl StatementKind {
    /// Returns the name that follows `Com_` and `statement/sql/`.
    pub fn name(self) -> String {
        if self == Self::Invalid {
            return "error".to_owned();
        }
        let mut name = String::new();
        for letter in format!("{self:?}").chars() {
            if letter.is_ascii_uppercase() && !name.is_empty() {
                name.push('_');
            }
            name.push(letter.to_ascii_lowercase());
        }
        name
    }

    /// Returns [`Self::name`] without allocating.
    pub fn as_str(self) -> &'static str {
        static NAMES: LazyLock<Vec<String>> =
            LazyLock::new(|| StatementKind::ALL.iter().map(|kind| kind.name()).collect());
        &NAMES[self as usize]
    }

    /// Classifies a command.
    pub fn of_command(command: &Command) -> Self {
        match command {
            Command::Statement(statement) => Self::of(statement),
            Command::Export(_) => Self::Select,
            Command::ShowProfile(_) => Self::ShowProfile,
            Command::Plugin(PluginCommand::Flush(_)) => Self::Flush,
            Command::Import(_) => Self::Import,
            Command::ShowReplicas => Self::ShowReplicas,
            Command::Columnar(ColumnarCommand::SetDatabase(..)) => Self::AlterDb,
            Command::MaterializedView(command) => match command.action {
                MaterializedViewAction::Create(_) => Self::CreateView,
                MaterializedViewAction::Drop { .. } => Self::DropView,
                MaterializedViewAction::ShowCreate => Self::ShowCreateTable,
                MaterializedViewAction::Check => Self::AdminCommands,
                _ => Self::AlterTable,
            },
            Command::Columnar(_) => Self::AlterTable,
            Command::Xa(XaCommand::Commit(_) | XaCommand::CommitOnePhase(_)) => Self::XaCommit,
            Command::Xa(XaCommand::End(_) | XaCommand::Suspend(_)) => Self::XaEnd,
            Command::Xa(XaCommand::Prepare(_)) => Self::XaPrepare,
            Command::Xa(XaCommand::Recover { .. }) => Self::XaRecover,
            Command::Xa(XaCommand::Rollback(_)) => Self::XaRollback,
            Command::Xa(_) => Self::XaStart,
            _ => Self::AdminCommands,
        }
    }

    /// Classifies a statement. As in MySQL, EXPLAIN has the type of the statement that it explains.
    pub fn of(statement: &Statement) -> Self {
        match statement {
            Statement::Query(_) => Self::Select,
            Statement::Insert(insert) => match (insert.replace, &insert.source) {
                (false, InsertSource::Values(_)) => Self::Insert,
                (false, InsertSource::Query(_)) => Self::InsertSelect,
                (true, InsertSource::Values(_)) => Self::Replace,
                (true, InsertSource::Query(_)) => Self::ReplaceSelect,
            },
            Statement::Update(update) if matches!(update.tables[..], [TableRef::Table(_)]) => Self::Update,
            Statement::Update(_) => Self::UpdateMulti,
            Statement::Delete(delete) if delete.targets.is_empty() => Self::Delete,
            Statement::Delete(_) => Self::DeleteMulti,
            Statement::Show(show) => Self::of_show(&show.kind),
            Statement::Explain(explain) => match &explain.target {
                ExplainTarget::Statement(statement) => Self::of(statement),
                ExplainTarget::Connection(_) => Self::ExplainOther,
            },
            Statement::CreateProgram(program) => Self::of_program(program.kind).0,
            Statement::AlterProgram(program) => Self::of_program(program.kind).1,
            Statement::DropProgram(program) => Self::of_program(program.kind).2,
            Statement::MaintainTable(maintain) => match maintain.verb {
                MaintainVerb::Check => Self::Check,
                MaintainVerb::Checksum => Self::Checksum,
                MaintainVerb::Optimize => Self::Optimize,
                MaintainVerb::Repair => Self::Repair,
            },
            Statement::Handler(HandlerStatement::Open(..)) => Self::HaOpen,
            Statement::Handler(HandlerStatement::Read(_)) => Self::HaRead,
            Statement::Handler(HandlerStatement::Close(_)) => Self::HaClose,
            Statement::Signal(signal) if signal.again => Self::Resignal,
            Statement::DropUser(drop) if drop.role => Self::DropRole,
            Statement::Revoke(revoke)
                if revoke.level == GrantLevel::Global
                    && matches!(&revoke.privileges[..], [all, _grant_option] if all.name.starts_with("ALL")) =>
            {
                Self::RevokeAll
            }
            Statement::LoadData(_) => Self::Load,
            Statement::Call(_) => Self::CallProcedure,
            Statement::Do(_) => Self::Do,
            Statement::CreateDatabase(_) => Self::CreateDb,
            Statement::AlterDatabase(_) => Self::AlterDb,
            Statement::DropDatabase(_) => Self::DropDb,
            Statement::CreateTable(_) => Self::CreateTable,
            Statement::AlterTable(_) => Self::AlterTable,
            Statement::DropTable(_) => Self::DropTable,
            Statement::TruncateTable(_) => Self::Truncate,
            Statement::RenameTable(_) => Self::RenameTable,
            Statement::CreateIndex(_) => Self::CreateIndex,
            Statement::DropIndex(_) => Self::DropIndex,
            Statement::CreateView(_) => Self::CreateView,
            Statement::DropView(_) => Self::DropView,
            Statement::CreateSequence(_) => Self::CreateSequence,
            Statement::AlterSequence(_) => Self::AlterSequence,
            Statement::DropSequence(_) => Self::DropSequence,
            Statement::Signal(_) => Self::Signal,
            Statement::GetDiagnostics(_) => Self::GetDiagnostics,
            Statement::CreateUser(_) => Self::CreateUser,
            Statement::AlterUser(_) => Self::AlterUser,
            Statement::DropUser(_) => Self::DropUser,
            Statement::RenameUser(_) => Self::RenameUser,
            Statement::CreateRole(_) => Self::CreateRole,
            Statement::Grant(_) => Self::Grant,
            Statement::GrantRole(_) => Self::GrantRoles,
            Statement::Revoke(_) => Self::Revoke,
            Statement::RevokeRole(_) => Self::RevokeRoles,
            Statement::SetRole(_) => Self::SetRole,
            Statement::SetDefaultRole(_) => Self::AlterUserDefaultRole,
            Statement::SetPassword(_) => Self::SetPassword,
            Statement::Set(_) | Statement::SetTransaction(_) => Self::SetOption,
            Statement::Use(_) => Self::ChangeDb,
            Statement::DescribeTable(_) => Self::ShowFields,
            Statement::Help(_) => Self::Help,
            Statement::Begin(_) => Self::Begin,
            Statement::Commit(_) => Self::Commit,
            Statement::Rollback(_) => Self::Rollback,
            Statement::Savepoint(_) => Self::Savepoint,
            Statement::RollbackToSavepoint(_) => Self::RollbackToSavepoint,
            Statement::ReleaseSavepoint(_) => Self::ReleaseSavepoint,
            Statement::LockTables(_) => Self::LockTables,
            Statement::UnlockTables => Self::UnlockTables,
            Statement::Prepare(_) => Self::PrepareSql,
            Statement::Execute(_) => Self::ExecuteSql,
            Statement::Deallocate(_) => Self::DeallocSql,
            Statement::Kill(_) => Self::Kill,
            Statement::Analyze(_) => Self::Analyze,
            Statement::Flush(_) => Self::Flush,
            Statement::Shutdown => Self::Shutdown,
            Statement::Empty => Self::EmptyQuery,
            Statement::Admin(_)
            | Statement::ChangePolicy(_)
            | Statement::SplitTable(_)
            | Statement::CreateBinding(_)
            | Statement::DropBinding(_)
            | Statement::SetBinding(_)
            | Statement::AlterStats(_)
            | Statement::LoadStats(_)
            | Statement::Tuning(_) => Self::AdminCommands,
        }
    }

    /// Returns the types of CREATE, ALTER and DROP.
    fn of_program(kind: ProgramKind) -> (Self, Self, Self) {
        match kind {
            ProgramKind::Procedure => (Self::CreateProcedure, Self::AlterProcedure, Self::DropProcedure),
            ProgramKind::Function => (Self::CreateFunction, Self::AlterFunction, Self::DropFunction),
            ProgramKind::Event => (Self::CreateEvent, Self::AlterEvent, Self::DropEvent),
            ProgramKind::Trigger => (Self::CreateTrigger, Self::Invalid, Self::DropTrigger),
        }
    }

    fn of_show(kind: &ShowKind) -> Self {
        match kind {
            ShowKind::Engine { what, .. } if what.eq_ignore_ascii_case("MUTEX") => Self::ShowEngineMutex,
            ShowKind::Engine { what, .. } if what.eq_ignore_ascii_case("LOGS") => Self::ShowEngineLogs,
            ShowKind::Engine { .. } => Self::ShowEngineStatus,
            ShowKind::Databases => Self::ShowDatabases,
            ShowKind::Tables { .. } => Self::ShowTables,
            ShowKind::OpenTables { .. } => Self::ShowOpenTables,
            ShowKind::TableStatus { .. } => Self::ShowTableStatus,
            ShowKind::Columns { .. } => Self::ShowFields,
            ShowKind::Indexes { .. } => Self::ShowKeys,
            ShowKind::CreateTable(_) | ShowKind::CreateView(_) => Self::ShowCreateTable,
            ShowKind::CreateDatabase { .. } => Self::ShowCreateDb,
            ShowKind::CreateUser(_) => Self::ShowCreateUser,
            ShowKind::CreateProcedure(_) => Self::ShowCreateProc,
            ShowKind::CreateFunction(_) => Self::ShowCreateFunc,
            ShowKind::CreateTrigger(_) => Self::ShowCreateTrigger,
            ShowKind::CreateEvent(_) => Self::ShowCreateEvent,
            ShowKind::Variables { .. } => Self::ShowVariables,
            ShowKind::Status { .. } => Self::ShowStatus,
            ShowKind::Warnings { .. } => Self::ShowWarnings,
            ShowKind::Errors { .. } => Self::ShowErrors,
            ShowKind::WarningCount | ShowKind::ErrorCount => Self::Select,
            ShowKind::Engines => Self::ShowStorageEngines,
            ShowKind::Charset => Self::ShowCharsets,
            ShowKind::Collation => Self::ShowCollations,
            ShowKind::ProcessList { .. } => Self::ShowProcesslist,
            ShowKind::Grants { .. } => Self::ShowGrants,
            ShowKind::Privileges => Self::ShowPrivileges,
            ShowKind::Plugins => Self::ShowPlugins,
            ShowKind::Triggers { .. } => Self::ShowTriggers,
            ShowKind::Events { .. } => Self::ShowEvents,
            ShowKind::ProcedureStatus => Self::ShowProcedureStatus,
            ShowKind::FunctionStatus => Self::ShowFunctionStatus,
            ShowKind::Profiles => Self::ShowProfiles,
            ShowKind::Profile => Self::ShowProfile,
            ShowKind::MasterStatus => Self::ShowBinaryLogStatus,
            ShowKind::BinaryLogs => Self::ShowBinlogs,
            ShowKind::ReplicaStatus => Self::ShowReplicaStatus,
            _ => Self::ShowOther,
        }
    }

    /// Maps the forms of a statement that involve several tables to its simple form.
    pub(crate) fn simple_form(self) -> Self {
        match self {
            Self::InsertSelect => Self::Insert,
            Self::ReplaceSelect => Self::Replace,
            Self::UpdateMulti => Self::Update,
            Self::DeleteMulti => Self::Delete,
            other => other,
        }
    }

    /// Whether `log_slow_admin_statements` applies.
    pub(crate) fn is_maintenance(self) -> bool {
        matches!(
            self,
            Self::AlterTable
                | Self::Analyze
                | Self::Check
                | Self::CreateIndex
                | Self::DropIndex
                | Self::Optimize
                | Self::Repair
        )
    }
}
