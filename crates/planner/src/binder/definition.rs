//! The expressions of a table definition: generated columns, expression indexes, partitions and CHECK constraints.
//!
//! Building an expression reads session variables, but these belong to the table, so they are built in a context of
//! their own ([`Settings`]). Its values are the defaults of a new database, with which most existing indexes were
//! written. Changing one of them would invalidate those indexes.

use std::collections::BTreeMap;
use std::rc::Rc;

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_expr::internal::{Dependencies, unrecorded};
use tidewater_expr::{ColumnRef, EvalContext, Expr, FunctionCall, build_column_value, keep_hidden_digits};
use tidewater_types::internal::are_equivalent_zones;
use tidewater_types::{Charset, Collation, Datum, FieldType, SqlMode, TimeZone, TypeCode, Warnings, deeper};

use super::dml::takes_hidden_digits;
use super::mode_effect::ModeEffect;
use super::{Binder, Scope};
use crate::equality::is_same_constant;
use crate::expr_tools::substitute;
use crate::logical::ComputedColumn;
use crate::{PlanContext, PlanError};

const COLLATION: Collation = Collation::Utf8mb4_0900AiCi;
const DIV_PRECISION_INCREMENT: u8 = 4;

/// Functions that pass a collation on, but do not compare by it. Omitting one only keeps an index from being used.
const IGNORE_COLLATION: &str = "addtime ascii bin bin_to_uuid bit_length case cast char_length coalesce column_value \
    concat concat_ws crc32 date_add date_format date_sub elt extract hex if ifnull inet6_ntoa inet_aton is_not_null \
    isnull json_contains json_extract json_keys json_length json_unquote json_valid json_value left length lpad \
    ltrim md5 oct ord quote repeat reverse right rpad rtrim sha1 sha2 sm3 str_to_date substring subtime timediff \
    timestampdiff to_base64";

/// How much of the session an expression of a definition sees.
#[derive(Clone, Copy)]
pub(super) enum Settings {
    /// For values that are computed once, or only shown. As in MySQL, they follow the session's time zone, SQL mode,
    /// `default_week_format`, `lc_time_names` and `block_encryption_mode`.
    Statement,
    /// For values that are kept only in index entries, and must be computed again to remove them. Nothing of the
    /// session applies.
    Index,
}

impl Settings {
    /// The settings by which writes compute a generated column.
    pub(super) fn of_column(table: &TableInfo, column: &ColumnInfo) -> Self {
        let is_partitioned = table.partition.is_some() || table.partition_change.is_some();
        // One virtual column can be computed from another, so all follow the same rules.
        match column.is_virtual_generated() && (is_partitioned || has_virtual_index(table)) {
            true => Self::Index,
            false => Self::Statement,
        }
    }

    fn context(self, session: &EvalContext, column: Option<&ColumnInfo>) -> EvalContext {
        let base = match self {
            Self::Statement => session.clone(),
            Self::Index => EvalContext {
                time_zone: column.map_or_else(TimeZone::utc, ColumnInfo::generated_time_zone),
                sql_mode: SqlMode::DEFAULT,
                default_week_format: 0,
                ..EvalContext::default()
            },
        };
        EvalContext {
            collation: COLLATION,
            utf8mb4_collation: COLLATION,
            client_charset: Charset::Utf8mb4,
            div_precision_increment: DIV_PRECISION_INCREMENT,
            warnings: Warnings::default(),
            ..base
        }
    }
}

/// The virtual columns of a table that a statement reads.
#[derive(Default)]
pub(super) struct VirtualColumns {
    /// One for each requested column, in terms of stored columns.
    pub(super) values: Vec<Expr>,
    /// The columns and indexed expressions for which this session computes the values that the indexes hold.
    pub(super) indexable: Vec<ComputedColumn>,
}

