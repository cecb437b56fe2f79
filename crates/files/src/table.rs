//! The table of one location: its files and their combined columns.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, ExecContext};
use tidewater_planner::VirtualTableScan;
use tidewater_session::internal::FileSource;
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::columns::{Column, Union};
use crate::distinct::Distinct;
use crate::location::Location;
use crate::scan::{Request, Scan};
use crate::storage::{self, Object};
use crate::text;

/// MySQL's limit for a table.
const COLUMNS_MAX: usize = 4096;

/// What examining a file has shown.
pub(crate) struct Examined {
    pub(crate) columns: Vec<Column>,
    /// Can be an estimate, but is zero only if there are no rows.
    pub(crate) rows: u64,
    /// In step with `columns`. Empty if the format does not tell.
    pub(crate) distinct: Vec<Distinct>,
    pub(crate) warnings: Vec<String>,
    pub(crate) contents: Box<dyn Contents>,
}

/// The rows of a file in some format.
#[async_trait]
pub(crate) trait Contents: Send + Sync {
    /// Divides the file into parts, without those in which no row can match. `fields` has the file's own number for
    /// each requested column that it has.
    async fn parts(
        &self,
        request: &Arc<Request>,
        fields: Vec<Option<usize>>,
    ) -> Result<Vec<Box<dyn Part>>, SqlError>;
}

/// Rows that one worker reads.
#[async_trait]
pub(crate) trait Part: Send {
    /// The bytes of memory that it holds once it is open.
    fn memory_size(&self) -> usize;

    async fn open(self: Box<Self>) -> Result<Box<dyn Chunks>, SqlError>;
}

/// An open part.
pub(crate) trait Chunks: Send {
    /// Returns the next rows, or `None` at the end. The chunk is empty if all rows that were read fail a condition. The
    /// columns in `undecoded` may be dictionaries.
    fn next(&mut self, undecoded: &[usize]) -> Result<Option<Chunk>, SqlError>;
}

pub(crate) struct File {
    /// The position of each of its columns in the table.
    pub(crate) positions: Vec<usize>,
    pub(crate) contents: Box<dyn Contents>,
}

pub(crate) struct Table {
    pub(crate) columns: Vec<Column>,
    pub(crate) files: Vec<File>,
    rows: u64,
    /// In step with `columns`, unless no file has rows.
    distinct: Vec<Distinct>,
}

impl Table {
    pub(crate) async fn describe(cx: &StatementContext, location: &str) -> Result<Self, SqlError> {
        let Location { path, options } = Location::parse(location)?;
        let warn = |text: String| cx.warnings.push(Warning::new(ErrorCode::UnknownError, text));
        let (mut union, mut files, mut rows) = (Union::new(cx.eval.utf8mb4_collation), Vec::new(), 0_u64);
        let (mut columns_of_empty, mut distinct) = (None, Vec::<Distinct>::new());
        let objects = storage::find(cx, &path).await?;
        // Jobs that write many files leave markers and empty files among them.
        for object in objects.iter().filter(|object| object.size() > 0) {
            let examined = examine(cx, object, &options, objects.len() == 1).await?;
            examined.warnings.iter().for_each(|text| warn(format!("{}: {text}", object.name())));
            // A header alone says nothing about types.
            if examined.rows == 0 {
                columns_of_empty.get_or_insert(examined.columns);
                continue;
            }
            rows = rows.saturating_add(examined.rows);
            let positions = union.add(object.name(), &examined.columns);
            distinct.resize_with(union.columns.len(), Distinct::default);
            let unknown = std::iter::repeat(Distinct::new(examined.rows, None, None));
            for (position, own) in positions.iter().zip(examined.distinct.into_iter().chain(unknown)) {
                distinct[*position] = std::mem::take(&mut distinct[*position]).merge(own);
            }
            files.push(File { positions, contents: examined.contents });
            if union.columns.len() > COLUMNS_MAX {
                return Err(crate::invalid(object.name(), format_args!("more than {COLUMNS_MAX} columns")));
            }
        }
        union.warnings.into_iter().for_each(warn);
        let columns = if files.is_empty() { columns_of_empty.unwrap_or_default() } else { union.columns };
        if columns.is_empty() {
            return Err(crate::invalid(objects[0].name(), "the file is empty"));
        }
        Ok(Self { columns, files, rows, distinct })
    }
}

async fn examine(
    cx: &StatementContext,
    object: &Arc<dyn Object>,
    options: &[(String, String)],
    is_only_file: bool,
) -> Result<Examined, SqlError> {
    let is_parquet = match options.iter().rfind(|(name, _)| name == "format") {
        Some((_, format)) => format.eq_ignore_ascii_case("parquet"),
        // A header can begin with the same letters, but continues with a printable character.
        None => matches!(object.read(0..object.size().min(5)).await?[..],
            [b'P', b'A', b'R', b'1', next] if !next.is_ascii_graphic() && !next.is_ascii_whitespace()),
    };
    match (is_parquet, is_only_file) {
        (false, _) => text::examine(cx, object, options).await,
        #[cfg(feature = "parquet")]
        (true, _) => crate::parquet::examine(cx, object, options, is_only_file).await,
        #[cfg(not(feature = "parquet"))]
        (true, _) => Err(crate::invalid(object.name(), "this program was built without the feature parquet")),
    }
}

impl FileSource for Table {
    fn columns(&self) -> &[Column] {
        &self.columns
    }

    fn rows(&self) -> u64 {
        self.rows
    }

    fn distinct_values(&self, column: usize) -> Option<u64> {
        Some(self.distinct.get(column)?.count().max(1)).filter(|count| *count < self.rows)
    }

    fn scan(self: Arc<Self>, ctx: &ExecContext, plan: &VirtualTableScan) -> BoxedOperator {
        Box::new(Scan::new(self, ctx, plan))
    }
}
