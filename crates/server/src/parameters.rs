//! The values that `COM_STMT_EXECUTE` binds to the `?` of a prepared statement.
//!
//! Layout (MySQL internals, "COM_STMT_EXECUTE"): NULL bitmap, a flag whether types follow, two bytes of type for each
//! parameter, then the values that were neither NULL nor sent ahead by `COM_STMT_SEND_LONG_DATA`.

use std::collections::BTreeMap;

use tidewater_session::Parameter;
use tidewater_types::{Datum, Decimal, Duration, ErrorCode, FieldType, SqlError, Time, TypeCode, TypeFlags};

/// The flag byte of a parameter type that says unsigned.
const UNSIGNED: u8 = 0x80;

/// The type of one parameter, as the client declared it.
#[derive(Debug)]
struct DeclaredType {
    code: TypeCode,
    unsigned: bool,
    /// Kept, because creating a type allocates.
    field_type: FieldType,
}

/// What the server keeps for a prepared statement between two executions.
#[derive(Debug, Default)]
pub struct Bindings {
    /// The types of the last execution that sent some; later ones may leave them out.
    types: Vec<DeclaredType>,
    /// Their encoding. Most drivers send the same types with each execution.
    encoded_types: Vec<u8>,
    /// The long values of the next execution, by parameter.
    long_data: BTreeMap<u16, Vec<u8>>,
}

impl Bindings {
    /// Takes the values that were sent ahead of the next execution.
    pub fn set_long_data(&mut self, values: BTreeMap<u16, Vec<u8>>) {
        self.long_data = values;
    }

    /// Decodes the values of an execution of a statement with `count` parameters. Long data is used up.
    pub fn bind(&mut self, bytes: &[u8], count: usize) -> Result<Vec<Parameter>, SqlError> {
        let result = self.decode(&mut Reader(bytes), count);
        self.long_data.clear();
        result
    }

    fn decode(&mut self, reader: &mut Reader<'_>, count: usize) -> Result<Vec<Parameter>, SqlError> {
        if count == 0 {
            return Ok(Vec::new());
        }
        let nulls = reader.take(count.div_ceil(8))?;
        if reader.u8()? == 1 {
            self.declare(reader.take(2 * count)?)?;
        }
        if self.types.len() != count {
            return Err(malformed());
        }
        let mut parameters = Vec::with_capacity(count);
        for (index, declared) in self.types.iter().enumerate() {
            let long = u16::try_from(index).ok().and_then(|index| self.long_data.remove(&index));
            if long.is_some() && !declared.field_type.is_string() {
                return Err(wrong_arguments());
            }
            let is_null = nulls[index / 8] >> (index % 8) & 1 == 1;
            parameters.push(match long.map(Datum::Bytes).or(is_null.then_some(Datum::Null)) {
                Some(value) => Parameter { value, field_type: declared.field_type.clone() },
                None => value(reader, declared)?,
            });
        }
        // What remains was sent for a parameter that the statement does not have.
        if self.long_data.is_empty() { Ok(parameters) } else { Err(wrong_arguments()) }
    }

    fn declare(&mut self, encoded: &[u8]) -> Result<(), SqlError> {
        if self.encoded_types != encoded {
            self.types =
                encoded.chunks(2).map(|own| declared_type(&mut Reader(own))).collect::<Result<_, _>>()?;
            encoded.clone_into(&mut self.encoded_types);
        }
        Ok(())
    }
}

fn declared_type(reader: &mut Reader<'_>) -> Result<DeclaredType, SqlError> {
    /// MySQL 9 clients send the binary form of a vector under this type.
    const MYSQL_TYPE_VECTOR: u8 = 242;
    /// The decimal type before MySQL 5.0, which some drivers still declare. Its values are text, too.
    const MYSQL_TYPE_DECIMAL: u8 = 0;
    let code = match reader.u8()? {
        MYSQL_TYPE_DECIMAL => TypeCode::NewDecimal,
        MYSQL_TYPE_VECTOR => TypeCode::Blob,
        code => TypeCode::try_from(code).map_err(|_| wrong_arguments())?,
    };
    let unsigned = reader.u8()? & UNSIGNED != 0;
    Ok(DeclaredType { code, unsigned, field_type: field_type(code, unsigned) })
}

