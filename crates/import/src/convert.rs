//! Turns fields into rows: conversions, the SET clause, defaults and NOT NULL.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tidewater_catalog::{ColumnInfo, InfoSchema, TableInfo};
use tidewater_ddl::internal::default_inputs;
use tidewater_expr::{EvalContext, Expr};
use tidewater_parser::ast::{self, Import, LoadTarget, ObjectName};
use tidewater_planner::{InsertSource, PhysicalPlan, WriteTable};
use tidewater_rows::{RowMaker, layout_of};
use tidewater_session::extensions::ImportHost;
use tidewater_statement::convert_context;
use tidewater_statement::error::unsupported;
use tidewater_table::TableLayout;
use tidewater_tabular::internal::json_column_alters;
use tidewater_tabular::{Batch, Expected, Kind, Layout};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, TypeCode, deeper};

use crate::references::Reference;

pub(crate) struct Row {
    /// Where it begins.
    pub(crate) line: u64,
    pub(crate) values: Result<Vec<Datum>, SqlError>,
}

pub(crate) struct Converter {
    pub(crate) table: WriteTable,
    pub(crate) eval: EvalContext,
    /// The table was derived from the file, which must be read as it was then.
    pub(crate) is_inferred: bool,
    /// A bad row is left out, and does not end the import.
    pub(crate) keeps_rejected: bool,
    /// The foreign keys that an append checks.
    pub(crate) references: Vec<Reference>,
    has_column_list: bool,
    fields: Vec<(String, Kind)>,
    /// In step with `fields`: the offset of a stored column. A variable is the parameter with its field's number.
    offsets: Vec<Option<usize>>,
    assignments: Vec<(usize, Option<Expr>)>,
    types: Vec<FieldType>,
    /// By column, whether its default reads other columns.
    reads_row: Vec<bool>,
    /// By column, the times and JSON documents that it has altered. Other conversions have notes of their own.
    rounded: Vec<AtomicU64>,
}

impl Converter {
    pub(crate) fn plan(
        host: &mut dyn ImportHost,
        info: &TableInfo,
        schema: &Arc<InfoSchema>,
        command: &Import,
    ) -> Result<Self, SqlError> {
        let (insert, used) = insert_of(command)?;
        let describe = |column: &ColumnInfo| match column.is_generated() {
            true => ((column.name.to_string(), Kind::Generated), None),
            false => ((column.name.to_string(), Kind::of(&column.field_type)), Some(column.offset)),
        };
        let mut fields =
            Vec::from_iter(info.visible_columns().filter(|_| command.columns.is_empty()).map(describe));
        for (position, listed) in command.columns.iter().enumerate() {
            let field = match listed {
                LoadTarget::Variable(name) if used.contains(&position) => ((name.clone(), Kind::Text), None),
                // Like the field of a generated column, it need not be readable.
                LoadTarget::Variable(name) => ((name.clone(), Kind::Generated), None),
                LoadTarget::Column(column) => {
                    let unknown =
                        || SqlError::with(ErrorCode::BadFieldError, &[&column.name.as_str(), &"field list"]);
                    describe(info.public_column(&column.name).ok_or_else(unknown)?)
                }
            };
            if field.1.is_some() && fields.contains(&field) {
                return Err(SqlError::with(ErrorCode::FieldSpecifiedTwice, &[&field.0.0]));
            }
            fields.push(field);
        }
        let (plan, eval) = host.plan_insert(schema, &insert, fields.len())?;
        let too_complex = || unsupported("subqueries, sequences and stored functions in IMPORT INTO");
        let PhysicalPlan::Insert(insert) = &*plan.root else { return Err(too_complex()) };
        let InsertSource::Values(values) = &insert.source else { return Err(too_complex()) };
        let (fields, offsets) = fields.into_iter().unzip();
        Ok(Self {
            table: insert.table.clone(),
            eval,
            is_inferred: false,
            keeps_rejected: false,
            references: Vec::new(),
            has_column_list: !command.columns.is_empty(),
            fields,
            offsets,
            assignments: insert.columns.iter().copied().zip(values[0].clone()).collect(),
            types: info.columns.iter().map(|column| column.field_type.clone()).collect(),
            reads_row: info.columns.iter().map(|column| !default_inputs(column).is_empty()).collect(),
            rounded: info.columns.iter().map(|_| AtomicU64::new(0)).collect(),
        })
    }

    /// Returns the number of streams to sort.
    pub(crate) fn streams(&self) -> usize {
        1 + self.table.source.info.indices.len() + self.references.len()
    }

