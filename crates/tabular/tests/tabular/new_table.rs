//! Reads a file as `create_table` does: once for the types, and again for the values.

use std::fs::File;

use tidewater_tabular::{Error, Expected, Kind, Reader};

use crate::{options, temporary};

#[derive(Debug)]
pub struct NewTable {
    pub names: Vec<String>,
    pub types: Vec<String>,
    pub rows: Vec<Vec<Option<Vec<u8>>>>,
    pub warnings: String,
}

impl NewTable {
    pub fn of(content: impl AsRef<[u8]>) -> Self {
        Self::with(content, &[]).unwrap()
    }

    pub fn with(content: impl AsRef<[u8]>, settings: &[(&str, &str)]) -> Result<Self, String> {
        Self::read(temporary(content.as_ref()), settings).map_err(|error| error.to_string())
    }

    pub fn read(file: File, settings: &[(&str, &str)]) -> Result<Self, Error> {
        let mut first = Reader::open(file.try_clone()?, &options(settings), Expected::Unknown)?;
        let (names, types): (Vec<_>, Vec<_>) = first.infer_columns(&|| false)?.into_iter().unzip();
        let (mut reader, mut rows) =
            (Reader::open(file, &first.settled_options(), Expected::Unknown)?, Vec::new());
        while let Some(batch) = reader.next_batch()? {
            for (line, fields) in batch.rows() {
                let convert = |(field, sql_type): (Option<&[u8]>, &String)| match field {
                    Some(field) => {
                        Ok(reader.layout().notation.normalize(kind(sql_type), field)?.map(Vec::from))
                    }
                    None => Ok(None),
                };
                let row: Result<_, String> = fields.zip(&types).map(convert).collect();
                rows.push(row.map_err(|problem| Error::Line(line, problem))?);
            }
        }
        Ok(Self { names, types, rows, warnings: first.layout().warnings.join("\n") })
    }

    /// Returns the rows as `a|b / c|d`.
    pub fn text(&self) -> String {
        let cell = |value: &Option<Vec<u8>>| {
            String::from_utf8_lossy(value.as_deref().unwrap_or(b"NULL")).into_owned()
        };
        Vec::from_iter(self.rows.iter().map(|row| Vec::from_iter(row.iter().map(cell)).join("|"))).join(" / ")
    }

    /// An empty text requires that there is no warning.
    #[track_caller]
    pub fn assert_warns(&self, text: &str) {
        assert!(
            self.warnings.contains(text) && self.warnings.is_empty() == text.is_empty(),
            "{text:?}: {self:?}"
        );
    }
}

pub fn kind(sql_type: &str) -> Kind {
    match sql_type.split(['(', ' ']).next().unwrap() {
        "BOOLEAN" => Kind::Boolean,
        "BIGINT" | "INT" => Kind::Integer,
        "DECIMAL" | "DOUBLE" => Kind::Number,
        "DATE" | "DATETIME" => Kind::Date,
        "TIME" => Kind::Time,
        "JSON" => Kind::Json,
        "LONGBLOB" => Kind::Binary,
        "VARCHAR" | "LONGTEXT" => Kind::Text,
        other => panic!("unexpected type {other}"),
    }
}
