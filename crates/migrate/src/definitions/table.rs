//! The parts of a table: columns, indexes, constraints and partitions.

use tidewater_parser::ast::{
    CheckConstraint, ColumnDef, ColumnOption, CreateTable, DataType, Expr, ForeignKey, Ident, IndexDef,
    IndexKind, IndexPartKey, Literal, PartitionBy, PartitionMethod, PartitionValues, ReferenceAction,
    TableConstraint, TableOption, TypeName, UnaryOp,
};
use tidewater_types::{Charset, Collation};

use super::describe::{Description, Part, Value, collation_of, part};
use crate::constants::mask;
use crate::inventory::Definition;
use crate::server::list;
use crate::tokens::canonical;

struct Table<'a> {
    create: &'a CreateTable,
    definition: &'a Definition,
    collation: Option<String>,
}

pub(super) fn describe(create: &CreateTable, definition: &Definition) -> Description {
    let (mut charset, mut collation, mut comment, mut expiry) = (None, None, None, Vec::new());
    for option in &create.options {
        match option {
            TableOption::Charset(name) => charset = Some(name.as_str()),
            TableOption::Collate(name) => collation = Some(name.as_str()),
            TableOption::Comment(text) => comment = Value::comment(text),
            TableOption::Other { name, .. } if name.eq_ignore_ascii_case("ttl") => {
                expiry.push(option.to_string())
            }
            // The others select how rows are stored, and do not change results.
            _ => {}
        }
    }
    let table = Table { create, definition, collation: collation_of(definition, charset, collation) };
    let mut own = part([
        ("collation", table.collation.as_deref().map(Value::collation)),
        ("comment", comment),
        ("expiry of rows", expiry.first().map(Value::exact)),
    ]);
    let mut parts = Description::new();
    for (index, column) in create.columns.iter().enumerate() {
        let previous = index.checked_sub(1).map(|previous| &create.columns[previous].name);
        parts.insert(("column", column.name.lower()), table.column(column, previous));
    }
    let name = |name: &Option<Ident>, number: usize| name.as_ref().map_or(format!("#{number}"), Ident::lower);
    for (number, constraint) in create.constraints.iter().enumerate() {
        let (key, part) = match constraint {
            TableConstraint::Index(index) if index.kind == IndexKind::Primary => {
                (("index", "primary".to_owned()), table.index(index))
            }
            TableConstraint::Index(index) => (("index", name(&index.name, number)), table.index(index)),
            TableConstraint::ForeignKey(key) => {
                (("foreign key", name(&key.name, number)), table.foreign_key(key))
            }
            TableConstraint::Check(check) => (("check", name(&check.name, number)), table.check(check)),
        };
        parts.insert(key, part);
    }
    for column in &create.columns {
        for option in &column.options {
            if let ColumnOption::Check(check) = option {
                parts.insert(
                    ("check", check.name.as_ref().unwrap_or(&column.name).lower()),
                    table.check(check),
                );
            }
        }
    }
    if let Some(partitioning) = &create.partition {
        table.partitions(partitioning, &mut own, &mut parts);
    }
    parts.insert(("", String::new()), own);
    parts
}

/// Without the collation, and without display widths that have no effect.
pub(super) fn data_type(declared: &DataType) -> Value {
    use TypeName as T;
    let mut plain = DataType { charset: None, collation: None, binary: false, ..declared.clone() };
    match plain.name {
        T::Bool => (plain.name, plain.length) = (T::TinyInt, Some(1)),
        // Drivers read this type as a boolean.
        T::TinyInt if plain.length == Some(1) && !plain.unsigned => {}
        T::TinyInt | T::SmallInt | T::MediumInt | T::Int | T::BigInt if !plain.zerofill => {
            plain.length = None
        }
        T::Year => plain.length = None,
        T::Time | T::DateTime | T::Timestamp => plain.length = plain.length.filter(|digits| *digits > 0),
        _ => {}
    }
    // The source may print '?' in a member. The comparison of rows covers the members that are in use.
    Value::of(plain.to_string(), mask(&plain.to_string()))
}