    /// Returns a warning for each column that has altered values so far.
    pub(crate) fn roundings(&self) -> impl Iterator<Item = String> {
        self.table.source.info.columns.iter().zip(&self.rounded).filter_map(|(column, count)| {
            let (count, digits) = (count.load(Ordering::Relaxed), column.field_type.fsp());
            let reason = match column.field_type.code {
                TypeCode::Json => "rounds long JSON numbers and drops repeated keys".to_owned(),
                _ => format!("keeps {digits} fractional digits of a second"),
            };
            (count > 0).then(|| format!("column '{}' {reason}; values changed: {count}", column.name))
        })
    }

    pub(crate) fn expected(&self) -> Expected<'_> {
        match (self.is_inferred, self.has_column_list) {
            (true, _) => Expected::Unknown,
            (false, true) => Expected::ByPosition(&self.fields),
            (false, false) => Expected::ByName(&self.fields),
        }
    }

    /// Returns the state that a task needs for itself.
    pub(crate) fn row_maker(&self) -> (RowMaker, TableLayout) {
        let layout = layout_of(&self.table, &self.eval.time_zone);
        (RowMaker::new(&self.table, &layout, &self.eval, &convert_context(&self.eval)), layout)
    }

    /// Converts each row when it is asked for.
    pub(crate) fn convert<'a>(
        &'a self,
        layout: &'a Layout,
        batch: &'a Batch,
    ) -> Result<impl ExactSizeIterator<Item = Row>, SqlError> {
        let defaulted = self.defaulted(layout)?;
        let mut builder = RowBuilder {
            converter: self,
            layout,
            maker: self.row_maker().0,
            eval: self.eval.clone(),
            has_final_default: vec![false; defaulted.len()],
            defaulted,
            buffer: Vec::new(),
            source_types: [FieldType::string(), FieldType::binary_string(), FieldType::uint()],
        };
        Ok(batch.rows().map(move |(line, fields)| {
            builder.maker.set_row(line);
            let values = builder.build(fields).map_err(|mut error| {
                if line == 1 && !layout.has_header {
                    error.message += " (if this line is a header, set skip_rows = 1)";
                }
                error
            });
            Row { line, values }
        }))
    }

    /// Returns the columns that get their defaults. Expressions come last, because they can read other columns.
    fn defaulted(&self, layout: &Layout) -> Result<Vec<usize>, SqlError> {
        let mut is_given = vec![false; self.types.len()];
        layout
            .targets
            .iter()
            .filter_map(|target| self.offsets[(*target)?])
            .for_each(|offset| is_given[offset] = true);
        self.assignments.iter().for_each(|(offset, value)| is_given[*offset] = value.is_some());
        let columns = self.table.source.info.columns.iter();
        let mut columns: Vec<_> =
            columns.filter(|column| !is_given[column.offset] && !column.is_generated()).collect();
        if columns.iter().any(|column| column.default_sequence.is_some()) {
            return Err(unsupported("defaults from sequences in IMPORT INTO"));
        }
        columns.sort_by_key(|column| column.default_is_expr);
        Ok(columns.iter().map(|column| column.offset).collect())
    }
}

struct RowBuilder<'a> {
    converter: &'a Converter,
    layout: &'a Layout,
    maker: RowMaker,
    eval: EvalContext,
    defaulted: Vec<usize>,
    /// Which of them the current row has, and must keep because an assignment may have read them.
    has_final_default: Vec<bool>,
    /// Spares an allocation per field.
    buffer: Vec<u8>,
    source_types: [FieldType; 3],
}

