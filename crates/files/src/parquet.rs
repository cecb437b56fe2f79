//! Parquet. A scan reads only the columns that it needs, of the row groups whose statistics admit its conditions.
//!
//! `pruning` chooses the row groups. For each column, `decode` chooses between the path through text and the `direct`
//! one, which reads each `page` into a `batch`. A `filter` drops rows, and the rest become arrays.

mod batch;
mod decode;
mod direct;
mod estimate;
mod filter;
mod hybrid;
mod input;
mod page;
mod plain;
mod pruning;

use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use tidewater_chunk::Chunk;
use tidewater_expr::EvalContext;
use tidewater_resource::internal::memory::budget;
use tidewater_statement::StatementContext;
use tidewater_tabular::internal::parquet::{Conversion, Field, fields, read_metadata};
use tidewater_types::{ErrorCode, FieldType, SqlError, Warning};

use self::decode::{Decoder, LOSSES};
use self::filter::{Filter, Test};
use self::input::Input;
use crate::columns::parse_type;
use crate::distinct::Distinct;
use crate::scan::Request;
use crate::storage::Object;
use crate::table::{Chunks, Contents, Examined, Part};
use crate::{invalid, wrong_option};

/// Chunks are this many times longer than usual, because each has a fixed cost and may lose most rows to the filter.
const CHUNK_FACTOR: usize = 4;
/// About what the reader of a column holds: a page and a dictionary.
const COLUMN_BYTES: u64 = 2 << 20;

struct ParquetFile {
    object: Arc<dyn Object>,
    conversion: Conversion,
    /// The type that each field has in this file, which can be narrower than that of the table.
    types: Vec<FieldType>,
    /// Is read again if the table has other files, so that memory does not grow with their number.
    footer: Option<Arc<Footer>>,
}

struct Footer {
    metadata: ParquetMetaData,
    fields: Vec<Field>,
}

impl Footer {
    async fn read(object: &dyn Object) -> Result<Arc<Self>, SqlError> {
        let input = Input::footer(object).await?;
        let read = || -> Result<Self, tidewater_tabular::Error> {
            let metadata = read_metadata(&input)?;
            Ok(Self { fields: fields(&metadata)?, metadata })
        };
        guarded(|| read().map_err(|error| error.to_string()))
            .map(Arc::new)
            .map_err(|error| invalid(object.name(), error))
    }
}

/// The `parquet` crate panics on some damaged files.
fn guarded<T>(work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err("the file is damaged".to_owned()))
}

pub(crate) async fn examine(
    cx: &StatementContext,
    object: &Arc<dyn Object>,
    options: &[(String, String)],
    keeps_footer: bool,
) -> Result<Examined, SqlError> {
    let mut conversion = Conversion::default();
    conversion.time_zone = Some(cx.eval.time_zone.clone());
    for (name, value) in options.iter().filter(|(name, _)| name != "format") {
        if !conversion.set(name, value).map_err(wrong_option)? {
            return Err(wrong_option(format_args!("{name} does not apply to a query on Parquet")));
        }
    }
    let footer = Footer::read(&**object).await?;
    let (mut columns, mut names, mut warnings) = (Vec::new(), HashSet::new(), Vec::new());
    for field in &footer.fields {
        let mut name = field.name.clone();
        while !names.insert(name.to_lowercase()) {
            name += "_2";
        }
        if name != field.name {
            warnings.push(format!("the repeated column '{}' is named '{name}'", field.name));
        }
        // Text holds even a decimal of more than 65 digits.
        let typed = |sql| parse_type(sql, cx.eval.utf8mb4_collation);
        let field_type =
            typed(field.sql_type.as_deref().unwrap_or("LONGTEXT")).or_else(|_| typed("LONGTEXT"));
        columns.push((name, field_type.map_err(|reason| invalid(object.name(), reason))?));
    }
    let rows = footer.metadata.row_groups().iter().map(|group| u64::try_from(group.num_rows()).ok());
    let rows = rows.into_iter().try_fold(0_u64, |sum, rows| sum.checked_add(rows?));
    let rows = rows.ok_or_else(|| invalid(object.name(), "the file is damaged: invalid number of rows"))?;
    let types = columns.iter().map(|column| column.1.clone()).collect();
    let distinct = footer.fields.iter().map(|field| {
        let of_group =
            |group: &RowGroupMetaData| match field.flat.and_then(|(leaf, _)| group.columns().get(leaf)) {
                Some(chunk) => estimate::distinct(chunk),
                None => Distinct::new(group.num_rows().unsigned_abs(), None, None),
            };
        footer.metadata.row_groups().iter().map(of_group).fold(Distinct::default(), Distinct::merge)
    });
    let distinct = distinct.collect();
    let file =
        ParquetFile { object: Arc::clone(object), conversion, types, footer: keeps_footer.then_some(footer) };
    Ok(Examined { columns, rows, distinct, warnings, contents: Box::new(file) })
}