impl Binder<'_> {
    /// Binds the text of a partition expression or CHECK constraint, or of the generated `column`.
    pub(super) fn bind_table_expr(
        &self,
        scope: &Rc<Scope>,
        text: &str,
        settings: Settings,
        column: Option<&ColumnInfo>,
    ) -> Result<Expr, PlanError> {
        let bind_in = |eval: &EvalContext| {
            let (vars, system_variable) = (self.cx.vars.clone(), &|_, _: &str| None);
            let cx = PlanContext { eval, vars, system_variable, current_db: None, ..*self.cx };
            Binder::new(&cx).bind_text(scope, text).map(without_default_week_modes)
        };
        let bind = || {
            let eval = settings.context(self.cx.eval, column);
            // Earlier releases accepted definitions under `utf8mb4_bin`, which can be mixed with more collations.
            let bin = Collation::Utf8mb4Bin;
            bind_in(&eval).or_else(|error| {
                bind_in(&EvalContext { collation: bin, utf8mb4_collation: bin, ..eval }).map_err(|_| error)
            })
        };
        let mut value = if let Settings::Index = settings { unrecorded(bind) } else { bind() }?;
        // A column of the displayed scale gets the same value either way, and queries find it by the plain expression.
        if let Some(ColumnInfo { field_type: to, .. }) = column
            && let from = value.field_type_ref()
            && from.code == TypeCode::NewDecimal
            && (to.code, to.decimals) != (from.code, from.decimals)
            && takes_hidden_digits(to, from)
        {
            keep_hidden_digits(&mut value);
        }
        Ok(value)
    }

    /// Binds these virtual columns, which are in the order of the table, and the expressions of the table's indexes.
    pub(super) fn bind_virtual_columns(
        &mut self,
        table: &TableInfo,
        scope: &Rc<Scope>,
        requested: &[(&ColumnInfo, ColumnRef)],
    ) -> Result<VirtualColumns, PlanError> {
        let mut columns = requested.to_vec();
        for column in table.columns.iter().filter(|column| column.hidden && column.is_virtual_generated()) {
            columns.push((column, self.new_column(column.generated_expr.clone(), column.field_type.clone())));
        }
        let eval = self.cx.eval;
        let has_index = has_virtual_index(table);
        // A virtual column can be computed from earlier ones.
        let (mut earlier, mut earlier_indexed) = (BTreeMap::new(), BTreeMap::new());
        let mut result = VirtualColumns::default();
        for (position, (column, reference)) in columns.into_iter().enumerate() {
            let bind = |settings, earlier: &BTreeMap<u64, Expr>| {
                let mut expr = self.bind_table_expr(scope, &column.generated_expr, settings, Some(column))?;
                substitute(&mut expr, earlier);
                Ok::<_, PlanError>(expr)
            };
            let is_requested = position < requested.len();
            let mut value = match bind(Settings::Statement, &earlier) {
                // While its index is added or dropped, an expression may name columns that are not public.
                Err(_) if !is_requested => continue,
                value => value?,
            };
            let indexed = has_index.then(|| bind(Settings::Index, &earlier_indexed).ok()).flatten();
            let mut is_indexable = indexed.as_ref().is_some_and(|indexed| gives_same_values(indexed, &value));
            if is_requested {
                let stored = |expr| build_column_value(expr, column.field_type.clone());
                value = stored(value);
                earlier.insert(reference.unique_id, value.clone());
                earlier_indexed.extend(indexed.map(|indexed| (reference.unique_id, stored(indexed))));
                result.values.push(value.clone());
                is_indexable &= !column.hidden;
            }
            if is_indexable
                && evaluates_as_indexed(&value, table, eval)
                && let effect @ (ModeEffect::Unchanged | ModeEffect::MoreNulls) =
                    ModeEffect::of(&value, eval.sql_mode())
            {
                // Conditions are folded before they are matched. Warnings are due only if they use the expression.
                let warned = eval.warnings.count();
                let expr = value.fold(eval);
                eval.warnings.rewind(warned);
                result.indexable.push(ComputedColumn {
                    offset: column.offset,
                    column: reference,
                    expr,
                    has_unindexed_nulls: effect == ModeEffect::MoreNulls,
                });
            }
        }
        Ok(result)
    }
}

