//! The types of computed columns.
//!
//! A result has the type of its expression as written, even if evaluating it needs no conversion. A column that holds
//! the result also keeps two facts that its type cannot express: the coercibility of a string, and that the length of
//! an integer limits its values instead of being a display width.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::internal::{
    as_result, forced_cast, is_boolean, is_wider, lossless_collation, not_boolean, value_type,
};
use tidewater_expr::{Coercibility, ColumnRef, Expr, collate};
use tidewater_types::{Collation, Datum, FieldType, TypeCode, TypeFlags};

use super::Binder;
use crate::PlanError;
use crate::equality::in_form_of;
use crate::expr_tools::has_parameter;

/// Operations whose result does not contain the text of their operands.
const COMPARISONS: &[&str] = &["eq", "ne", "lt", "le", "gt", "ge", "nulleq", "like", "in", "between"];

/// What is known of computed columns beyond their types, by column ID.
#[derive(Default)]
pub(super) struct ComputedColumns {
    /// Strings that claim their collation more or less strongly than a stored column.
    claims: BTreeMap<u64, Coercibility>,
    /// Values of type BIGINT that cannot be longer than their declared length.
    narrow: BTreeSet<u64>,
    /// The results of EXISTS and IN, which stand for predicates instead of names.
    marks: BTreeSet<u64>,
    /// The collations of parameters, except that of the connection. The variables of stored programs are parameters.
    variable_collations: Vec<Collation>,
}

impl ComputedColumns {
    fn claim(&self, expr: &Expr) -> Option<Coercibility> {
        match expr {
            Expr::Column(ColumnRef { unique_id, .. }) | Expr::Correlated { unique_id, .. } => {
                self.claims.get(unique_id).copied()
            }
            _ => None,
        }
    }

    /// Wraps a column in a cast that has its coercibility.
    pub(super) fn with_claim(&self, expr: Expr) -> Expr {
        let Some(claim) = self.claim(&expr) else { return expr };
        let field_type = expr.field_type();
        let mut cast = forced_cast(expr, field_type);
        if let Expr::Function(call) = &mut cast {
            call.coercibility = claim;
        }
        cast
    }

    /// Records the collation of a parameter.
    pub(super) fn note_parameter(&mut self, own: Collation, connection: Collation) {
        if own != connection && !self.variable_collations.contains(&own) {
            self.variable_collations.push(own);
        }
    }

    /// Lets the variables of a stored program, and the columns of a trigger's row, prevail over the literals among the
    /// operands. They are recognized by their collations, which folding and other calls preserve.
    ///
    /// They still yield to columns, unlike in MySQL: by default, variables have a binary collation here, which would
    /// make their comparisons with any column case-sensitive.
    pub(super) fn rank_variables(&self, operation: &str, mut operands: Vec<Expr>) -> Vec<Expr> {
        // A leading stored column settles the collation, and its index needs the other operands as they are.
        let is_stored = |own: &Expr| matches!(own, Expr::Column(_)) && self.claim(own).is_none();
        if self.variable_collations.is_empty() || operands.first().is_some_and(is_stored) {
            return operands;
        }
        let is_weak = |own: &Expr| {
            own.field_type_ref().has_charset()
                && self.claim(own).unwrap_or_else(|| collate::of(own).1) == Coercibility::Coercible
        };
        let is_variable = |own: &Expr| self.variable_collations.contains(&own.field_type_ref().collation);
        let Some(literal) = operands.iter().find(|own| is_weak(own) && !is_variable(own)) else {
            return operands;
        };
        let literal = self.with_claim(literal.clone());
        // The other operand may be a variable too, whose text must not be lost in a narrower character set.
        let is_convertible = COMPARISONS.contains(&operation)
            && matches!(&literal, Expr::Literal { value: Datum::Bytes(text), .. } if text.is_ascii())
            && literal.field_type_ref().is_text();
        for variable in operands.iter_mut().filter(|own| is_weak(own) && is_variable(own)) {
            let own = variable.field_type_ref().collation;
            let derived = collate::derive("eq", &[self.with_claim(variable.clone()), literal.clone()]);
            if derived.is_ok_and(|(collation, _)| collation == own || !is_convertible) {
                continue;
            }
            if !matches!(variable, Expr::Function(_)) {
                // Without a length, the cast cannot cut a later value of a parameter.
                let from = variable.field_type();
                let to = if from.is_string() { FieldType { length: -1, ..from } } else { from };
                *variable = forced_cast(variable.clone(), to);
            }
            if let Expr::Function(call) = variable {
                call.coercibility = Coercibility::SystemConstant;
            }
        }
        operands
    }

    /// Builds a call whose collation follows the claims of its arguments.
    pub(super) fn build_call(
        &self,
        args: Vec<Expr>,
        build: impl FnOnce(Vec<Expr>) -> Result<Expr, PlanError>,
    ) -> Result<Expr, PlanError> {
        if self.claims.is_empty() || args.iter().all(|arg| self.claim(arg).is_none()) {
            return build(args);
        }
        let mut built = build(args.into_iter().map(|arg| self.with_claim(arg)).collect())?;
        // The call has settled its collation, and the casts would hide the columns from indexes.
        built.rewrite_calls(&mut |part| {
            if let Expr::Function(call) = part
                && call.function.name == "cast"
                && self.claim(&call.args[0]) == Some(call.coercibility)
                && *call.args[0].field_type_ref() == call.field_type
            {
                *part = call.args.remove(0);
            }
        });
        Ok(built)
    }