impl Table<'_> {
    fn column(&self, column: &ColumnDef, previous: Option<&Ident>) -> Part {
        let position = previous.map_or("first".to_owned(), |name| format!("after {name}"));
        let mut own = part([
            ("name", Some(Value::exact(&column.name))),
            ("position", Some(Value::sql(position, ""))),
            ("type", Some(data_type(&column.data_type))),
            ("collation", self.collation_of(column).as_deref().map(Value::collation)),
        ]);
        for option in &column.options {
            let word = || Some(Value::exact(option));
            let attribute = match option {
                ColumnOption::NotNull => ("nullability", word()),
                ColumnOption::Default { value: Expr::Literal(Literal::Null), .. } => continue,
                ColumnOption::Default { value, .. } => ("default", Some(self.value(value, Some(column)))),
                ColumnOption::OnUpdate(value) => ("value on update", Some(self.expression(value))),
                ColumnOption::AutoIncrement | ColumnOption::AutoRandom { .. } => ("automatic value", word()),
                ColumnOption::Comment(text) => ("comment", Value::comment(text)),
                ColumnOption::Generated { expr, stored, .. } => {
                    own.insert("storage", Value::exact(if *stored { "STORED" } else { "VIRTUAL" }));
                    ("expression", Some(self.expression(expr)))
                }
                ColumnOption::Visible(false) => ("visibility", word()),
                ColumnOption::Srid(_) => ("reference system", word()),
                _ => continue,
            };
            own.extend(part([attribute]));
        }
        own
    }

    fn collation_of(&self, column: &ColumnDef) -> Option<String> {
        use TypeName as T;
        let DataType { name, charset, collation, .. } = &column.data_type;
        matches!(
            name,
            T::Char | T::VarChar | T::TinyText | T::Text | T::MediumText | T::LongText | T::Enum | T::Set
        )
        .then(|| collation_of(self.definition, charset.as_deref(), collation.as_deref()))?
        .or_else(|| self.collation.clone())
    }

    fn index(&self, index: &IndexDef) -> Part {
        let mut parts = index.parts.clone();
        let mut expressions = Vec::new();
        for part in &mut parts {
            match &mut part.key {
                // Older servers print the length of the bounding box.
                IndexPartKey::Column { length, .. } if index.kind == IndexKind::Spatial => *length = None,
                IndexPartKey::Column { .. } => {}
                IndexPartKey::Expr(expr) => {
                    // A cast to an array is valid only in an index, so the source cannot be asked about it.
                    let (inner, outline) = match &*expr {
                        Expr::Cast { expr: inner, to, array: true } => {
                            let to = DataType { charset: None, ..to.clone() };
                            (inner.to_string(), format!("expression AS {to} ARRAY"))
                        }
                        whole => (whole.to_string(), "expression".to_owned()),
                    };
                    expressions.push(inner);
                    part.key = IndexPartKey::Column { name: Ident::new(outline), length: None };
                }
            }
        }
        let options = &index.options;
        part([
            ("kind", Some(Value::exact(format!("{:?}", index.kind).to_uppercase()))),
            ("list of columns", Some(Value::sql(list(parts.iter().map(ToString::to_string)), ""))),
            ("expression", (!expressions.is_empty()).then(|| self.expression(expressions.join(", ")))),
            ("condition", options.condition.as_ref().map(|condition| Value::sql(condition, ""))),
            ("parser", options.parser.as_ref().map(|name| Value::exact(name.lower()))),
            ("visibility", (options.visible == Some(false)).then(|| Value::exact("INVISIBLE"))),
            ("comment", options.comment.as_deref().and_then(Value::comment)),
        ])
    }

    fn foreign_key(&self, key: &ForeignKey) -> Part {
        let parent = &key.references;
        let columns = list(parent.columns.iter().map(ToString::to_string));
        let action = |action: &Option<ReferenceAction>| match action {
            None | Some(ReferenceAction::Restrict | ReferenceAction::NoAction) => None,
            Some(action) => Some(Value::exact(action)),
        };
        part([
            ("list of columns", Some(Value::sql(list(key.columns.iter().map(ToString::to_string)), ""))),
            ("parent", Some(Value::sql(format!("{} ({columns})", parent.table), &self.definition.database))),
            ("action on delete", action(&parent.on_delete)),
            ("action on update", action(&parent.on_update)),
        ])
    }

    fn check(&self, check: &CheckConstraint) -> Part {
        part([
            ("condition", Some(self.expression(with_regexp_operators(&check.expr)))),
            ("enforcement", (!check.enforced).then(|| Value::exact("NOT ENFORCED"))),
        ])
    }

    fn partitions(&self, partitioning: &PartitionBy, own: &mut Part, parts: &mut Description) {
        use PartitionMethod as M;
        let (method, key, columns, is_linear) = match &partitioning.method {
            M::Hash { linear, expr } => ("HASH", Some(expr), &[][..], *linear),
            M::Key { linear, columns, .. } => ("KEY", None, &columns[..], *linear),
            M::Range(expr) => ("RANGE", Some(expr), &[][..], false),
            M::RangeColumns(columns) => ("RANGE COLUMNS", None, &columns[..], false),
            M::List(expr) => ("LIST", Some(expr), &[][..], false),
            M::ListColumns(columns) => ("LIST COLUMNS", None, &columns[..], false),
            M::Interval(_) => ("INTERVAL", None, &[][..], false),
        };
        let names = || Value::sql(list(columns.iter().map(ToString::to_string)), "");
        let subpartitions = partitioning.subpartition.as_ref().map(|(method, _)| Value::sql(method, ""));
        own.extend(part([
            ("partitioning", Some(Value::exact(method))),
            ("partitioning key", Some(key.map_or_else(names, |expr| self.expression(expr)))),
            (super::LINEAR, is_linear.then(|| Value::exact("LINEAR"))),
            (super::SUBPARTITIONING, subpartitions),
        ]));
        let tuple = |values: &mut dyn Iterator<Item = Option<&Expr>>| {
            list(values.enumerate().map(|(index, value)| {
                let name = columns.get(index).map(Ident::lower);
                let column = self.create.columns.iter().find(|column| Some(column.name.lower()) == name);
                value.map_or("MAXVALUE".to_owned(), |value| self.value(value, column).canonical)
            }))
        };
        for (position, partition) in partitioning.partitions.iter().enumerate() {
            let values = match &partition.values {
                PartitionValues::None => format!("number {position}"),
                PartitionValues::Default => "DEFAULT".to_owned(),
                PartitionValues::LessThan(bound) => {
                    format!("LESS THAN ({})", tuple(&mut bound.iter().map(Option::as_ref)))
                }
                PartitionValues::In(values) => {
                    let row = |value: &Expr| match value {
                        Expr::Row(items) => format!("({})", tuple(&mut items.iter().map(Some))),
                        single => tuple(&mut [Some(single)].into_iter()),
                    };
                    let mut rows: Vec<String> = values.iter().map(row).collect();
                    rows.sort();
                    format!("IN ({})", rows.join(", "))
                }
            };
            parts
                .insert(("partition", partition.name.lower()), part([("range", Some(Value::exact(values)))]));
        }
        for position in (0..partitioning.count.unwrap_or(1)).filter(|_| partitioning.partitions.is_empty()) {
            let values = Value::exact(format!("number {position}"));
            parts.insert(("partition", format!("p{position}")), part([("range", Some(values))]));
        }
    }

    fn expression(&self, expr: impl ToString) -> Value {
        let text = expr.to_string();
        let query = Some(format!("SELECT {text} FROM {}", self.definition.name));
        Value { query, ..Value::sql(text, &self.definition.database) }
    }

    /// A default or a bound of a partition, as a value of the column's type.
    fn value(&self, expr: &Expr, column: Option<&ColumnDef>) -> Value {
        use TypeName as T;
        let type_name = column.map_or(T::BigInt, |column| column.data_type.name);
        let collation = column.and_then(|column| Collation::from_name(&self.collation_of(column)?));
        let Some(bytes) = constant(expr, collation.map_or(Charset::Binary, Collation::charset)) else {
            return self.expression(expr);
        };
        let (text, is_bits) =
            (String::from_utf8_lossy(&bytes), matches!(expr, Expr::Literal(Literal::Bit(_))));
        let canonical = match type_name {
            T::Bit if is_bits => {
                bytes.iter().fold(0u64, |bits, byte| bits << 8 | u64::from(*byte)).to_string()
            }
            T::Bool
            | T::Bit
            | T::TinyInt
            | T::SmallInt
            | T::MediumInt
            | T::Int
            | T::BigInt
            | T::Decimal
            | T::Year => without_padding(&text),
            T::Float => text.parse::<f64>().map_or(text.to_string(), |real| format!("{:e}", real as f32)),
            T::Double => text.parse::<f64>().map_or(text.to_string(), |real| format!("{real:e}")),
            T::Date | T::Time | T::DateTime | T::Timestamp => {
                let (sign, text) = text.strip_prefix('-').map_or(("", &*text), |rest| ("-", rest));
                let fields =
                    text.split(['-', ':', ' ', 'T']).map(without_padding).collect::<Vec<_>>().join(" ");
                let fields = fields.trim_end_matches(" 0");
                format!("{}{fields}", if fields == "0" { "" } else { sign })
            }
            T::Binary => format!("'{}'", bytes.escape_ascii().to_string().trim_end_matches("\\x00")),
            T::Char => format!("'{}'", bytes.escape_ascii().to_string().trim_end_matches(' ')),
            T::Json => canonical(&text, ""),
            _ => format!("'{}'", bytes.escape_ascii()),
        };
        Value::of(expr.to_string(), canonical)
    }
}

