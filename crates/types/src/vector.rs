//! The `VECTOR` type: a list of finite 32-bit floats.
//!
//! A vector is a binary string whose [`FieldType`] is marked, so operators and storage need not know the type. The
//! *stored form* is a tag followed by the elements, each encoded so that bytes sort like numbers. Comparing, grouping
//! and sorting the bytes is therefore correct for the vectors.
//!
//! Clients exchange the *text form*, `[1,2.5]`, or MySQL's *binary form*, little-endian floats. The tag is invalid at
//! the start of both, so converting a value twice does not change it.
//!
//! ```
//! use tidewater_types::{Datum, FieldType, vector};
//!
//! let stored = vector::from_value(&Datum::from("[1, 2.5]"), None, &FieldType::vector(Some(2)))?;
//! assert_eq!(vector::elements(&stored).collect::<Vec<_>>(), [1.0, 2.5]);
//! # Ok::<(), vector::VectorError>(())
//! ```

mod metric;
#[cfg(test)]
mod tests;

use std::io::Write;

use crate::{Collation, Datum, ErrorCode, FieldType, SqlError, TypeCode};

pub use metric::Metric;

/// The greatest number of elements of a vector.
pub const DIMENSIONS_MAX: usize = 16_383;

/// The format version, followed by bytes that make it a little-endian NaN.
const TAG: [u8; 4] = [1, 0xff, 0xff, 0xff];
const SIGN: u32 = 1 << 31;
/// The first of [`FieldType::elements`]. The second, if present, is the number of dimensions.
const TYPE_MARK: &str = "VECTOR";
const QUOTED_BYTES_MAX: usize = 128;

/// Why a value is not a suitable vector.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VectorError {
    /// The value, of which this is the start, is not a list of numbers.
    #[error("Invalid vector text: {0}")]
    InvalidText(String),
    /// An element is NaN.
    #[error("NaN not allowed in vector")]
    NotANumber,
    /// An element is infinite, or too large for 32 bits.
    #[error("infinite value not allowed in vector: value out of range for float32")]
    OutOfRange,
    /// There are more than [`DIMENSIONS_MAX`] elements.
    #[error("vector cannot have more than {DIMENSIONS_MAX} dimensions")]
    TooLong,
    /// The dimensions of the value differ from those of its type.
    #[error("vector has {0} dimensions, does not fit VECTOR({1})")]
    DoesNotFit(usize, usize),
    /// The dimensions of two operands differ.
    #[error("vectors have different dimensions: {0} and {1}")]
    DifferentDimensions(usize, usize),
    /// A type was declared as `VECTOR(0)`.
    #[error("dimensions for type vector must be at least 1")]
    NoDimensions,
}

impl From<VectorError> for SqlError {
    fn from(error: VectorError) -> Self {
        Self::new(ErrorCode::UnknownError, error.to_string())
    }
}

impl FieldType {
    /// `VECTOR(dimensions)`, or `VECTOR`, which holds vectors of any length.
    pub fn vector(dimensions: Option<usize>) -> Self {
        let elements = std::iter::once(TYPE_MARK.to_owned()).chain(dimensions.map(|count| count.to_string()));
        Self { elements: elements.collect(), ..Self::new(TypeCode::LongBlob) }
            .with_collation(Collation::Binary)
    }

    /// Whether values of this type are vectors in their [stored form](crate::vector).
    #[inline]
    pub fn is_vector(&self) -> bool {
        self.code == TypeCode::LongBlob
            && self.collation == Collation::Binary
            && self.elements.first().is_some_and(|mark| mark == TYPE_MARK)
    }

    /// The `n` of `VECTOR(n)`.
    pub fn vector_dimensions(&self) -> Option<usize> {
        self.elements.get(1).filter(|_| self.is_vector())?.parse().ok()
    }
}

/// [`FieldType::vector`] for a number of dimensions that a statement declares.
pub fn declared_type(dimensions: Option<u32>) -> Result<FieldType, VectorError> {
    match dimensions.map(|count| count as usize) {
        Some(0) => Err(VectorError::NoDimensions),
        Some(count) if count > DIMENSIONS_MAX => Err(VectorError::TooLong),
        dimensions => Ok(FieldType::vector(dimensions)),
    }
}

