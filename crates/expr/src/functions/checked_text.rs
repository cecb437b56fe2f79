//! Converts the other arguments of a function that edits its first one to the character set of that one.
//!
//! The result has that character set, so a cast would silently put `?` into it. Bytes that are not text could match
//! part of a character, and leave the rest of it in the result. Both are error 3854, as in MySQL.

use tidewater_types::charset::shown_bytes;
use tidewater_types::{Charset, Datum, ErrorCode, FieldType};

use super::string::bytes;
use crate::collate;
use crate::error::ExprError;
use crate::expr::{Expr, FunctionCall, Prepared};
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

const EDITING: &[&str] =
    &["insert", "lpad", "replace", "rpad", "substring_index", "trim", "trim_leading", "trim_trailing"];

/// It is in no table of functions, so SQL cannot call it and stores cannot evaluate it.
static FUNCTION: FunctionDef =
    FunctionDef::new("checked_text", 1, 2, |i| Ok(i.arg(0).clone()), Kernel::Strict(checked_text))
        .with(FunctionTraits::SESSION);

/// Adds the conversion to those arguments of a call that may need it. The call's collation has been derived.
pub(crate) fn convert_pieces(i: &mut Inference<'_>) {
    let (collation, to) = (i.collation, i.collation.charset());
    if to == Charset::Binary || !EDITING.contains(&i.name) {
        return;
    }
    let Some((edited, pieces)) = i.args.split_first_mut() else { return };
    for piece in pieces.iter_mut().filter(|piece| can_fail(piece, to)) {
        // Beside NULL nothing is converted. Only a column is repeated, so that nested calls do not multiply.
        let edited = (matches!(edited, Expr::Column(_)) && !piece.is_constant()).then(|| edited.clone());
        let length = piece.field_type_ref().length;
        let (_, coercibility) = collate::of(piece);
        *piece = Expr::Function(Box::new(FunctionCall {
            function: &FUNCTION,
            args: [std::mem::replace(piece, Expr::null())].into_iter().chain(edited).collect(),
            collation,
            field_type: FieldType::varchar(length).with_collation(collation),
            coercibility,
            prepared: Prepared::default(),
        }));
    }
}

fn can_fail(piece: &Expr, to: Charset) -> bool {
    let field_type = piece.field_type_ref();
    let from = field_type.charset();
    match piece {
        _ if !field_type.is_string() || from == to => false,
        Expr::Literal { value: Datum::Bytes(text), .. } => convert(text, from, to).is_err(),
        _ => from == Charset::Binary || to != Charset::Utf8mb4,
    }
}

fn checked_text(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    convert(bytes(&args[0]), call.arg_type(0).charset(), call.field_type().charset()).map(Datum::Bytes)
}

fn convert(text: &[u8], from: Charset, to: Charset) -> Result<Vec<u8>, ExprError> {
    let converted = match from {
        Charset::Binary => from.convert(text, to).map(Vec::from),
        _ => to.accepts(text).map(|()| text.to_vec()),
    };
    converted.map_err(|_| {
        ExprError::refused(ErrorCode::CannotConvertString, &[&shown_bytes(text), &from.name(), &to.name()])
    })
}
