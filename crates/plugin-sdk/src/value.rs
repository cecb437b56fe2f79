//! SQL values and their encoding.

use std::borrow::Cow;

const NULL: u8 = 0;
const INT: u8 = 1;
const DOUBLE: u8 = 2;
const BYTES: u8 = 3;

/// An argument or result of a function.
#[derive(Debug, Clone, PartialEq)]
pub enum Value<'a> {
    /// NULL, of any type.
    Null,
    /// The type `int`.
    Int(i64),
    /// The type `double`.
    Double(f64),
    /// The type `bytes`, or `text` in UTF-8.
    Bytes(Cow<'a, [u8]>),
}

impl<'a> Value<'a> {
    /// Returns the text, or `None` for NULL, a number or invalid UTF-8.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::Bytes(bytes) = self { std::str::from_utf8(bytes).ok() } else { None }
    }

    /// Appends a tag and the little-endian content: 0 for NULL, 1 and an `i64`, 2 and an `f64`, or 3, a `u32` length
    /// and the bytes.
    pub fn encode(&self, output: &mut Vec<u8>) {
        match self {
            Self::Null => output.push(NULL),
            Self::Int(number) => {
                output.push(INT);
                output.extend_from_slice(&number.to_le_bytes());
            }
            Self::Double(number) => {
                output.push(DOUBLE);
                output.extend_from_slice(&number.to_le_bytes());
            }
            Self::Bytes(bytes) => {
                output.push(BYTES);
                output.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
                output.extend_from_slice(bytes);
            }
        }
    }

    /// Decodes values up to the end of the input or the first malformed one.
    pub fn decode_all(mut input: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let value;
            (value, input) = Self::decode(input)?;
            Some(value)
        })
    }

    fn decode(input: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (&tag, rest) = input.split_first()?;
        match tag {
            NULL => Some((Self::Null, rest)),
            INT => {
                rest.split_first_chunk().map(|(bytes, rest)| (Self::Int(i64::from_le_bytes(*bytes)), rest))
            }
            DOUBLE => {
                rest.split_first_chunk().map(|(bytes, rest)| (Self::Double(f64::from_le_bytes(*bytes)), rest))
            }
            BYTES => {
                let (length, rest) = rest.split_first_chunk()?;
                let (bytes, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
                Some((Self::Bytes(bytes.into()), rest))
            }
            _ => None,
        }
    }
}

impl From<String> for Value<'_> {
    fn from(text: String) -> Self {
        Self::Bytes(text.into_bytes().into())
    }
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(text: &'a str) -> Self {
        Self::Bytes(text.as_bytes().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_stable_and_truncation_yields_a_prefix() {
        let (values, mut encoded) =
            ([Value::Null, Value::Int(258), Value::Double(2.0), "é".into()], Vec::new());
        values.iter().for_each(|value| value.encode(&mut encoded));
        assert_eq!(encoded, b"\0\x01\x02\x01\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x40\x03\x02\0\0\0\xc3\xa9");
        for length in 0..=encoded.len() {
            let decoded: Vec<_> = Value::decode_all(&encoded[..length]).collect();
            assert!(values.starts_with(&decoded));
            assert_eq!(decoded.len() == values.len(), length == encoded.len());
        }
    }
}