    /// Records that a column holds strings of these expressions.
    pub(super) fn note_claims<'e>(
        &mut self,
        column: &ColumnRef,
        sources: impl IntoIterator<Item = &'e Expr>,
    ) {
        if !column.field_type.is_string() {
            return;
        }
        let claims =
            sources.into_iter().map(|source| self.claim(source).unwrap_or_else(|| collate::of(source).1));
        if let Some(claim) = claims.min()
            && !matches!(claim, Coercibility::Implicit | Coercibility::None)
        {
            self.claims.insert(column.unique_id, claim.min(Coercibility::Coercible));
        }
    }

    /// Records that a column holds literals.
    pub(super) fn note_literals(&mut self, column: &ColumnRef) {
        if column.field_type.is_string() {
            self.claims.insert(column.unique_id, Coercibility::Coercible);
        }
    }

    /// Records that the text in a column yields to stored columns, and cannot conflict with a literal.
    pub(super) fn note_above_literals(&mut self, column: &ColumnRef) {
        if column.field_type.is_text() {
            self.claims.insert(column.unique_id, Coercibility::SystemConstant);
        }
    }

    /// Records a column of a view that was defined under another connection collation than the reader's. MySQL gives
    /// generated text, such as that of `DATE_FORMAT`, the reader's collation, so the reader's literals never conflict.
    pub(super) fn note_view_column(&mut self, column: &ColumnRef, reader: Collation) {
        if self.claims.get(&column.unique_id) != Some(&Coercibility::Coercible) {
            return;
        }
        let literal = |own| Expr::literal(Datum::Bytes(Vec::new()), FieldType::string().with_collation(own));
        if collate::derive("eq", &[literal(column.field_type.collation), literal(reader)]).is_err() {
            self.note_above_literals(column);
        }
    }

    /// Records that the length of a column comes from [`Self::value_type`].
    pub(super) fn note_length(&mut self, column: &ColumnRef) {
        if column.field_type.code == TypeCode::LongLong && column.field_type.length < FieldType::int().length
        {
            self.narrow.insert(column.unique_id);
        }
    }

    pub(super) fn note_mark(&mut self, column: &ColumnRef) {
        self.marks.insert(column.unique_id);
    }

    /// A derived table can give the result of a predicate a name.
    pub(super) fn note_name(&mut self, named: &Expr) {
        if let Expr::Column(ColumnRef { unique_id, .. }) | Expr::Correlated { unique_id, .. } = named {
            self.marks.remove(unique_id);
        }
    }

    /// Makes a conversion to JSON give a number for a column that has the type of truth values, such as a `BIGINT(1)`
    /// or a comparison in a view. Only a predicate that is written in place gives `true` or `false`.
    pub(super) fn keep_number_in_json(&self, expr: &mut Expr) {
        if let Expr::Function(call) = expr
            && call.field_type.code == TypeCode::Json
            && let [value] = &mut call.args[..]
            && let Expr::Column(ColumnRef { unique_id, field_type, .. })
            | Expr::Correlated { unique_id, field_type, .. } = &*value
            && is_boolean(field_type)
            && !self.marks.contains(unique_id)
        {
            // A cast remains if a rule replaces the column by its expression.
            *value = forced_cast(value.clone(), not_boolean(field_type.clone()));
        }
    }

    /// The type of an expression, with a length that holds all its values.
    pub(super) fn value_type(&self, expr: &Expr) -> FieldType {
        match expr {
            Expr::Column(column) if self.narrow.contains(&column.unique_id) => column.field_type.clone(),
            other => value_type(other),
        }
    }
}

impl Binder<'_> {
    /// A new column for the values of an expression.
    pub(super) fn column_for(&mut self, expr: &Expr) -> ColumnRef {
        // `DEFAULT(column)` is still padded with zeros.
        if expr.field_type_ref().flags.contains(TypeFlags::ZEROFILL) {
            return self.computed_column(expr.field_type());
        }
        let column = self.computed_column(self.computed.value_type(expr));
        self.computed.note_length(&column);
        self.computed.note_claims(&column, [expr]);
        column
    }

    /// The collation of a result to which all operands are cast, given the one that was derived for them.
    pub(super) fn collation_holding(
        &mut self,
        derived: (Collation, Coercibility),
        operands: &[Expr],
    ) -> Collation {
        // A later value of a parameter may have other characters.
        self.cacheable &= !operands.iter().any(|own| is_wider(own, derived.0) && has_parameter(own));
        lossless_collation(derived, operands, self.cx.eval)
    }

    /// The value of a subquery or function that only returns `value`. Unlike a stored column, it has no display
    /// width, padding or members.
    pub(super) fn passed_on(&self, value: Expr) -> Expr {
        let to = as_result(self.computed.value_type(&value));
        with_type(value, to)
    }
}

/// The expression with exactly this type.
pub(super) fn with_type(expr: Expr, to: FieldType) -> Expr {
    let mut expr = in_form_of(expr, &to);
    let own = expr.field_type_ref();
    let is_exact = (own.code, own.length, own.decimals, own.is_unsigned())
        == (to.code, to.length, to.decimals, to.is_unsigned());
    match &mut expr {
        _ if to.is_vector() => {}
        // The forms are the same, so a leaf needs no cast, and a column remains usable for indexes.
        Expr::Column(ColumnRef { field_type, .. }) | Expr::Correlated { field_type, .. } => *field_type = to,
        _ if is_exact => {}
        // A string gets the coercibility of a cast, unless that could cut a later value of a parameter.
        Expr::Literal { field_type, .. } if !to.is_string() => *field_type = to,
        Expr::Parameter { field_type, .. } if !to.is_string() || to.length >= 0 => *field_type = to,
        _ => return forced_cast(expr, to),
    }
    expr
}