fn field_type(code: TypeCode, unsigned: bool) -> FieldType {
    match code {
        TypeCode::Null => FieldType::null(),
        TypeCode::Float => FieldType::float(),
        TypeCode::Double => FieldType::double(),
        TypeCode::Date => FieldType::date(),
        TypeCode::DateTime | TypeCode::Timestamp => FieldType::datetime(6),
        TypeCode::Duration => FieldType::duration(6),
        TypeCode::Tiny
        | TypeCode::Short
        | TypeCode::Int24
        | TypeCode::Long
        | TypeCode::LongLong
        | TypeCode::Year => {
            let flags = if unsigned { TypeFlags::UNSIGNED } else { TypeFlags::empty() };
            FieldType::new(code).with_flags(flags)
        }
        TypeCode::TinyBlob
        | TypeCode::MediumBlob
        | TypeCode::LongBlob
        | TypeCode::Geometry
        | TypeCode::Blob
        | TypeCode::Bit => FieldType::binary_string(),
        TypeCode::NewDecimal
        | TypeCode::VarChar
        | TypeCode::VarString
        | TypeCode::String
        | TypeCode::Enum
        | TypeCode::Set
        | TypeCode::Json => FieldType::string(),
    }
}

fn value(reader: &mut Reader<'_>, declared: &DeclaredType) -> Result<Parameter, SqlError> {
    let mut field_type = declared.field_type.clone();
    let integer = |signed: i64, unsigned: u64| {
        if declared.unsigned { Datum::UInt(unsigned) } else { Datum::Int(signed) }
    };
    let value = match declared.code {
        TypeCode::Null => Datum::Null,
        TypeCode::Tiny => {
            let byte = reader.u8()?;
            integer(i64::from(byte as i8), u64::from(byte))
        }
        TypeCode::Short | TypeCode::Year => {
            let word = u16::from_le_bytes(reader.array()?);
            integer(i64::from(word as i16), u64::from(word))
        }
        TypeCode::Int24 | TypeCode::Long => {
            let word = u32::from_le_bytes(reader.array()?);
            integer(i64::from(word as i32), u64::from(word))
        }
        TypeCode::LongLong => {
            let word = u64::from_le_bytes(reader.array()?);
            integer(word as i64, word)
        }
        TypeCode::Float => Datum::Float(f32::from_le_bytes(reader.array()?)),
        TypeCode::Double => Datum::Double(f64::from_le_bytes(reader.array()?)),
        TypeCode::Date | TypeCode::DateTime | TypeCode::Timestamp => {
            let time = time(reader)?;
            if declared.code != TypeCode::Date {
                field_type = FieldType::datetime(digits(time.micro() != 0));
            }
            Datum::Time(time)
        }
        TypeCode::Duration => {
            let duration = duration(reader)?;
            field_type = FieldType::duration(digits(duration.micro() != 0));
            Datum::Duration(duration)
        }
        TypeCode::NewDecimal => {
            let text = reader.length_encoded()?;
            let parsed = std::str::from_utf8(text).ok().and_then(|text| text.trim().parse::<Decimal>().ok());
            match parsed {
                Some(decimal) => {
                    field_type = FieldType::decimal(65, decimal.scale());
                    Datum::Decimal(decimal)
                }
                // Not a number: let the statement's own conversion complain, or cut it.
                None => Datum::Bytes(text.to_vec()),
            }
        }
        _ => Datum::Bytes(reader.length_encoded()?.to_vec()),
    };
    Ok(Parameter { value, field_type })
}

/// The protocol has no number of digits: MySQL gives a bound time six where it has a fraction, and else none.
fn digits(has_fraction: bool) -> u8 {
    if has_fraction { 6 } else { 0 }
}

fn time(reader: &mut Reader<'_>) -> Result<Time, SqlError> {
    let len = reader.u8()?;
    if len == 0 {
        return Ok(Time::default());
    }
    let year = u32::from(u16::from_le_bytes(reader.array()?));
    let (month, day) = (u32::from(reader.u8()?), u32::from(reader.u8()?));
    let (hour, minute, second) = match len {
        4 => (0, 0, 0),
        7 | 11 => (u32::from(reader.u8()?), u32::from(reader.u8()?), u32::from(reader.u8()?)),
        _ => return Err(malformed()),
    };
    let micro = if len == 11 { u32::from_le_bytes(reader.array()?) } else { 0 };
    Time::from_parts(year, month, day, hour, minute, second, micro).ok_or_else(|| {
        let text = format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}");
        SqlError::new(ErrorCode::TruncatedWrongValue, format!("Incorrect datetime value: '{text}'"))
    })
}

fn duration(reader: &mut Reader<'_>) -> Result<Duration, SqlError> {
    let len = reader.u8()?;
    if len == 0 {
        return Ok(Duration::default());
    }
    if len != 8 && len != 12 {
        return Err(malformed());
    }
    let negative = reader.u8()? != 0;
    let days = i64::from(u32::from_le_bytes(reader.array()?));
    let (hours, minutes, seconds) =
        (i64::from(reader.u8()?), i64::from(reader.u8()?), i64::from(reader.u8()?));
    let micros = if len == 12 { i64::from(u32::from_le_bytes(reader.array()?)) } else { 0 };
    let seconds = ((days * 24 + hours) * 60 + minutes) * 60 + seconds;
    let size = seconds.saturating_mul(1_000_000).saturating_add(micros);
    Ok(Duration::from_micros_clamped(if negative { -size } else { size }))
}

