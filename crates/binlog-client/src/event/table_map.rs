//! The description of a table that precedes its row events.

use serde::{Deserialize, Serialize, Serializer};
use tidewater_types::{Charset, Collation, FieldType, TypeCode, TypeFlags};

use crate::error::{ClientError, Result};
use crate::input::{Input, lossy};
use crate::mariadb::{self, value::TextType};

const SIGNEDNESS: u8 = 1;
const DEFAULT_CHARSET: u8 = 2;
const COLUMN_CHARSET: u8 = 3;
const COLUMN_NAME: u8 = 4;
const SET_MEMBERS: u8 = 5;
const ENUM_MEMBERS: u8 = 6;
const MEMBER_DEFAULT_CHARSET: u8 = 10;
const MEMBER_COLUMN_CHARSET: u8 = 11;

/// The name of a table and the storage formats of its columns.
#[derive(Debug, Deserialize)]
#[serde(try_from = "EncodedMap")]
pub struct TableMap {
    /// The database.
    pub database: String,
    /// The table.
    pub name: String,
    pub(super) columns: Vec<Column>,
    pub(super) encoded: EncodedMap,
}

/// The body of the event, which is also the serialized form of a [`TableMap`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct EncodedMap {
    pub(super) bytes: Vec<u8>,
    pub(super) is_mariadb: bool,
}

/// The optional parts depend on `binlog_row_metadata`.
#[derive(Debug)]
pub(super) struct Column {
    pub(super) format: Format,
    is_unsigned: Option<bool>,
    charset: Option<Charset>,
    name: Option<String>,
    members: Vec<Vec<u8>>,
}

/// How a value is encoded. Numbers are sizes in bytes, and fractional digits for times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Integer(usize),
    Float,
    Double,
    Decimal { precision: u8, scale: u8 },
    Bit { bits: usize },
    Year,
    Date,
    Time(u8),
    DateTime(u8),
    Timestamp(u8),
    Enum(usize),
    Set(usize),
    Char(usize),
    VarChar(usize),
    Blob { length_bytes: usize },
    // MariaDB's COMPRESSED columns. The size of a VARCHAR includes a header byte.
    CompressedVarChar(usize),
    CompressedBlob { length_bytes: usize },
    Geometry,
    Vector,
    Json,
    Unknown { code: u8 },
}

impl TableMap {
    /// Returns the number of columns.
    pub fn column_count(&self) -> usize {
        self.columns.len()
    }

    /// Returns the names of the columns and types that can decode them, if the log has full metadata.
    pub fn definitions(&self) -> Option<Vec<(String, FieldType)>> {
        self.columns.iter().map(|column| column.name.clone().zip(column.field_type())).collect()
    }

    /// Checks that a local column can hold every value of a logged one. The error describes the logged column.
    pub fn check_column(&self, index: usize, name: &str, local: &FieldType) -> Result<(), String> {
        let column = self.columns.get(index).ok_or("missing")?;
        match &column.name {
            Some(logged) if logged.to_lowercase() != name.to_lowercase() => Err(format!("named '{logged}'")),
            _ if column.fits(local, self.encoded.is_mariadb) => Ok(()),
            _ => Err(column.describe()),
        }
    }

    /// Whether a column may be one of those in which MariaDB keeps the hashes of long unique keys.
    #[doc(hidden)]
    pub fn may_be_key_hash(&self, index: usize) -> bool {
        self.columns.get(index).is_some_and(|column| {
            self.encoded.is_mariadb
                && column.format == Format::Integer(8)
                && column.name.as_ref().is_none_or(|name| name.starts_with("DB_ROW_HASH_"))
        })
    }

    fn parse(encoded: &EncodedMap) -> Result<Self> {
        let mut input = Input::new(&encoded.bytes, "table map");
        input.take(2)?;
        let (database, _, name, _) = (input.counted(1)?, input.byte()?, input.counted(1)?, input.byte()?);
        let codes = input.packed_bytes()?;
        let mut metadata = Input::new(input.packed_bytes()?, "table map");
        let mut table = Self {
            database: lossy(database),
            name: lossy(name),
            columns: Vec::new(),
            encoded: encoded.clone(),
        };
        let mut is_readable = true;
        for &code in codes {
            // A consumer may filter this table out, so an unknown type is not yet an error.
            let format =
                if is_readable { Format::parse(code, &mut metadata)? } else { Format::Unknown { code } };
            is_readable = !matches!(format, Format::Unknown { .. });
            table.columns.push(Column {
                format,
                is_unsigned: None,
                charset: None,
                name: None,
                members: Vec::new(),
            });
        }
        input.take(codes.len().div_ceil(8))?;
        while is_readable && !input.rest.is_empty() {
            let (kind, field) = (input.byte()?, input.packed_bytes()?);
            table.read_optional(kind, &mut Input::new(field, "table metadata"))?;
        }
        Ok(table)
    }

