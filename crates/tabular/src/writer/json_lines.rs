//! Writes one JSON object in each line.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};

use super::{OutputType, RowSink};
use crate::Error;

pub(super) struct JsonSink {
    output: BufWriter<Box<dyn Write + Send>>,
    columns: Vec<(String, OutputType)>,
}

impl JsonSink {
    pub(super) fn new(
        output: Box<dyn Write + Send>,
        columns: Vec<(String, OutputType)>,
    ) -> Result<Self, Error> {
        let mut names = BTreeSet::new();
        if let Some((name, _)) = columns.iter().find(|(name, _)| !names.insert(name.clone())) {
            return Err(Error::File(format!(
                "two columns are named '{name}', but JSON keys must differ; use an alias"
            )));
        }
        Ok(Self { output: BufWriter::new(output), columns })
    }
}

impl RowSink for JsonSink {
    fn write(&mut self, row: &[Option<Vec<u8>>]) -> Result<(), Error> {
        let output = &mut self.output;
        output.write_all(b"{")?;
        for (index, (value, (name, kind))) in row.iter().zip(&self.columns).enumerate() {
            output.write_all(if index > 0 { b"," } else { b"" })?;
            write_string(output, name)?;
            output.write_all(b":")?;
            let unwritable = |problem: &str| Error::File(format!("column '{name}' has {problem}"));
            match (value.as_deref(), kind) {
                (None, _) => output.write_all(b"null")?,
                (Some(bytes), OutputType::Binary) => write!(output, r#""\\x{}""#, hex::encode(bytes))?,
                (Some(b"null"), OutputType::Json) => {
                    return Err(unwritable(
                        "a JSON null, which JSON Lines cannot tell from NULL; use CSV or Parquet",
                    ));
                }
                // A line end in a document can only be white space.
                (Some(text), OutputType::Json) => {
                    text.split(|byte| matches!(byte, b'\r' | b'\n'))
                        .try_for_each(|part| output.write_all(part))?;
                }
                (
                    Some(text),
                    OutputType::Int
                    | OutputType::UInt
                    | OutputType::Float
                    | OutputType::Double
                    | OutputType::Decimal(..),
                ) => {
                    // JSON forbids the leading zeros of ZEROFILL.
                    let zeros =
                        text.windows(2).take_while(|pair| matches!(pair, [b'0', b'0'..=b'9'])).count();
                    output.write_all(&text[zeros..])?;
                }
                (Some(text), _) => {
                    write_string(
                        output,
                        std::str::from_utf8(text).map_err(|_| unwritable("text that is not UTF-8"))?,
                    )?;
                }
            }
        }
        Ok(output.write_all(b"}\n")?)
    }

    fn finish(mut self: Box<Self>) -> Result<(), Error> {
        Ok(self.output.flush()?)
    }
}

fn write_string(output: &mut impl Write, text: &str) -> io::Result<()> {
    match text.strip_prefix(r"\x") {
        // The usual escape of this backslash would make the string look like a binary value.
        Some(rest) => write!(output, r#""\u005cx{}"#, &serde_json::to_string(rest)?[1..]),
        None => Ok(serde_json::to_writer(output, text)?),
    }
}