/// How one scan reads one file.
struct FileScan {
    object: Arc<dyn Object>,
    footer: Arc<Footer>,
    conversion: Conversion,
    request: Arc<Request>,
    tests: Vec<Test>,
    /// Discards the warnings of conditions, which the selection above the scan reports.
    quiet_eval: EvalContext,
    /// In step with the requested columns.
    sources: Vec<Option<Source>>,
    /// For each requested column, the counts of [`LOSSES`].
    losses: Mutex<Vec<[u64; 2]>>,
}

/// The field that holds a column.
#[derive(Clone, Copy)]
struct Source {
    field: usize,
    /// The field has the type of the column.
    is_exact: bool,
}

#[async_trait]
impl Contents for ParquetFile {
    async fn parts(
        &self,
        request: &Arc<Request>,
        fields: Vec<Option<usize>>,
    ) -> Result<Vec<Box<dyn Part>>, SqlError> {
        let footer = match &self.footer {
            Some(footer) => Arc::clone(footer),
            None => Footer::read(&*self.object).await?,
        };
        if footer.fields.len() != self.types.len() {
            return Err(invalid(self.object.name(), "the file has changed since the statement began"));
        }
        let sources = fields.into_iter().zip(&request.columns).map(|(field, column)| {
            field.map(|field| Source { field, is_exact: self.types[field] == column.1 })
        });
        let scan = Arc::new(FileScan {
            sources: sources.collect(),
            losses: Mutex::new(vec![[0; 2]; request.columns.len()]),
            object: Arc::clone(&self.object),
            conversion: self.conversion.clone(),
            request: Arc::clone(request),
            tests: filter::tests(&request.conditions),
            quiet_eval: EvalContext { warnings: Default::default(), ..request.eval.clone() },
            footer,
        });
        let (mut parts, mut first_row) = (Vec::<Box<dyn Part>>::new(), 1);
        for (index, group) in scan.footer.metadata.row_groups().iter().enumerate() {
            if group.num_rows() > 0 && pruning::may_match(&scan, group) {
                parts.push(Box::new(RowGroup { scan: Arc::clone(&scan), index, first_row }));
            }
            first_row += group.num_rows().unsigned_abs();
        }
        Ok(parts)
    }
}

struct RowGroup {
    scan: Arc<FileScan>,
    index: usize,
    /// Counted from 1 in the file.
    first_row: u64,
}

impl RowGroup {
    fn metadata(&self) -> &RowGroupMetaData {
        self.scan.footer.metadata.row_group(self.index)
    }

    /// The byte ranges of the column chunks that the scan reads.
    fn ranges(&self) -> impl Iterator<Item = std::ops::Range<u64>> {
        let leaves = self
            .scan
            .sources
            .iter()
            .flatten()
            .flat_map(|source| self.scan.footer.fields[source.field].leaves.clone());
        leaves.filter_map(|leaf| self.metadata().columns().get(leaf)).map(|chunk| {
            // Some writers store 0 for a dictionary that does not exist.
            let dictionary = chunk.dictionary_page_offset().filter(|offset| *offset > 0);
            let start = dictionary.unwrap_or(i64::MAX).min(chunk.data_page_offset()).unsigned_abs();
            let end = start.saturating_add(chunk.compressed_size().unsigned_abs());
            start.min(self.scan.object.size())..end.min(self.scan.object.size())
        })
    }
}