    fn read_optional(&mut self, kind: u8, field: &mut Input<'_>) -> Result<()> {
        use Format::*;
        let collation = if self.encoded.is_mariadb { mariadb::collation } else { Collation::from_id };
        let charset = |id: u64| collation(id as u16).map(Collation::charset);
        let has_sign = |format| matches!(format, Integer(_) | Float | Double | Decimal { .. } | Year);
        let has_charset = |format: Format| {
            if kind >= MEMBER_DEFAULT_CHARSET {
                return matches!(format, Enum(_) | Set(_));
            }
            matches!(format.expanded(), Char(_) | VarChar(_) | Blob { .. } | Vector)
                || (format == Geometry && self.encoded.is_mariadb)
        };
        let columns = self.columns.iter_mut();
        match kind {
            SIGNEDNESS => {
                for (index, column) in columns.filter(|column| has_sign(column.format)).enumerate() {
                    column.is_unsigned =
                        field.rest.get(index / 8).map(|byte| byte & (0x80 >> (index % 8)) != 0);
                }
            }
            DEFAULT_CHARSET | MEMBER_DEFAULT_CHARSET => {
                let mut strings: Vec<_> = columns.filter(|column| has_charset(column.format)).collect();
                let default = charset(field.packed()?);
                strings.iter_mut().for_each(|column| column.charset = default);
                while !field.rest.is_empty() {
                    let column =
                        strings.get_mut(field.packed()? as usize).ok_or_else(|| field.malformed())?;
                    column.charset = charset(field.packed()?);
                }
            }
            COLUMN_CHARSET | MEMBER_COLUMN_CHARSET => {
                for column in columns.filter(|column| has_charset(column.format)) {
                    column.charset = charset(field.packed()?);
                }
            }
            SET_MEMBERS | ENUM_MEMBERS => {
                for column in columns.filter(|column| {
                    matches!((kind, column.format), (SET_MEMBERS, Set(_)) | (ENUM_MEMBERS, Enum(_)))
                }) {
                    for _ in 0..field.packed()? {
                        column.members.push(field.packed_bytes()?.to_vec());
                    }
                }
            }
            COLUMN_NAME => {
                for column in columns {
                    column.name = Some(lossy(field.packed_bytes()?));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl TryFrom<EncodedMap> for TableMap {
    type Error = ClientError;

    fn try_from(encoded: EncodedMap) -> Result<Self> {
        Self::parse(&encoded)
    }
}

impl Serialize for TableMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.encoded.serialize(serializer)
    }
}

impl Column {
    fn field_type(&self) -> Option<FieldType> {
        let charset = self.charset.unwrap_or(Charset::Binary);
        let text = |code| FieldType::new(code).with_collation(charset.default_collation());
        let elements = self.members.iter().map(|member| lossy(&charset.decode_lossy(member))).collect();
        Some(match self.format {
            Format::Integer(_) if self.is_unsigned? => FieldType::uint(),
            Format::Integer(_) => FieldType::int(),
            Format::Float => FieldType::float(),
            Format::Double => FieldType::double(),
            Format::Decimal { precision, scale } => FieldType::decimal(precision, scale),
            Format::Bit { bits } => FieldType { length: bits as i32, ..FieldType::new(TypeCode::Bit) }
                .with_flags(TypeFlags::UNSIGNED),
            Format::Year => FieldType::new(TypeCode::Year),
            Format::Date => FieldType::date(),
            Format::Time(digits) => FieldType::duration(digits),
            Format::DateTime(digits) => FieldType::datetime(digits),
            Format::Timestamp(digits) => FieldType::timestamp(digits),
            Format::Enum(_) => FieldType { elements, ..text(TypeCode::Enum) },
            Format::Set(_) => FieldType { elements, ..text(TypeCode::Set) },
            Format::Char(bytes) => {
                FieldType { length: (bytes / charset.max_bytes()) as i32, ..text(TypeCode::String) }
            }
            Format::VarChar(_) | Format::Blob { .. } | Format::Vector => text(TypeCode::LongBlob),
            Format::CompressedVarChar(_) | Format::CompressedBlob { .. } => text(TypeCode::LongBlob),
            Format::Geometry => text(TypeCode::Geometry),
            Format::Json => FieldType::json(),
            Format::Unknown { .. } => return None,
        })
    }

    fn fits(&self, local: &FieldType, is_mariadb: bool) -> bool {
        use TypeCode as T;
        let length = local.length.max(0) as usize;
        let has_same_charset = self.charset.is_none_or(|charset| charset == local.charset());
        match (self.format.expanded(), local.code) {
            // The value is converted to text, so the column must be one of MariaDB's binary types.
            (Format::Char(bytes), _) if TextType::of_logged(bytes, local).is_some() => {
                is_mariadb && self.charset.is_none_or(|charset| charset == Charset::Binary)
            }
            (Format::Integer(width), _) if local.is_integer() => {
                let logged_max = u64::MAX >> (64 - 8 * width + usize::from(!local.is_unsigned()));
                // Without the metadata, only an equal size is evidence of an equal definition.
                match self.is_unsigned {
                    Some(is_unsigned) => {
                        is_unsigned == local.is_unsigned() && logged_max <= local.integer_max()
                    }
                    None => logged_max == local.integer_max(),
                }
            }
            (Format::Decimal { precision, scale }, T::NewDecimal) => {
                usize::from(precision) <= length && i32::from(scale) == local.decimals.max(0)
            }
            (Format::Bit { bits }, T::Bit) => bits <= length,
            (Format::Time(digits), T::Duration)
            | (Format::DateTime(digits), T::DateTime)
            | (Format::Timestamp(digits), T::Timestamp) => digits <= local.fsp(),
            (Format::Vector | Format::Blob { .. } | Format::VarChar(_), _) if local.is_vector() => true,
            (Format::Char(bytes), T::String) | (Format::VarChar(bytes), T::VarChar | T::VarString) => {
                let capacity = length * local.charset().max_bytes();
                has_same_charset && (bytes == capacity || (bytes < capacity && self.charset.is_some()))
            }
            // MariaDB's JSON is LONGTEXT.
            (Format::Json | Format::Blob { .. }, T::Json) => true,
            // The length of each value is checked when it is decoded.
            (Format::Blob { .. }, T::TinyBlob | T::Blob | T::MediumBlob | T::LongBlob) => has_same_charset,
            (Format::Float, T::Float)
            | (Format::Double, T::Double)
            | (Format::Year, T::Year)
            | (Format::Date, T::Date)
            | (Format::Enum(_), T::Enum)
            | (Format::Set(_), T::Set)
            | (Format::Geometry, T::Geometry) => true,
            _ => false,
        }
    }

    fn describe(&self) -> String {
        let format = match self.format.expanded() {
            Format::Integer(bytes) => format!("{bytes}-byte integer"),
            Format::Decimal { precision, scale } => format!("decimal({precision},{scale})"),
            Format::Bit { bits } => format!("bit({bits})"),
            Format::Char(bytes) => format!("char({bytes} bytes)"),
            Format::VarChar(bytes) => format!("varchar({bytes} bytes)"),
            Format::Blob { .. } => "text or blob".to_owned(),
            Format::Enum(_) => "enum".to_owned(),
            Format::Set(_) => "set".to_owned(),
            Format::Unknown { code } => format!("of the unsupported type {code}"),
            other => format!("{other:?}").to_lowercase(),
        };
        match (self.is_unsigned, self.charset) {
            (Some(true), _) => format!("{format} unsigned"),
            (_, Some(charset)) => format!("{format} in {}", charset.name()),
            _ => format,
        }
    }
}

impl Format {
    /// Returns the format of the values after decompression.
    fn expanded(self) -> Self {
        match self {
            Self::CompressedVarChar(bytes) => Self::VarChar(bytes.saturating_sub(1)),
            Self::CompressedBlob { length_bytes } => Self::Blob { length_bytes },
            plain => plain,
        }
    }

    /// `code` is a `MYSQL_TYPE_*` constant.
    fn parse(code: u8, metadata: &mut Input<'_>) -> Result<Self> {
        let mut at_most = |limit: u8| match metadata.byte()? {
            value if value <= limit => Ok(value),
            _ => Err(ClientError::Malformed("column type")),
        };
        Ok(match code {
            1 => Self::Integer(1),
            2 => Self::Integer(2),
            9 => Self::Integer(3),
            3 => Self::Integer(4),
            8 => Self::Integer(8),
            4 => at_most(4).map(|_| Self::Float)?,
            5 => at_most(8).map(|_| Self::Double)?,
            10 | 14 => Self::Date,
            13 => Self::Year,
            15 => Self::VarChar(metadata.little(2)? as usize),
            16 => Self::Bit { bits: usize::from(at_most(7)? + 8 * at_most(8)?) },
            17 => Self::Timestamp(at_most(6)?),
            18 => Self::DateTime(at_most(6)?),
            19 => Self::Time(at_most(6)?),
            140 => Self::CompressedBlob { length_bytes: at_most(4)?.into() },
            141 => Self::CompressedVarChar(metadata.little(2)? as usize),
            242 => at_most(4).map(|_| Self::Vector)?,
            245 => at_most(4).map(|_| Self::Json)?,
            246 => Self::Decimal { precision: metadata.byte()?, scale: metadata.byte()? },
            252 => Self::Blob { length_bytes: at_most(4)?.into() },
            254 => match (metadata.byte()?, usize::from(metadata.byte()?)) {
                (247, bytes) => Self::Enum(bytes),
                (248, bytes) => Self::Set(bytes),
                // Two inverted bits of the type extend the length.
                (real_type, bytes) => Self::Char(bytes | (usize::from(!real_type & 0x30) << 4)),
            },
            255 => at_most(4).map(|_| Self::Geometry)?,
            _ => Self::Unknown { code },
        })
    }
}
