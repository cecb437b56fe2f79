//! The INSERT that a line of a file stands for. Fields for columns are its parameters; fields for user variables are
//! assigned to these.

use std::borrow::Cow;

use tidewater_catalog::TableInfo;
use tidewater_expr::EvalContext;
use tidewater_expr::internal::current_timestamp;
use tidewater_parser::ast::{self, ColumnName, Expr, LoadConflict, LoadData, LoadTarget};
use tidewater_types::{Collation, Datum, ErrorCode, FieldType, SqlError, TypeCode, deeper};

/// Where the fields of a line go.
#[non_exhaustive]
pub struct LineMapping {
    /// The INSERT of one line.
    pub statement: ast::Statement,
    /// The user variables that take fields.
    pub variables: LineVariables,
    /// How many fields a line should have, beside those of generated columns.
    pub fields: usize,
    /// Whether values go to columns as they are, without any expression.
    pub plain: bool,
    /// The places and types of the fields for `TIMESTAMP NOT NULL` columns.
    timestamps: Vec<(usize, FieldType)>,
}

impl LineMapping {
    /// Creates the mapping of a statement. `collation` is that of the database.
    pub fn new(load: &LoadData, table: &TableInfo, collation: Collation) -> Self {
        let (targets, _) = targets(load, table);
        let timestamp = |(place, target): (usize, &LoadTarget)| {
            let LoadTarget::Column(column) = target else { return None };
            let own = &table.public_column(&column.name)?.field_type;
            (own.code == TypeCode::Timestamp && own.is_not_null()).then(|| (place, own.clone()))
        };
        Self {
            timestamps: targets.iter().enumerate().filter_map(timestamp).collect(),
            statement: insert_of(load, &targets),
            variables: LineVariables::new(&targets, collation),
            fields: targets.len(),
            plain: load.assignments.is_empty()
                && targets.iter().all(|target| matches!(target, LoadTarget::Column(_))),
        }
    }

    /// Replaces NULL with the current time in the fields for `TIMESTAMP NOT NULL` columns.
    #[doc(hidden)]
    pub fn with_timestamps<'f>(&self, fields: &'f [Datum], eval: &EvalContext) -> Cow<'f, [Datum]> {
        let mut fields = Cow::Borrowed(fields);
        for (place, own) in &self.timestamps {
            if fields.get(*place).is_some_and(Datum::is_null) {
                fields.to_mut()[*place] =
                    Datum::Bytes(current_timestamp(eval, own).format(own.fsp()).into_bytes());
            }
        }
        fields
    }

    /// Reports a line with too few or too many fields: as an error in strict mode without IGNORE, else as a warning.
    pub fn check_width(&self, width: usize, line: u64, eval: &EvalContext) -> Result<(), SqlError> {
        let (code, message) = if width < self.fields {
            (ErrorCode::WarnTooFewRecords, format!("Row {line} doesn't contain data for all columns"))
        } else if width > self.fields {
            (
                ErrorCode::WarnTooManyRecords,
                format!("Row {line} was truncated; it contained more data than there were input columns"),
            )
        } else {
            return Ok(());
        };
        if !eval.ignore_errors && eval.sql_mode.is_strict() {
            return Err(SqlError::new(code, message));
        }
        eval.warn(code.number(), message);
        Ok(())
    }
}

/// The fields of generated columns, which are passed over.
pub(crate) struct GeneratedFields {
    /// Their places in a line, ascending.
    places: Vec<usize>,
    /// Without a list of columns, a line of so many fields has none of them.
    width_without: Option<usize>,
}

impl GeneratedFields {
    pub(crate) fn count(&self) -> usize {
        self.places.len()
    }

    pub(crate) fn remove_from(&self, fields: &mut Vec<Datum>) {
        let width = fields.len();
        if self.width_without != Some(width) {
            self.places
                .iter()
                .rev()
                .filter(|place| **place < width)
                .for_each(|place| drop(fields.remove(*place)));
        }
    }
}