impl RowBuilder<'_> {
    fn build<'f>(&mut self, fields: impl Iterator<Item = Option<&'f [u8]>>) -> Result<Vec<Datum>, SqlError> {
        let Converter { offsets, assignments, types, .. } = self.converter;
        let mut row = self.maker.blank();
        let mut variables = vec![Datum::Null; if assignments.is_empty() { 0 } else { offsets.len() }];
        for (field, target) in fields.zip(&self.layout.targets) {
            let Some((field, target)) = field.zip(*target) else { continue };
            if let Some(offset) = offsets[target] {
                self.assign(&mut row, offset, target, field)?;
            } else if let Some(variable) = variables.get_mut(target) {
                *variable = Datum::Bytes(field.to_vec());
            }
        }
        if !assignments.is_empty() {
            self.eval.params = variables.into();
            // An assignment can read a column that the file lacks. A missing default is reported below.
            for (offset, is_final) in self.defaulted.iter().zip(&mut self.has_final_default) {
                let reads_row = self.converter.reads_row[*offset];
                *is_final = self.maker.assign_default(&mut row, *offset).is_ok() && !reads_row;
            }
        }
        for (offset, expr) in assignments {
            let Some(expr) = expr else { continue };
            let value = expr.eval_row(&self.eval, &row, types).map_err(|error| error.to_sql_error())?;
            self.maker.assign(&mut row, *offset, &value, expr.field_type_ref())?;
        }
        for (offset, _) in
            self.defaulted.iter().zip(&self.has_final_default).filter(|(_, is_final)| !**is_final)
        {
            self.maker.assign_default(&mut row, *offset)?;
        }
        self.maker.check_nulls(&mut row, false)?;
        Ok(row)
    }

    fn assign(
        &mut self,
        row: &mut [Datum],
        offset: usize,
        target: usize,
        field: &[u8],
    ) -> Result<(), SqlError> {
        let ((name, kind), to) = (&self.converter.fields[target], &self.converter.types[offset]);
        let invalid = |problem: String| {
            SqlError::new(ErrorCode::TruncatedWrongValueForField, format!("column '{name}': {problem}"))
        };
        let Some(field) = self.layout.notation.normalize(*kind, field).map_err(invalid)? else {
            return Ok(());
        };
        let is_altered = match to.code {
            TypeCode::DateTime | TypeCode::Timestamp | TypeCode::Duration => {
                has_more_digits(&field, to.fsp())
            }
            TypeCode::Json => json_column_alters(&field),
            _ => false,
        };
        if is_altered {
            self.converter.rounded[offset].fetch_add(1, Ordering::Relaxed);
        }
        let [text, binary, unsigned] = &self.source_types;
        // As text, the digits themselves would be the bits, and the year 0 would be 2000.
        if to.code == TypeCode::Bit || (to.code == TypeCode::Year && *field == *b"0") {
            let bits = String::from_utf8_lossy(&field)
                .parse()
                .map_err(|_| invalid("expected a number".to_owned()))?;
            return Ok(self.maker.assign(row, offset, &Datum::UInt(bits), unsigned)?);
        }
        let is_binary = *kind == Kind::Binary && !(to.is_vector() && matches!(*field, [b'[', .., b']']));
        (*field).clone_into(&mut self.buffer);
        let value = Datum::Bytes(std::mem::take(&mut self.buffer));
        self.maker.assign(row, offset, &value, if is_binary { binary } else { text })?;
        if let Datum::Bytes(buffer) = value {
            self.buffer = buffer;
        }
        Ok(())
    }
}

/// Whether a time has a nonzero fractional digit beyond the first `kept`.
fn has_more_digits(time: &[u8], kept: u8) -> bool {
    let fraction = time.splitn(2, |byte| *byte == b'.').nth(1).unwrap_or_default();
    fraction.iter().take_while(|byte| byte.is_ascii_digit()).skip(kept.into()).any(|digit| *digit != b'0')
}

pub(crate) fn empty_insert(table: &ObjectName) -> Result<ast::Statement, SqlError> {
    let parsed =
        tidewater_parser::parse_one(&format!("INSERT INTO {table} () VALUES ()"), &Default::default());
    Ok(parsed.map_err(|error| error.to_sql_error())?.statement)
}

/// Returns an INSERT of the SET clause, whose plan also has the table's defaults and constraints, and the fields that
/// the clause reads.
fn insert_of(command: &Import) -> Result<(ast::Statement, Vec<usize>), SqlError> {
    let (mut statement, mut used) = (empty_insert(&command.table)?, Vec::new());
    if let ast::Statement::Insert(insert) = &mut statement {
        let (columns, mut values): (Vec<_>, Vec<_>) =
            command.assignments.iter().map(|set| (set.column.clone(), set.value.clone())).unzip();
        values.iter_mut().try_for_each(|value| bind_variables(value, &command.columns, &mut used))?;
        (insert.columns, insert.source) = (Some(columns), ast::InsertSource::Values(vec![values]));
    }
    Ok((statement, used))
}

fn bind_variables(
    expr: &mut ast::Expr,
    targets: &[LoadTarget],
    used: &mut Vec<usize>,
) -> Result<(), SqlError> {
    match expr {
        // Rows are converted in parallel.
        ast::Expr::Assign { .. } | ast::Expr::Parameter(_) => Err(unsupported(":= and ? in IMPORT INTO")),
        ast::Expr::UserVariable(name) => {
            let is_same = |target: &LoadTarget| match target {
                LoadTarget::Variable(own) => own.to_lowercase() == name.to_lowercase(),
                LoadTarget::Column(_) => false,
            };
            if let Some(field) = targets.iter().rposition(is_same) {
                *expr = ast::Expr::Parameter(field);
                used.push(field);
            }
            Ok(())
        }
        _ => deeper(|| {
            expr.children_mut().into_iter().try_for_each(|child| bind_variables(child, targets, used))
        }),
    }
}
