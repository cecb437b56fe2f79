//! CSV and JSON Lines. A file is read twice: once to find types that hold all its values, and once by the scan.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::{Chunk, ChunkBuilder};
use tidewater_statement::StatementContext;
use tidewater_tabular::{Batch, Error, Expected, Kind, Options, Reader};
use tidewater_types::{FieldType, SqlError};

use crate::columns::parse_type;
use crate::convert::Converter;
use crate::scan::Request;
use crate::storage::Object;
use crate::table::{Chunks, Contents, Examined, Part};
use crate::{blocking, invalid, wrong_option};

/// About what a reader and its batch hold.
const READER_BYTES: usize = 2 << 20;

#[derive(Clone)]
struct TextFile {
    object: Arc<dyn Object>,
    /// With everything that the first reading has shown.
    options: Arc<Options>,
}

pub(crate) async fn examine(
    cx: &StatementContext,
    object: &Arc<dyn Object>,
    given: &[(String, String)],
) -> Result<Examined, SqlError> {
    let mut options = Options::default();
    given.iter().try_for_each(|(name, value)| options.set(name, value)).map_err(wrong_option)?;
    let (file, again, object) = (object.open().await?, object.open().await?, Arc::clone(object));
    let (interrupt, collation) = (cx.interrupt.clone(), cx.eval.utf8mb4_collation);
    blocking(move || {
        let (failed, is_cancelled) =
            (|error: Error| invalid(object.name(), error), || interrupt.check().is_err());
        let mut reader =
            Reader::open_cancellable(file, &options, Expected::Unknown, &is_cancelled).map_err(failed)?;
        let columns = reader.infer_columns(&is_cancelled).map_err(failed)?.into_iter().map(|(name, sql)| {
            Ok((name, parse_type(&sql, collation).map_err(|reason| invalid(object.name(), reason))?))
        });
        let columns = columns.collect::<Result<_, SqlError>>()?;
        let (options, warnings) = (reader.settled_options(), reader.layout().warnings.clone());
        let first = Reader::open_cancellable(again, &options, Expected::Unknown, &|| false)
            .and_then(|mut reader| reader.next_batch());
        let rows = first.map_err(failed)?.map_or(0, |batch| estimate_rows(&batch, object.size()));
        let contents = Box::new(TextFile { object, options: Arc::new(options) });
        Ok(Examined { columns, rows, distinct: Vec::new(), warnings, contents })
    })
    .await
}

/// Extrapolates from the first rows. The result is too low for a compressed file.
fn estimate_rows(first: &Batch, file_bytes: u64) -> u64 {
    let fields = first.rows().flat_map(|(_, fields)| fields);
    let bytes: usize = fields.map(|field| field.map_or(0, <[u8]>::len) + 1).sum();
    let rows = first.rows().len() as u64;
    rows.max(file_bytes.saturating_mul(rows) / bytes.max(1) as u64)
}

#[async_trait]
impl Contents for TextFile {
    async fn parts(
        &self,
        request: &Arc<Request>,
        fields: Vec<Option<usize>>,
    ) -> Result<Vec<Box<dyn Part>>, SqlError> {
        Ok(vec![Box::new(TextPart { file: self.clone(), request: Arc::clone(request), fields })])
    }
}

/// A quoted field can contain line ends, so a file cannot be divided without reading it.
struct TextPart {
    file: TextFile,
    request: Arc<Request>,
    fields: Vec<Option<usize>>,
}

#[async_trait]
impl Part for TextPart {
    fn memory_size(&self) -> usize {
        READER_BYTES
    }

    async fn open(self: Box<Self>) -> Result<Box<dyn Chunks>, SqlError> {
        let Self { file: TextFile { object, options }, request, fields } = *self;
        let reader = Reader::open_cancellable(object.open().await?, &options, Expected::Unknown, &|| false);
        let reader = reader.map_err(|error| invalid(object.name(), error))?;
        let output = |target: &Option<usize>| {
            let output = fields.iter().position(|field| field.is_some() && field == target)?;
            let column = &request.columns[output];
            Some((output, Kind::of(&column.1), Converter::new(column, &request.eval.time_zone)))
        };
        Ok(Box::new(TextChunks {
            outputs: reader.layout().targets.iter().map(output).collect(),
            missing: (0..fields.len()).filter(|output| fields[*output].is_none()).collect(),
            types: request.columns.iter().map(|column| column.1.clone()).collect(),
            rest: Chunk::rows_only(0),
            chunk_rows: request.chunk_rows,
            object,
            reader,
        }))
    }
}

struct TextChunks {
    object: Arc<dyn Object>,
    reader: Reader,
    /// For each field of a record, its place in the chunk.
    outputs: Vec<Option<(usize, Kind, Converter)>>,
    /// The requested columns that the file lacks.
    missing: Vec<usize>,
    types: Vec<FieldType>,
    /// The rows of the last batch that have not been returned.
    rest: Chunk,
    chunk_rows: usize,
}

impl TextChunks {
    fn convert(&mut self, batch: &Batch) -> Result<Chunk, SqlError> {
        let (rows, notation) = (batch.rows().len(), &self.reader.layout().notation);
        let mut builder = ChunkBuilder::new(&self.types, rows);
        let columns = builder.columns_mut();
        for (line, fields) in batch.rows() {
            for (field, output) in fields.zip(&mut self.outputs) {
                let Some((output, kind, converter)) = output else { continue };
                let value = field.map_or(Ok(None), |field| notation.normalize(*kind, field));
                value.and_then(|value| converter.append(value.as_deref(), &mut columns[*output])).map_err(
                    |problem| {
                        invalid(
                            self.object.name(),
                            format_args!("line {line}: column '{}': {problem}", converter.column.0),
                        )
                    },
                )?;
            }
            self.missing.iter().for_each(|output| columns[*output].append_null());
        }
        builder.add_rows(rows);
        Ok(builder.finish())
    }
}

impl Chunks for TextChunks {
    fn next(&mut self, _: &[usize]) -> Result<Option<Chunk>, SqlError> {
        while self.rest.is_empty() {
            let batch = self.reader.next_batch().map_err(|error| invalid(self.object.name(), error))?;
            let Some(batch) = batch else { return Ok(None) };
            self.rest = self.convert(&batch)?;
        }
        let rows = self.rest.num_rows().min(self.chunk_rows);
        let chunk = self.rest.slice(0, rows);
        self.rest = self.rest.slice(rows, self.rest.num_rows() - rows);
        Ok(Some(chunk))
    }
}
