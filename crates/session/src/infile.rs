//! `LOAD DATA LOCAL INFILE`, `LOAD STATS` and `PLAN REPLAYER LOAD`: the file comes from the client, through the server,
//! in pieces.

use tidewater_types::{ErrorDefinition, SqlError};

use crate::environment::Environment;
use crate::load_data::Loader;
use crate::result::StatementResult;

const LOCAL_FILES_DISABLED: ErrorDefinition = ErrorDefinition::new(
    3948,
    b"42000",
    "Loading local data is disabled; this must be enabled on both the client and server sides",
);

/// A load that waits for the client's file. The server asks the client for [`LocalInfile::file_name`], hands every
/// packet to [`Session::infile_data`](crate::Session::infile_data) and at the empty packet calls
/// [`Session::infile_finish`](crate::Session::infile_finish), which gives the OK. When feeding fails the server must
/// still read the client's packets to the end, and then sends the error.
///
/// The next command of the session undoes an atomic load that was not finished. Until then, the load keeps its locks.
pub struct LocalInfile {
    pub(crate) file_name: String,
    pub(crate) destination: Destination,
    /// The statement that ends with the file.
    pub(crate) running: Option<Box<crate::statement::RunningStatement>>,
}

// Part of the released API. Callers cannot observe the state of the running statement through this type.
impl std::panic::UnwindSafe for LocalInfile {}
impl std::panic::RefUnwindSafe for LocalInfile {}

/// What takes the pieces of a file.
pub(crate) enum Destination {
    Rows(Box<Loader>),
    Import(Box<dyn crate::extensions::PendingImport>),
    /// The file so far.
    Statistics(Vec<u8>),
    /// Likewise.
    Replay(Vec<u8>),
}

impl std::fmt::Debug for LocalInfile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalInfile").field("file_name", &self.file_name).finish_non_exhaustive()
    }
}

impl LocalInfile {
    /// Asks the client for a file, if both sides allow it.
    pub(crate) fn request(
        env: &Environment,
        name: &str,
        destination: Destination,
    ) -> Result<StatementResult, SqlError> {
        if env.db.global_variable("local_infile").as_deref() == Some("ON") && env.options.local_files {
            return Ok(StatementResult::LocalInfile(Self {
                file_name: name.to_owned(),
                destination,
                running: None,
            }));
        }
        Err(LOCAL_FILES_DISABLED.with(&[]))
    }

    /// The name as written in the statement.
    pub fn file_name(&self) -> &str {
        &self.file_name
    }
}