/// Converts a value to the stored form of the vector type `to`. Only a binary string can be in the binary form.
pub fn from_value(value: &Datum, from: Option<&FieldType>, to: &FieldType) -> Result<Vec<u8>, VectorError> {
    let bytes = value.to_text();
    let (words, rest) = bytes.as_chunks::<4>();
    let is_text = || bytes.is_ascii() && matches!(bytes.trim_ascii(), [b'[', .., b']']);
    let stored = match words {
        [TAG, ..] if rest.is_empty() => encode(elements(&bytes)),
        [_, ..] if rest.is_empty() && from.is_some_and(FieldType::is_binary_string) && !is_text() => {
            encode(words.iter().map(|word| f32::from_le_bytes(*word)))
        }
        _ => parse(&bytes),
    }?;
    let found = elements(&stored).len();
    match to.vector_dimensions() {
        Some(declared) if found != declared => Err(VectorError::DoesNotFit(found, declared)),
        _ => Ok(stored),
    }
}

/// Returns the stored form of the vector with these elements.
pub fn encode(elements: impl ExactSizeIterator<Item = f32>) -> Result<Vec<u8>, VectorError> {
    if elements.len() > DIMENSIONS_MAX {
        return Err(VectorError::TooLong);
    }
    let mut stored = Vec::with_capacity(TAG.len() + elements.len() * size_of::<f32>());
    stored.extend(TAG);
    for element in elements {
        if !element.is_finite() {
            return Err(if element.is_nan() { VectorError::NotANumber } else { VectorError::OutOfRange });
        }
        // Adding zero turns -0 into 0, so that equal vectors have equal bytes.
        let bits = (element + 0.0).to_bits();
        stored.extend(if bits & SIGN == 0 { bits | SIGN } else { !bits }.to_be_bytes());
    }
    Ok(stored)
}

/// The stored form of the vector of this type whose elements are all zero.
pub fn zero(field_type: &FieldType) -> Vec<u8> {
    [&TAG[..], &SIGN.to_be_bytes().repeat(field_type.vector_dimensions().unwrap_or(0))].concat()
}

/// The elements of a vector in the stored form.
#[inline(always)]
pub fn elements(stored: &[u8]) -> impl ExactSizeIterator<Item = f32> + Clone {
    stored.get(TAG.len()..).unwrap_or_default().as_chunks::<4>().0.iter().map(|word| {
        let bits = u32::from_be_bytes(*word);
        f32::from_bits(if bits & SIGN == 0 { !bits } else { bits ^ SIGN })
    })
}

/// Appends the text form, with the fewest digits that identify each element.
pub fn write_text(stored: &[u8], out: &mut Vec<u8>) {
    out.push(b'[');
    for (position, element) in elements(stored).enumerate() {
        if position > 0 {
            out.push(b',');
        }
        write!(out, "{element}").expect("writing to memory cannot fail");
    }
    out.push(b']');
}

/// The value and type through which a vector is converted to another type `to`: the binary form for a binary string,
/// otherwise the text form.
pub fn export(stored: &[u8], to: &FieldType) -> (Datum, FieldType) {
    if to.is_binary_string() {
        let binary = elements(stored).flat_map(f32::to_le_bytes).collect();
        return (Datum::Bytes(binary), FieldType::binary_string());
    }
    let mut text = Vec::new();
    write_text(stored, &mut text);
    (Datum::Bytes(text), FieldType::string())
}

fn parse(text: &[u8]) -> Result<Vec<u8>, VectorError> {
    let invalid = || {
        VectorError::InvalidText(
            String::from_utf8_lossy(&text[..text.len().min(QUOTED_BYTES_MAX)]).into_owned(),
        )
    };
    let [b'[', list @ .., b']'] = text.trim_ascii() else { return Err(invalid()) };
    let list = str::from_utf8(list.trim_ascii()).map_err(|_| invalid())?;
    let mut elements = Vec::new();
    if !list.is_empty() {
        for number in list.split(',').take(DIMENSIONS_MAX + 1) {
            elements.push(number.trim_ascii().parse().map_err(|_| invalid())?);
        }
    }
    encode(elements.into_iter())
}
