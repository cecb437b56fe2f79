//! The options of `IMPORT INTO`. Those that describe the files belong to `tabular`.

use tidewater_parser::ast::Import;
use tidewater_schema::IfMissing;
use tidewater_statement::StatementContext;
use tidewater_tabular::Options;
use tidewater_types::{ErrorCode, SqlError};

const THREADS_MAX: usize = 16;
const REJECTED_ROWS_MAX: usize = 100_000;
/// The limit if only `rejected_file` is given.
const REJECTED_ROWS_DEFAULT: usize = 1000;

pub(crate) struct Settings {
    pub(crate) file: Options,
    pub(crate) if_missing: IfMissing,
    pub(crate) appends: bool,
    pub(crate) threads: usize,
    /// Absent if the first bad row is an error.
    pub(crate) rejected_rows_max: Option<usize>,
    pub(crate) rejected_file: Option<String>,
}

impl Settings {
    pub(crate) fn of(cx: &StatementContext, command: &Import) -> Result<Self, SqlError> {
        let cores = cx.services.compute.as_ref().map_or(1, |compute| compute.metrics().num_workers());
        let mut settings = Self {
            file: Options::default(),
            if_missing: IfMissing::Fail,
            appends: false,
            threads: cores.min(THREADS_MAX),
            rejected_rows_max: None,
            rejected_file: None,
        };
        settings.file.time_zone = Some(cx.eval.time_zone.clone());
        let format = command.format.iter().map(|format| ("format", format));
        for (name, value) in format.chain(command.options.iter().map(|(name, value)| (name.as_str(), value)))
        {
            settings.set(name, value).map_err(|reason| {
                SqlError::new(
                    ErrorCode::WrongArguments,
                    format!("Incorrect arguments to IMPORT INTO: {reason}"),
                )
            })?;
        }
        if settings.rejected_file.is_some() {
            settings.rejected_rows_max.get_or_insert(REJECTED_ROWS_DEFAULT);
        }
        settings.file.keep_rejected = settings.rejected_rows_max.is_some();
        Ok(settings)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let flag = || match value.to_ascii_lowercase().as_str() {
            "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            _ => Err(format!("{name} must be true or false")),
        };
        match (name, value.parse()) {
            ("create_table", _) => {
                self.if_missing = if flag()? { IfMissing::Create } else { IfMissing::Fail }
            }
            ("append", _) => self.appends = flag()?,
            // The session needs this one too, so it is read through `Import::is_preview`.
            ("preview", _) => _ = flag()?,
            ("thread", Ok(threads @ 1..=THREADS_MAX)) => self.threads = threads,
            ("thread", _) => return Err(format!("thread must be between 1 and {THREADS_MAX}")),
            ("max_rejected_rows", Ok(rows @ 0..=REJECTED_ROWS_MAX)) => self.rejected_rows_max = Some(rows),
            ("max_rejected_rows", _) => {
                return Err(format!("max_rejected_rows must be between 0 and {REJECTED_ROWS_MAX}"));
            }
            ("rejected_file", _) => self.rejected_file = Some(value.to_owned()),
            _ => self.file.set(name, value).map_err(|error| error.to_string())?,
        }
        Ok(())
    }
}
