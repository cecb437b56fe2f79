//! What a session tells of itself, and what is known of an expression.

use tidewater_types::{Collation, Datum, EvalType, FieldType, TypeCode};

use crate::collate::{self, Coercibility};
use crate::error::ExprError;
use crate::expr::Expr;
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

const SESSION: FunctionTraits = FunctionTraits::SESSION;

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("database", 0, 0, infer_name, Kernel::Row(database)).with(SESSION),
    FunctionDef::new("user", 0, 0, infer_name, Kernel::Row(user)).with(SESSION),
    FunctionDef::new("current_user", 0, 0, infer_name, Kernel::Row(current_user)).with(SESSION),
    FunctionDef::new("current_role", 0, 0, infer_name, Kernel::Row(current_role)).with(SESSION),
    FunctionDef::new("current_resource_group", 0, 0, infer_name, Kernel::Row(current_resource_group))
        .with(SESSION),
    // A server that reads no files for statements answers as MySQL's with `secure_file_priv=NULL` does.
    FunctionDef::new("load_file", 1, 1, infer_load_file, Kernel::Strict(|_, _| Ok(Datum::Null))),
    FunctionDef::new("version", 0, 0, infer_name, Kernel::Row(version)).with(SESSION),
    FunctionDef::new("tidb_version", 0, 0, infer_name, Kernel::Row(version)).with(SESSION),
    FunctionDef::new("icu_version", 0, 0, infer_name, Kernel::Row(|_, _| text(ICU_VERSION))),
    // Threads are numbered as connections are.
    FunctionDef::new("ps_current_thread_id", 0, 0, infer_uint, Kernel::Row(connection_id)).with(SESSION),
    FunctionDef::new("ps_thread_id", 1, 1, infer_thread, Kernel::Strict(first)),
    // No server of another kind is followed, so nothing of its log has come or will come.
    FunctionDef::new("master_pos_wait", 2, 4, infer_wait, Kernel::Row(|_, _| Ok(Datum::Null))),
    FunctionDef::new("connection_id", 0, 0, infer_uint, Kernel::Row(connection_id)).with(SESSION),
    FunctionDef::new("last_insert_id", 0, 1, infer_last_insert_id, Kernel::Row(last_insert_id))
        .with(FunctionTraits::VOLATILE),
    FunctionDef::new("found_rows", 0, 0, infer_uint, Kernel::Row(found_rows)).with(SESSION),
    FunctionDef::new("row_count", 0, 0, infer_row_count, Kernel::Row(row_count)).with(SESSION),
    FunctionDef::new("charset", 1, 1, infer_charset, Kernel::Row(first)),
    FunctionDef::new("collation", 1, 1, infer_collation, Kernel::Row(first)),
    FunctionDef::new("coercibility", 1, 1, infer_coercibility, Kernel::Row(first)),
];

/// Regular expressions follow the rules that this version of ICU has.
const ICU_VERSION: &str = "73.1";

fn infer_thread(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Int);
    i.cast_as(0, FieldType::uint());
    Ok(FieldType::uint())
}

fn infer_wait(_: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    Ok(FieldType::int())
}

fn infer_name(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.coercibility = Coercibility::SystemConstant;
    i.collation = i.ctx.collation();
    Ok(i.text(match i.name {
        "current_role" => -1,
        "user" | "current_user" => 288,
        _ => 64,
    }))
}

fn infer_load_file(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::String);
    i.collation = tidewater_types::Collation::Binary;
    Ok(i.text(-1))
}

fn infer_uint(_: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    Ok(FieldType::uint().not_null())
}

fn infer_row_count(_: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    Ok(FieldType::int().not_null())
}

fn text(text: &str) -> Result<Datum, ExprError> {
    Ok(Datum::Bytes(text.as_bytes().to_vec()))
}

fn database(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    match &call.eval.session().database {
        Some(name) => text(name),
        None => Ok(Datum::Null),
    }
}

fn user(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    text(&call.eval.account().user)
}

fn current_user(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    text(&call.eval.account().current_user)
}

fn current_role(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    text(&call.eval.account().current_role)
}

fn current_resource_group(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let services = call.eval.services();
    let group = services.and_then(|services| services.resource_group(call.eval.session().connection_id));
    text(group.as_deref().unwrap_or("default"))
}

fn version(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    text(&call.eval.session().version)
}

fn connection_id(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::UInt(call.eval.session().connection_id))
}

fn infer_last_insert_id(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Int);
    i.cast_as(0, FieldType::uint());
    Ok(FieldType::uint())
}

/// LAST_INSERT_ID(n) sets what the next LAST_INSERT_ID() gives; the session takes it after the statement.
fn last_insert_id(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let session = call.eval.session();
    match args.first() {
        None => Ok(Datum::UInt(session.next_last_insert_id.lock().unwrap_or(session.last_insert_id))),
        Some(Datum::UInt(id)) => {
            *session.next_last_insert_id.lock() = Some(*id);
            Ok(Datum::UInt(*id))
        }
        Some(_) => {
            *session.next_last_insert_id.lock() = Some(0);
            Ok(Datum::Null)
        }
    }
}

fn found_rows(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::UInt(call.eval.session().found_rows))
}

fn row_count(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Int(call.eval.session().row_count))
}

fn first(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(args[0].clone())
}

/// Replaces the argument by what is known of it: the value does not matter.
fn known(i: &mut Inference<'_>, known: &str) -> FieldType {
    i.args[0] = Expr::string(known);
    i.coercibility = Coercibility::SystemConstant;
    i.collation = i.ctx.collation();
    i.text(64).not_null()
}

fn text_collation(arg: &Expr) -> tidewater_types::Collation {
    let ft = arg.field_type_ref();
    if ft.is_string() || matches!(ft.code, TypeCode::Enum | TypeCode::Set | TypeCode::Json) {
        ft.collation
    } else {
        tidewater_types::Collation::Binary
    }
}

fn infer_charset(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let collation = text_collation(&i.args[0]);
    Ok(charset_or_collation(i, collation.charset().name()))
}

fn infer_collation(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let collation = text_collation(&i.args[0]);
    Ok(charset_or_collation(i, collation.name()))
}

/// With MySQL's default collations, `utf8` also has the name that MySQL 8 reports. TiDB's defaults keep the old one.
fn charset_or_collation(i: &mut Inference<'_>, name: &str) -> FieldType {
    match name.strip_prefix("utf8").filter(|rest| !rest.starts_with("mb")) {
        Some(rest) if i.ctx.utf8mb4_collation() != Collation::Utf8mb4Bin => {
            known(i, &format!("utf8mb3{rest}"))
        }
        _ => known(i, name),
    }
}

fn infer_coercibility(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let is_variable = i.args[0].as_call("getvar").is_some();
    let coercibility = if is_variable { Coercibility::Implicit } else { collate::of(&i.args[0]).1 };
    i.args[0] = Expr::int(coercibility as i64);
    Ok(FieldType::int().not_null())
}