/// Definitions always name the mode of WEEK(). Without mode 0, they match statements that omit it.
fn without_default_week_modes(mut expr: Expr) -> Expr {
    expr.rewrite_calls(&mut |part| {
        if let Expr::Function(call) = part
            && let ("week", [_, Expr::Literal { value: Datum::Int(0), .. }]) =
                (call.function.name, &call.args[..])
        {
            call.args.pop();
        }
    });
    expr
}

fn has_virtual_index(table: &TableInfo) -> bool {
    let mut parts = table.indices.iter().flat_map(|index| &index.columns);
    parts.any(|part| table.columns.get(part.offset).is_some_and(ColumnInfo::is_virtual_generated))
}

/// Whether evaluation in this session reads nothing that differs from the context in which index entries are computed.
fn evaluates_as_indexed(expr: &Expr, table: &TableInfo, session: &EvalContext) -> bool {
    let dependencies = Dependencies::of(expr);
    let has_session_zone =
        |column: &ColumnInfo| are_equivalent_zones(&column.generated_time_zone(), session.time_zone());
    // The expression may include those of other columns.
    let mut columns = table.columns.iter().filter(|column| column.is_virtual_generated());
    Dependencies::STORE_SETTINGS.contains(dependencies)
        && (!dependencies.contains(Dependencies::TIME_ZONE) || columns.all(has_session_zone))
}

/// Whether two expressions differ at most in collations that do not affect their values. A statement that repeats an
/// expression of a definition does so with the collations of its session.
pub(crate) fn gives_same_values(a: &Expr, b: &Expr) -> bool {
    match (a, b) {
        (Expr::Column(a), Expr::Column(b)) => a.unique_id == b.unique_id,
        (
            Expr::Literal { value, field_type: own },
            Expr::Literal { value: other_value, field_type: other },
        ) => {
            let is_ascii = matches!(value, Datum::Bytes(text) if text.is_ascii());
            let extends_ascii = |own: &FieldType| own.is_text() && !own.charset().is_wide();
            let is_alike = own == other || (is_ascii && extends_ascii(own) && extends_ascii(other));
            (is_alike && value == other_value) || is_same_constant((value, own), (other_value, other))
        }
        (Expr::Function(a), Expr::Function(b)) => {
            let (own, other) = (&a.field_type, &b.field_type);
            // The declared length of UNHEX follows the character set of its digits, and cuts nothing.
            let is_unhex = a.function.name == "unhex";
            a.function.name == b.function.name
                && a.args.len() == b.args.len()
                && (own == other || are_similar_texts(own, other) || is_unhex)
                && (own.charset() == other.charset() || !converts_text(a))
                && (a.collation == b.collation || ignores_collation(a))
                && deeper(|| a.args.iter().zip(&b.args).all(|(a, b)| gives_same_values(a, b)))
        }
        _ => false,
    }
}

fn are_similar_texts(a: &FieldType, b: &FieldType) -> bool {
    let is_utf8 = |own: &FieldType| own.is_text() && own.charset().is_utf8();
    is_utf8(a) && is_utf8(b) && (a.code, a.length) == (b.code, b.length)
}

/// Whether a call is a cast of text or JSON, which replaces the characters that its character set lacks.
fn converts_text(call: &FunctionCall) -> bool {
    let has_characters = |own: &FieldType| own.has_charset() || own.code == TypeCode::Json;
    call.function.name == "cast" && call.args.iter().any(|arg| has_characters(arg.field_type_ref()))
}

fn ignores_collation(call: &FunctionCall) -> bool {
    !call.args.iter().any(|arg| arg.field_type_ref().has_charset())
        || IGNORE_COLLATION.split(' ').any(|name| name == call.function.name)
}
