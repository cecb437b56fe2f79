//! The columns of files, and the table that holds those of several.

use tidewater_types::{Collation, FieldType, GeometryKind, MAX_PRECISION, MAX_SCALE, TypeCode, TypeFlags};

pub(crate) type Column = (String, FieldType);

/// Translates a type that `tabular` has chosen or accepted. Text has the given collation.
pub(crate) fn parse_type(sql: &str, collation: Collation) -> Result<FieldType, String> {
    let upper = sql.to_ascii_uppercase();
    let mut words = upper.split(['(', ')', ',', ' ']).filter(|word| !word.is_empty());
    let name = words.next().unwrap_or_default();
    let numbers: Vec<u16> = words.filter_map(|word| word.parse().ok()).collect();
    let unsupported = || format!("the type {sql} is not supported in a query; use CAST");
    let fsp = || {
        u8::try_from(numbers.first().copied().unwrap_or(0))
            .ok()
            .filter(|fsp| *fsp <= 6)
            .ok_or_else(unsupported)
    };
    let sign = if upper.contains("UNSIGNED") { TypeFlags::UNSIGNED } else { TypeFlags::empty() };
    let integer = |code| FieldType::new(code).with_flags(sign);
    let text = |field_type: FieldType| field_type.with_collation(collation);
    Ok(match (name, &numbers[..]) {
        ("BOOLEAN" | "BOOL", []) | ("TINYINT", [1]) => FieldType { length: 1, ..integer(TypeCode::Tiny) },
        ("TINYINT", _) => integer(TypeCode::Tiny),
        ("SMALLINT", _) => integer(TypeCode::Short),
        ("MEDIUMINT", _) => integer(TypeCode::Int24),
        ("INT" | "INTEGER", _) => integer(TypeCode::Long),
        ("BIGINT", _) => integer(TypeCode::LongLong),
        ("FLOAT", []) => FieldType::float(),
        ("DOUBLE", []) => FieldType::double(),
        ("DECIMAL" | "NUMERIC", _) => {
            let [precision, scale] = [numbers.first().unwrap_or(&10), numbers.get(1).unwrap_or(&0)];
            decimal(i32::from(*precision) - i32::from(*scale), (*scale).into()).ok_or_else(unsupported)?
        }
        ("DATE", []) => FieldType::date(),
        ("DATETIME", _) => FieldType::datetime(fsp()?),
        ("TIME", _) => FieldType::duration(fsp()?),
        ("JSON", []) => FieldType::json(),
        ("CHAR" | "VARCHAR", [length]) => text(FieldType::varchar((*length).into())),
        ("TEXT" | "MEDIUMTEXT" | "LONGTEXT", []) => text(FieldType::new(TypeCode::LongBlob)),
        ("BLOB" | "MEDIUMBLOB" | "LONGBLOB", []) => blob(),
        ("VECTOR", _) => FieldType::vector(numbers.first().map(|count| usize::from(*count))),
        ("GEOMETRY", _) => FieldType::geometry(GeometryKind::Geometry, None),
        _ => return Err(unsupported()),
    })
}

fn blob() -> FieldType {
    FieldType::new(TypeCode::LongBlob).with_collation(Collation::Binary)
}

fn decimal(whole_digits: i32, scale: i32) -> Option<FieldType> {
    let precision = whole_digits + scale;
    let is_valid =
        whole_digits >= 0 && (1..=MAX_PRECISION.into()).contains(&precision) && scale <= MAX_SCALE.into();
    is_valid.then(|| FieldType::decimal(precision as u8, scale as u8))
}

/// The digits before and after the point of an exact number.
fn digits(field_type: &FieldType) -> Option<(i32, i32)> {
    match field_type.code {
        TypeCode::NewDecimal => Some((field_type.length - field_type.decimals, field_type.decimals)),
        _ => field_type.is_integer().then_some((20, 0)),
    }
}

/// Returns a type of the same kind that holds all values of both.
fn common_type(one: &FieldType, other: &FieldType) -> Option<FieldType> {
    let both = |test: fn(&FieldType) -> bool| test(one) && test(other);
    if one == other {
        Some(one.clone())
    } else if both(|own| own.is_integer() && own.integer_max() <= i64::MAX as u64) {
        Some(FieldType::int())
    } else if let Some((one, other)) = digits(one).zip(digits(other)) {
        decimal(one.0.max(other.0), one.1.max(other.1))
    } else if both(|own| matches!(own.code, TypeCode::Float | TypeCode::Double)) {
        Some(FieldType::double())
    } else if both(FieldType::is_time) {
        Some(FieldType::datetime(one.fsp().max(other.fsp())))
    } else if both(|own| own.code == TypeCode::Duration) {
        Some(FieldType::duration(one.fsp().max(other.fsp())))
    } else if both(FieldType::is_text) {
        Some(if one.length > other.length { one.clone() } else { other.clone() })
    } else {
        None
    }
}

/// The union of the columns of files, matched by name.
pub(crate) struct Union {
    pub(crate) columns: Vec<Column>,
    /// What the user should know about it, once for each column and cause.
    pub(crate) warnings: Vec<String>,
    /// For each column, whether some file lacks it.
    is_partial: Vec<bool>,
    collation: Collation,
}

impl Union {
    pub(crate) fn new(collation: Collation) -> Self {
        Self { columns: Vec::new(), warnings: Vec::new(), is_partial: Vec::new(), collation }
    }

    /// Adds the columns of a file, whose names are distinct, and returns the position of each.
    pub(crate) fn add(&mut self, file: &str, columns: &[Column]) -> Vec<usize> {
        let (known, mut positions) = (self.columns.len(), Vec::new());
        for (index, (name, field_type)) in columns.iter().enumerate() {
            let is_same = |own: &Column| own.0.to_lowercase() == name.to_lowercase();
            let found = self.columns.get(index).is_some_and(is_same).then_some(index);
            let Some(position) = found.or_else(|| self.columns[..known].iter().position(is_same)) else {
                positions.push(self.columns.len());
                self.columns.push((name.clone(), field_type.clone()));
                self.is_partial.push(known > 0);
                if known > 0 {
                    self.warnings
                        .push(format!("{file}: column '{name}' is NULL for the files before this one"));
                }
                continue;
            };
            positions.push(position);
            let own = &mut self.columns[position].1;
            *own = common_type(own, field_type).unwrap_or_else(|| {
                let is_binary = own.is_binary_string() || field_type.is_binary_string();
                let widest = if is_binary { blob() } else { blob().with_collation(self.collation) };
                if *own != widest {
                    let (here, before, chosen) = (field_type.to_sql(), own.to_sql(), widest.to_sql());
                    self.warnings.push(format!(
                        "{file}: column '{name}' is {here} here and {before} in earlier files, so it is read as {chosen}"
                    ));
                }
                widest
            });
        }
        let mut is_present = vec![false; self.columns.len()];
        positions.iter().for_each(|position| is_present[*position] = true);
        for position in (0..known).filter(|position| !is_present[*position]) {
            if !std::mem::replace(&mut self.is_partial[position], true) {
                self.warnings
                    .push(format!("{file}: column '{}' is missing, and is NULL", self.columns[position].0));
            }
        }
        positions
    }
}
