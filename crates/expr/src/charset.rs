//! Where an operation meets text and binary strings, or asks for a text's bytes.
//!
//! Text is UTF-8 in memory. Its charset's own bytes count as soon as somebody looks at bytes: in `HEX`, `LENGTH` or
//! `MD5`, and where a text joins or meets a binary string. A cast between the two does the work.

use tidewater_types::charset::shown_bytes;
use tidewater_types::internal::{has_foreign_members, is_east_asian};
use tidewater_types::{Charset, Collation, Datum, FieldType, TypeFlags};

use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::{build_cast, forced_cast};

/// Functions whose first argument counts by its bytes.
const OF_BYTES: &[&str] = &[
    "ascii",
    "bit_length",
    "compress",
    "crc32",
    "decode",
    "encode",
    "hex",
    "length",
    "md5",
    "password",
    "sha1",
    "sha2",
    "sm3",
    "to_base64",
];

/// Gives functions of bytes the bytes that their arguments have in their charsets.
pub(crate) fn take_bytes(function: &str, args: &mut [Expr]) {
    let positions: &[usize] = match function {
        // All but the name of the key derivation.
        "aes_decrypt" | "aes_encrypt" => &[0, 1, 2, 4, 5],
        _ if OF_BYTES.contains(&function) => &[0],
        _ => return,
    };
    args.iter_mut().enumerate().filter(|(at, _)| positions.contains(at)).for_each(|(_, arg)| to_binary(arg));
}

/// Whether this is an `ENUM` or `SET` whose members have characters that count as `?` when they are compared.
pub(crate) fn has_unknown_members(arg: &Expr) -> bool {
    let field_type = arg.field_type_ref();
    is_east_asian(field_type.charset()) && has_foreign_members(field_type)
}

/// Gives all text operands `?` for the characters that the collation's set lacks.
pub(crate) fn replace_unknown(args: &mut [Expr], collation: Collation) {
    let is_known = |arg: &Expr| match arg {
        Expr::Literal { value: Datum::Bytes(text), .. } => collation.charset().accepts(text).is_ok(),
        _ => !arg.field_type_ref().is_text(),
    };
    for arg in args.iter_mut().filter(|arg| !is_known(arg)) {
        let to = FieldType { length: -1, ..arg.field_type_ref().clone() }.with_collation(collation);
        // A cast within one set does not look at the characters.
        let unicode = FieldType::string().with_collation(Collation::Utf8mb4Bin);
        *arg = forced_cast(forced_cast(std::mem::replace(arg, Expr::null()), unicode), to);
    }
}

/// Makes strings comparable under the collation that an operation has found for them.
pub(crate) fn agree(args: &mut [Expr], collation: Collation) -> Result<(), ExprError> {
    let strings = args.iter_mut().filter(|arg| arg.field_type_ref().is_string());
    if collation == Collation::Binary {
        strings.for_each(to_binary);
        return Ok(());
    }
    for arg in strings.filter(|arg| arg.field_type_ref().is_binary_string()) {
        match arg {
            Expr::Literal { value: Datum::Bytes(bytes), field_type } => {
                if let Some(text) = text_of(bytes, field_type, collation)? {
                    *arg = text;
                }
            }
            _ if !collation.charset().is_utf8() => {
                let to = FieldType::string().with_collation(collation);
                *arg = build_cast(std::mem::replace(arg, Expr::null()), to);
            }
            _ => {}
        }
    }
    Ok(())
}

/// A binary literal as text. Only what the statement spells out in digits is an error when it is none.
fn text_of(bytes: &[u8], field_type: &FieldType, collation: Collation) -> Result<Option<Expr>, ExprError> {
    let to = collation.charset();
    match Charset::Binary.convert(bytes, to) {
        Ok(text) => {
            let mut field_type = field_type.clone().with_collation(collation);
            field_type.flags.remove(TypeFlags::UNSIGNED);
            Ok(Some(Expr::Literal { value: Datum::Bytes(text.into_owned()), field_type }))
        }
        Err(_) if field_type.is_unsigned() => {
            Err(ExprError::NoText { value: shown_bytes(bytes), charset: to.name().to_owned() })
        }
        Err(_) => Ok(None),
    }
}

/// Whether every string of one charset is the same string of the other.
pub(crate) fn is_same_text(from: Charset, to: Charset) -> bool {
    from == to
        || (to == Charset::Utf8mb4 && from != Charset::Binary)
        || (to == Charset::Binary && from.is_utf8())
}

pub(crate) fn to_binary(arg: &mut Expr) {
    let field_type = arg.field_type_ref();
    if field_type.is_text() && !field_type.charset().is_utf8() {
        *arg = build_cast(std::mem::replace(arg, Expr::null()), FieldType::binary_string());
    }
}