/// MySQL and Tidewater print `REGEXP` in a check as `REGEXP_LIKE`, which MariaDB does not have.
fn with_regexp_operators(condition: &Expr) -> Expr {
    let mut copy = condition.clone();
    let mut pending = vec![&mut copy];
    while let Some(expr) = pending.pop() {
        if let Expr::Function(call) = &*expr
            && let ("regexp_like", [text, pattern]) = (call.name.as_str(), call.args.as_slice())
        {
            *expr =
                Expr::Regexp { expr: text.clone().into(), pattern: pattern.clone().into(), negated: false };
        }
        pending.extend(expr.children_mut());
    }
    copy
}

/// Returns the text of a literal in UTF-8, or its bytes if the column is binary.
fn constant(expr: &Expr, column: Charset) -> Option<Vec<u8>> {
    let decode = |bytes: &[u8], charset: Option<&str>, otherwise: Charset| match charset
        .and_then(Charset::from_name)
        .unwrap_or(otherwise)
    {
        charset if column == Charset::Binary || charset == Charset::Binary => bytes.to_vec(),
        charset => charset.decode_lossy(bytes).into_owned(),
    };
    Some(match expr {
        Expr::Literal(Literal::String(text)) => decode(&text.value, text.charset.as_deref(), Charset::Binary),
        Expr::Literal(Literal::Hex(bytes) | Literal::Bit(bytes)) => {
            decode(&bytes.value, bytes.charset.as_deref(), column)
        }
        Expr::Literal(Literal::Bool(value)) => u8::from(*value).to_string().into_bytes(),
        Expr::Literal(Literal::Date(text) | Literal::Time(text) | Literal::Timestamp(text)) => {
            text.clone().into()
        }
        Expr::Literal(Literal::Null) => return None,
        Expr::Literal(number) => number.to_string().into_bytes(),
        Expr::Unary { op: UnaryOp::Minus, expr } => [&b"-"[..], &constant(expr, column)?].concat(),
        _ => return None,
    })
}

/// Removes the zeros that do not change a number.
fn without_padding(number: &str) -> String {
    let number =
        if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number };
    match number.trim_start_matches('0') {
        "" => "0".to_owned(),
        digits => digits.to_owned(),
    }
}