#[cold]
fn wrong_arguments() -> SqlError {
    SqlError::with(ErrorCode::WrongArguments, &[&"mysqld_stmt_execute"])
}

#[cold]
fn malformed() -> SqlError {
    SqlError::new(ErrorCode::MalformedPacket, "Malformed communication packet.")
}

/// Takes bytes from the front of a packet.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], SqlError> {
        let (head, rest) = self.0.split_at_checked(len).ok_or_else(malformed)?;
        self.0 = rest;
        Ok(head)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], SqlError> {
        self.take(N)?.try_into().map_err(|_| malformed())
    }

    fn u8(&mut self) -> Result<u8, SqlError> {
        Ok(self.array::<1>()?[0])
    }

    fn length_encoded(&mut self) -> Result<&'a [u8], SqlError> {
        let len = match self.u8()? {
            first @ 0..=250 => u64::from(first),
            0xfc => u64::from(u16::from_le_bytes(self.array()?)),
            0xfd => {
                let [a, b, c] = self.array()?;
                u64::from(u32::from_le_bytes([a, b, c, 0]))
            }
            0xfe => u64::from_le_bytes(self.array()?),
            _ => return Err(malformed()),
        };
        self.take(usize::try_from(len).map_err(|_| malformed())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn types_are_remembered_between_executions() {
        let mut bindings = Bindings::default();
        let first = bindings.bind(&[0, 1, 8, 0, 7, 0, 0, 0, 0, 0, 0, 0], 1).expect("types and a value");
        assert_eq!(first[0].value, Datum::Int(7));
        let second =
            bindings.bind(&[0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff], 1).expect("a value");
        assert_eq!(second[0].value, Datum::Int(-1));
        let null = bindings.bind(&[1, 0], 1).expect("a NULL");
        assert_eq!(null[0].value, Datum::Null);
    }

    #[test]
    fn both_decimal_types_are_accepted() {
        for code in [0, 246] {
            let bound =
                Bindings::default().bind(&[0, 1, code, 0, 3, b'1', b'.', b'5'], 1).expect("a decimal");
            assert_eq!(bound[0].value, Datum::Decimal("1.5".parse().expect("a decimal")));
        }
    }

    #[test]
    fn unusable_parameters_are_wrong_arguments() {
        assert_eq!(Bindings::default().bind(&[0, 1, 17, 0, 0], 1).expect_err("an internal type").code, 1210);
        for parameter in [0, 1] {
            let mut bindings = Bindings::default();
            bindings.set_long_data([(parameter, b"ab".to_vec())].into());
            assert_eq!(bindings.bind(&[0, 1, 1, 0, 5], 1).expect_err("no string parameter").code, 1210);
        }
    }

    #[test]
    fn a_time_of_too_many_days_is_clamped() {
        let bound = Bindings::default().bind(&[0, 1, 11, 0, 8, 0, 255, 255, 255, 255, 0, 0, 0], 1);
        assert_eq!(bound.expect("a time")[0].value, Datum::Duration(Duration::from_micros_clamped(i64::MAX)));
    }

    #[test]
    fn a_time_has_the_digits_that_were_sent() {
        let bind = |value: &[u8]| {
            let mut bytes = vec![0, 1, 12, 0];
            bytes.extend_from_slice(value);
            let bound = Bindings::default().bind(&bytes, 1).expect("a time");
            bound[0].field_type.decimals
        };
        assert_eq!(bind(&[7, 0xe8, 7, 1, 2, 3, 4, 5]), 0);
        assert_eq!(bind(&[11, 0xe8, 7, 1, 2, 3, 4, 5, 0x20, 0xa1, 7, 0]), 6);
    }

    #[test]
    fn long_data_takes_the_place_of_a_value() {
        let mut bindings = Bindings::default();
        bindings.set_long_data([(1, b"abcd".to_vec())].into());
        let values = bindings.bind(&[0, 1, 1, 0, 252, 0, 5], 2).expect("one value and long data");
        assert_eq!(values[0].value, Datum::Int(5));
        assert_eq!(values[1].value, Datum::Bytes(b"abcd".to_vec()));
        assert!(bindings.bind(&[0, 0, 5], 2).is_err());
    }

    proptest! {
        #[test]
        fn any_bytes_are_bound_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200), count in 0_usize..20) {
            let _ = Bindings::default().bind(&bytes, count);
        }
    }
}