#[async_trait]
impl Part for RowGroup {
    fn memory_size(&self) -> usize {
        let limit = if self.scan.object.is_local() { COLUMN_BYTES } else { u64::MAX };
        self.ranges().map(|range| (range.end - range.start).min(limit) as usize).sum()
    }

    async fn open(self: Box<Self>) -> Result<Box<dyn Chunks>, SqlError> {
        let scan = &self.scan;
        let input = Arc::new(Input::open(&*scan.object, self.ranges().collect()).await?);
        let decoders = scan.request.columns.iter().zip(&scan.sources).map(|(column, source)| {
            guarded(|| Decoder::open(scan, &input, self.metadata(), column, *source)).map_err(|problem| {
                invalid(scan.object.name(), format_args!("column '{}': {problem}", column.0))
            })
        });
        let decoders: Vec<_> = decoders.collect::<Result<_, _>>()?;
        let row_bytes: usize = decoders.iter().map(Decoder::row_bytes).fold(1, usize::saturating_add);
        let chunk_bytes = budget().share(256, 1 << 20, 8 << 20) as usize;
        Ok(Box::new(GroupChunks {
            chunk_rows: (chunk_bytes / row_bytes).clamp(1, scan.request.chunk_rows * CHUNK_FACTOR),
            rows: self.first_row..self.first_row + self.metadata().num_rows().unsigned_abs(),
            scan: Arc::clone(scan),
            decoders,
            filter: Filter::new(&scan.tests),
        }))
    }
}

struct GroupChunks {
    scan: Arc<FileScan>,
    decoders: Vec<Decoder>,
    filter: Filter,
    /// Those that have not been read.
    rows: std::ops::Range<u64>,
    chunk_rows: usize,
}

impl Chunks for GroupChunks {
    fn next(&mut self, undecoded: &[usize]) -> Result<Option<Chunk>, SqlError> {
        let rows = (self.rows.end - self.rows.start).min(self.chunk_rows as u64);
        if rows == 0 {
            return Ok(None);
        }
        let (first, last, name) = (self.rows.start, self.rows.start + rows - 1, self.scan.object.name());
        let columns =
            self.decoders.iter_mut().zip(&self.scan.request.columns).map(|(decoder, (column, _))| {
                guarded(|| decoder.read(rows as usize)).map_err(|problem| {
                    invalid(name, format_args!("rows {first} to {last}: column '{column}': {problem}"))
                })
            });
        let columns: Vec<_> = columns.collect::<Result<_, _>>()?;
        self.rows.start += rows;
        let kept = self.filter.select(&self.scan.tests, &self.scan.quiet_eval, &columns, rows as usize);
        let arrays = (columns.into_iter().enumerate())
            .map(|(index, column)| column.into_array(kept.as_ref(), undecoded.contains(&index)));
        Ok(Some(Chunk::new(arrays.collect(), kept.as_ref().map_or(rows as usize, |kept| kept.len()))))
    }
}

impl Drop for GroupChunks {
    fn drop(&mut self) {
        let mut totals = self.scan.losses.lock();
        for (total, losses) in totals.iter_mut().zip(self.decoders.iter().map(Decoder::losses)) {
            *total = [total[0] + losses[0], total[1] + losses[1]];
        }
    }
}

impl Drop for FileScan {
    /// Reports the values that were changed, also if the statement did not read all rows.
    fn drop(&mut self) {
        for (losses, (column, _)) in self.losses.get_mut().iter().zip(&self.request.columns) {
            for (count, change) in losses.iter().zip(LOSSES).filter(|(count, _)| **count > 0) {
                let text = format!("{}: column '{column}': {count} {change}", self.object.name());
                self.request.eval.warnings.push(Warning::new(ErrorCode::UnknownError, text));
            }
        }
    }
}