/// What takes the fields of a line.
pub(crate) fn targets(load: &LoadData, table: &TableInfo) -> (Vec<LoadTarget>, GeneratedFields) {
    let mut targets = load.columns.clone();
    if targets.is_empty() {
        targets.extend(
            table.visible_columns().map(|column| LoadTarget::Column(ColumnName::bare(column.name.as_str()))),
        );
    }
    let is_generated = |target: &LoadTarget| match target {
        LoadTarget::Column(column) => {
            table.public_column(&column.name).is_some_and(|column| column.is_generated())
        }
        LoadTarget::Variable(_) => false,
    };
    let places = (0..targets.len()).filter(|place| is_generated(&targets[*place])).collect();
    targets.retain(|target| !is_generated(target));
    let width_without = load.columns.is_empty().then_some(targets.len());
    (targets, GeneratedFields { places, width_without })
}

/// Whether a column takes its field as bytes, whatever the character set of the file.
pub(crate) fn takes_bytes(field_type: &FieldType) -> bool {
    (field_type.is_binary_string() && !field_type.is_vector())
        || matches!(field_type.code, TypeCode::Bit | TypeCode::Geometry)
}

fn insert_of(load: &LoadData, targets: &[LoadTarget]) -> ast::Statement {
    let (mut columns, mut values) = (Vec::new(), Vec::new());
    // Columns that have a field and are set, too. Until then their names mean these fields.
    let mut fields = Vec::new();
    for (position, target) in targets.iter().enumerate() {
        let LoadTarget::Column(column) = target else { continue };
        if load.assignments.iter().any(|assignment| is_same(&assignment.column, column)) {
            fields.push((column, position));
        } else {
            columns.push(column.clone());
            values.push(Expr::Parameter(position));
        }
    }
    for assignment in &load.assignments {
        let mut value = assignment.value.clone();
        put_fields(&mut value, &fields);
        fields.retain(|(column, _)| !is_same(column, &assignment.column));
        columns.push(assignment.column.clone());
        values.push(value);
    }
    ast::Statement::Insert(Box::new(ast::Insert {
        hints: Vec::new(),
        replace: load.on_duplicate == LoadConflict::Replace,
        priority: None,
        ignore: false,
        table: load.table.clone(),
        partitions: load.partitions.clone(),
        columns: Some(columns),
        source: ast::InsertSource::Values(vec![values]),
        row_alias: None,
        on_duplicate: Vec::new(),
    }))
}

fn put_fields(expr: &mut Expr, fields: &[(&ColumnName, usize)]) {
    if let Expr::Column(column) = expr
        && let Some((_, position)) = fields.iter().find(|(own, _)| is_same(own, column))
    {
        *expr = Expr::Parameter(*position);
    }
    deeper(|| expr.children_mut().into_iter().for_each(|child| put_fields(child, fields)));
}

fn is_same(one: &ColumnName, other: &ColumnName) -> bool {
    one.name.eq_ignore_case(&other.name)
}

/// The user variables that take fields.
pub struct LineVariables {
    /// Lower-case names, with the places of their fields.
    names: Vec<(String, usize)>,
    field_type: FieldType,
}

impl LineVariables {
    /// Their texts have the collation of the database.
    fn new(targets: &[LoadTarget], collation: Collation) -> Self {
        let names = targets.iter().enumerate().filter_map(|(position, target)| match target {
            LoadTarget::Variable(name) => Some((name.to_lowercase(), position)),
            LoadTarget::Column(_) => None,
        });
        let collation = if collation.charset() == tidewater_types::Charset::Utf8mb4 {
            collation
        } else {
            Collation::default()
        };
        Self { names: names.collect(), field_type: FieldType::string().with_collation(collation) }
    }

    /// Gives them the fields of a line; NULL where it is too short. A plan takes its types from what they hold.
    pub fn set(&self, eval: &EvalContext, fields: &[Datum]) {
        let mut variables = eval.user_vars.lock();
        for (name, position) in &self.names {
            let value = fields.get(*position).cloned().unwrap_or(Datum::Null);
            variables.insert(name.clone(), (value, self.field_type.clone()));
        }
    }
}
