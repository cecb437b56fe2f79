//! JSON. A document argument is a JSON value or text that is parsed; a value argument becomes JSON as it is, so text is
//! a JSON string.

use std::collections::HashMap;
use std::ops::ControlFlow;

use tidewater_types::internal::JsonEditor;
use tidewater_types::{
    Collation, Datum, ErrorCode, EvalType, FieldType, JSON_DEPTH_MAX, Json, JsonError, JsonPath, JsonRef,
    JsonType, ModifyMode, PathLeg, TypeCode,
};

use super::like::like_text;
use crate::cast::json_argument;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::{boolean_type, to_json};
use crate::registry::{CallContext, FunctionDef, Inference, Kernel, VARIADIC};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("json_extract", 2, VARIADIC, infer_paths, Kernel::Strict(extract)),
    FunctionDef::new("json_unquote", 1, 1, infer_unquote, Kernel::Strict(unquote)),
    FunctionDef::new("json_object", 0, VARIADIC, infer_object, Kernel::Row(object)),
    FunctionDef::new("json_array", 0, VARIADIC, infer_array, Kernel::Row(array)),
    // document, then pairs of path and value
    FunctionDef::new("json_set", 3, VARIADIC, infer_pairs, Kernel::Row(|c, a| modify(c, a, ModifyMode::Set))),
    FunctionDef::new(
        "json_insert",
        3,
        VARIADIC,
        infer_pairs,
        Kernel::Row(|c, a| modify(c, a, ModifyMode::Insert)),
    ),
    FunctionDef::new(
        "json_replace",
        3,
        VARIADIC,
        infer_pairs,
        Kernel::Row(|c, a| modify(c, a, ModifyMode::Replace)),
    ),
    FunctionDef::new(
        "json_array_append",
        3,
        VARIADIC,
        infer_pairs,
        Kernel::Row(|c, a| edit(c, a, |json, path, value| json.array_append(path, value))),
    ),
    FunctionDef::new(
        "json_array_insert",
        3,
        VARIADIC,
        infer_pairs,
        Kernel::Row(|c, a| edit(c, a, |json, path, value| json.array_insert(path, value))),
    ),
    FunctionDef::new("json_remove", 2, VARIADIC, infer_paths, Kernel::Strict(remove)),
    FunctionDef::new("json_contains", 2, 3, infer_contains, Kernel::Strict(contains)),
    FunctionDef::new("json_contains_path", 3, VARIADIC, infer_contains_path, Kernel::Strict(contains_path)),
    FunctionDef::new("json_overlaps", 2, 2, infer_test, Kernel::Strict(overlaps)),
    // value, array
    FunctionDef::new("json_memberof", 2, 2, infer_memberof, Kernel::Strict(member_of)),
    FunctionDef::new("json_keys", 1, 2, infer_paths, Kernel::Strict(keys)),
    FunctionDef::new("json_length", 1, 2, infer_int, Kernel::Strict(length)),
    FunctionDef::new("json_depth", 1, 1, infer_int, Kernel::Strict(depth)),
    FunctionDef::new("json_type", 1, 1, infer_text, Kernel::Strict(type_name)),
    FunctionDef::new("json_valid", 1, 1, infer_valid, Kernel::Strict(valid)),
    FunctionDef::new("json_quote", 1, 1, infer_quote, Kernel::Strict(quote)),
    FunctionDef::new("json_pretty", 1, 1, infer_text, Kernel::Strict(pretty)),
    FunctionDef::new("json_storage_size", 1, 1, infer_int, Kernel::Strict(storage_size)),
    FunctionDef::new("json_storage_free", 1, 1, infer_int, Kernel::Strict(storage_free)),
    FunctionDef::new("json_merge", 2, VARIADIC, infer_documents, Kernel::Strict(merge_preserve)),
    FunctionDef::new("json_merge_preserve", 2, VARIADIC, infer_documents, Kernel::Strict(merge_preserve)),
    FunctionDef::new("json_merge_patch", 2, VARIADIC, infer_documents, Kernel::Row(merge_patch)),
    // document, 'one' or 'all', text [, escape [, paths]]
    FunctionDef::new("json_search", 3, VARIADIC, infer_search, Kernel::Row(search)),
];

// ---- typing

/// Checks the types of document arguments: a text, which is parsed, or JSON.
pub(super) fn verify_documents(
    i: &Inference<'_>,
    positions: impl IntoIterator<Item = usize>,
) -> Result<(), ExprError> {
    for position in positions {
        let Some(arg) = i.args.get(position) else { continue };
        let field_type = arg.field_type_ref();
        if matches!(field_type.code, TypeCode::Null | TypeCode::Json) {
            continue;
        }
        let is_text = field_type.is_string() || matches!(field_type.code, TypeCode::Enum | TypeCode::Set);
        if !is_text {
            return Err(ExprError::JsonType { position: position + 1, function: shown_name(i.name) });
        }
        if field_type.is_binary_string() {
            return Err(ExprError::refused(ErrorCode::InvalidJsonCharset, &[&"binary"]));
        }
    }
    Ok(())
}

/// As messages name a function: MEMBER OF is an operator.
fn shown_name(name: &'static str) -> &'static str {
    if name == "json_memberof" { "member of" } else { name }
}

fn infer_documents(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, 0..i.args.len())?;
    Ok(FieldType::json())
}

fn infer_paths(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, [0])?;
    (1..i.args.len()).for_each(|index| i.cast(index, EvalType::String));
    Ok(FieldType::json())
}

fn infer_int(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, [0])?;
    i.cast(1, EvalType::String);
    Ok(FieldType::int())
}

fn infer_valid(_: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    Ok(boolean_type(false))
}

fn infer_test(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, 0..2)?;
    Ok(boolean_type(false))
}

fn text_type(i: &mut Inference<'_>) -> FieldType {
    i.collation = Collation::Utf8mb4Bin;
    i.text(-1)
}

fn infer_text(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, [0])?;
    Ok(text_type(i))
}

fn wrong_type(i: &Inference<'_>) -> ExprError {
    ExprError::refused(ErrorCode::InvalidTypeForJsonQuote, &[&1, &i.name])
}

fn infer_unquote(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    match i.arg(0).code {
        TypeCode::Json | TypeCode::Null => {}
        TypeCode::Enum | TypeCode::Set => i.cast(0, EvalType::String),
        _ if i.arg(0).is_string() => {}
        _ => return Err(wrong_type(i)),
    }
    Ok(text_type(i))
}

fn infer_quote(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    match i.arg(0).code {
        TypeCode::Null | TypeCode::Enum | TypeCode::Set => i.cast(0, EvalType::String),
        _ if i.arg(0).is_string() => {}
        _ => return Err(wrong_type(i)),
    }
    Ok(text_type(i))
}

fn value_argument(i: &mut Inference<'_>, index: usize) {
    let expr = std::mem::replace(&mut i.args[index], Expr::null());
    i.args[index] = to_json(expr);
}

fn wrong_count(i: &Inference<'_>) -> ExprError {
    ExprError::WrongArgumentCount { name: i.name.to_owned() }
}

fn infer_array(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    (0..i.args.len()).for_each(|index| value_argument(i, index));
    Ok(FieldType::json())
}

fn infer_object(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    if i.args.len() % 2 == 1 {
        return Err(wrong_count(i));
    }
    for index in 0..i.args.len() {
        if index % 2 == 0 {
            if i.arg(index).is_binary_string() {
                return Err(ExprError::refused(ErrorCode::InvalidJsonCharset, &[&"binary"]));
            }
            i.cast(index, EvalType::String);
        } else {
            value_argument(i, index);
        }
    }
    Ok(FieldType::json())
}

fn infer_pairs(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    if i.args.len().is_multiple_of(2) {
        return Err(wrong_count(i));
    }
    verify_documents(i, [0])?;
    for index in 1..i.args.len() {
        if index % 2 == 1 { i.cast(index, EvalType::String) } else { value_argument(i, index) }
    }
    Ok(FieldType::json())
}

fn infer_contains(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, 0..2)?;
    i.cast(2, EvalType::String);
    Ok(boolean_type(false))
}

fn infer_contains_path(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, [0])?;
    (1..i.args.len()).for_each(|index| i.cast(index, EvalType::String));
    Ok(boolean_type(false))
}

fn infer_memberof(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, [1])?;
    value_argument(i, 0);
    Ok(boolean_type(false))
}

fn infer_search(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, [0])?;
    (1..i.args.len()).for_each(|index| i.cast(index, EvalType::String));
    // The strings of the document are compared like a `utf8mb4_bin` literal.
    let own = Expr::literal(Datum::from(""), FieldType::string().with_collation(Collation::Utf8mb4Bin));
    (i.collation, _) = crate::collate::derive("like", &[own, i.args[2].clone()])?;
    Ok(FieldType::json())
}

// ---- arguments

/// Refuses a key that the binary format would truncate.
pub(crate) fn check_key(key: &[u8]) -> Result<(), ExprError> {
    if key.len() > usize::from(u16::MAX) {
        Err(ExprError::refused(ErrorCode::JsonKeyTooBig, &[]))
    } else {
        Ok(())
    }
}

/// A document argument; NULL is the kernels' business.
pub(super) fn document(call: &CallContext<'_>, args: &[Datum], index: usize) -> Result<Json, ExprError> {
    match &args[index] {
        Datum::Json(json) => Ok(json.clone()),
        Datum::Bytes(text) => json_argument(text, index + 1, shown_name(call.call.function.name)),
        _ => Err(ExprError::JsonType { position: index + 1, function: shown_name(call.call.function.name) }),
    }
}

/// A value argument: `convert_json` made it JSON, and NULL is JSON's null here.
fn value(datum: &Datum) -> JsonRef<'_> {
    match datum {
        Datum::Json(json) => json.as_ref(),
        _ => JsonRef::NULL,
    }
}

fn text(datum: &Datum) -> String {
    match datum {
        Datum::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        _ => String::new(),
    }
}

fn path(datum: &Datum) -> Result<JsonPath, ExprError> {
    Ok(JsonPath::parse(&text(datum))?)
}

fn paths(args: &[Datum]) -> Result<Vec<JsonPath>, ExprError> {
    args.iter().map(path).collect()
}

/// A path that leads to one place.
fn single_path(datum: &Datum) -> Result<JsonPath, ExprError> {
    let path = path(datum)?;
    if path.is_wildcard() { Err(ExprError::JsonWildcard) } else { Ok(path) }
}

fn truth(holds: bool) -> Result<Datum, ExprError> {
    Ok(Datum::Int(i64::from(holds)))
}

// ---- kernels

fn extract(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let json = document(call, args, 0)?;
    Ok(json.as_ref().extract(&paths(&args[1..])?).map_or(Datum::Null, Datum::Json))
}

fn unquote(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let unquoted = match &args[0] {
        Datum::Json(json) => json.as_ref().unquote(),
        other => {
            let text = text(other);
            let quoted = text.len() >= 2 && text.starts_with('"') && text.ends_with('"');
            if quoted { json_argument(text.as_bytes(), 1, "json_unquote")?.as_ref().unquote() } else { text }
        }
    };
    Ok(Datum::Bytes(unquoted.into_bytes()))
}

fn object(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let mut members = Vec::with_capacity(args.len() / 2);
    for pair in args.chunks_exact(2) {
        if pair[0].is_null() {
            return Err(ExprError::JsonNullKey);
        }
        let key = text(&pair[0]);
        check_key(key.as_bytes())?;
        members.push((key, value(&pair[1])));
    }
    let members: Vec<(&str, JsonRef<'_>)> = members.iter().map(|(k, v)| (k.as_str(), *v)).collect();
    made(Json::object(&members))
}

fn array(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let elements: Vec<JsonRef<'_>> = args.iter().map(value).collect();
    made(Json::array(&elements))
}

/// A document put together of others may be nested too deep.
fn made(json: Json) -> Result<Datum, ExprError> {
    if json.as_ref().is_nested_beyond(JSON_DEPTH_MAX) {
        Err(JsonError::TooDeep.into())
    } else {
        Ok(Datum::Json(json))
    }
}

fn modify(call: &CallContext<'_>, args: &[Datum], mode: ModifyMode) -> Result<Datum, ExprError> {
    edit(call, args, |document, path, value| document.modify(path, value, mode))
}

fn edit(
    call: &CallContext<'_>,
    args: &[Datum],
    change: impl for<'a> Fn(&mut JsonEditor<'a>, &JsonPath, JsonRef<'a>) -> Result<(), JsonError>,
) -> Result<Datum, ExprError> {
    // A NULL document or path gives NULL; a NULL value is JSON's null.
    if args[0].is_null() || args[1..].iter().step_by(2).any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    let json = document(call, args, 0)?;
    let mut editor = JsonEditor::new(json.as_ref());
    for pair in args[1..].chunks_exact(2) {
        let path = single_path(&pair[0])?;
        if let Some(PathLeg::Key(key)) = path.legs().last() {
            check_key(key.as_bytes())?;
        }
        change(&mut editor, &path, value(&pair[1]))?;
    }
    Ok(Datum::Json(editor.finish()))
}

fn remove(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let json = document(call, args, 0)?;
    let mut editor = JsonEditor::new(json.as_ref());
    for datum in &args[1..] {
        editor.remove(&single_path(datum)?)?;
    }
    Ok(Datum::Json(editor.finish()))
}

fn contains(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (json, candidate) = (document(call, args, 0)?, document(call, args, 1)?);
    let target = match args.get(2) {
        None => Some(json.as_ref()),
        Some(datum) => json.as_ref().find(&single_path(datum)?),
    };
    match target {
        Some(target) => truth(target.contains(candidate.as_ref())),
        None => Ok(Datum::Null),
    }
}

/// Whether 'all' was said (and not 'one').
fn wants_all(call: &CallContext<'_>, datum: &Datum) -> Result<bool, ExprError> {
    match text(datum).to_ascii_lowercase().as_str() {
        "one" => Ok(false),
        "all" => Ok(true),
        _ => Err(ExprError::JsonOneOrAll { function: call.call.function.name }),
    }
}

fn contains_path(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let json = document(call, args, 0)?;
    let all = wants_all(call, &args[1])?;
    let paths = paths(&args[2..])?;
    let mut found = paths.iter().map(|path| json.as_ref().find(path).is_some());
    truth(if all { found.all(|f| f) } else { found.any(|f| f) })
}

fn overlaps(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    truth(document(call, args, 0)?.as_ref().overlaps(document(call, args, 1)?.as_ref()))
}

fn member_of(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (wanted, json) = (value(&args[0]), document(call, args, 1)?);
    let json = json.as_ref();
    truth(if json.json_type() == JsonType::Array {
        json.elements().any(|element| element.compare(wanted).is_eq())
    } else {
        json.compare(wanted).is_eq()
    })
}

/// The document, or what the optional path finds in it.
fn part<R>(
    call: &CallContext<'_>,
    args: &[Datum],
    of: impl Fn(JsonRef<'_>) -> Option<R>,
) -> Result<Option<R>, ExprError> {
    let json = document(call, args, 0)?;
    let target = match args.get(1) {
        None => Some(json.as_ref()),
        Some(datum) => json.as_ref().find(&single_path(datum)?),
    };
    Ok(target.and_then(of))
}

fn keys(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let keys = part(call, args, |json| {
        if json.json_type() != JsonType::Object {
            return None;
        }
        let keys: Vec<Json> = json.members().map(|(key, _)| Json::from_string(key)).collect();
        let keys: Vec<JsonRef<'_>> = keys.iter().map(Json::as_ref).collect();
        Some(Json::array(&keys))
    })?;
    Ok(keys.map_or(Datum::Null, Datum::Json))
}

fn length(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let json = document(call, args, 0)?;
    let target = if args.len() > 1 { json.as_ref().extract(&paths(&args[1..])?) } else { Some(json) };
    let length =
        target.as_ref().map(Json::as_ref).map(|json| if json.is_container() { json.length() } else { 1 });
    Ok(length.map_or(Datum::Null, |length| Datum::Int(length as i64)))
}

fn depth(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Int(document(call, args, 0)?.as_ref().depth() as i64))
}

fn type_name(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let json = document(call, args, 0)?;
    let name = match json.as_ref().as_opaque() {
        Some((tidewater_types::TypeCode::Bit, _)) => "BIT",
        Some((code, _)) if code.is_string() => "BLOB",
        _ => json.as_ref().json_type().name(),
    };
    Ok(Datum::Bytes(name.as_bytes().to_vec()))
}

fn valid(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    truth(match &args[0] {
        Datum::Json(_) => true,
        Datum::Bytes(text) => std::str::from_utf8(text).is_ok_and(|text| Json::parse(text).is_ok()),
        _ => false,
    })
}

fn printed(json: JsonRef<'_>) -> Datum {
    let mut out = Vec::new();
    json.write_to(&mut out);
    Datum::Bytes(out)
}

fn quote(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(printed(Json::from_string(&text(&args[0])).as_ref()))
}

fn pretty(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let mut out = Vec::new();
    document(call, args, 0)?.as_ref().write_pretty(&mut out);
    Ok(Datum::Bytes(out))
}

fn storage_size(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Int(document(call, args, 0)?.as_bytes().len() as i64))
}

/// Documents are written anew as a whole, so no change leaves room inside of one.
fn storage_free(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    document(call, args, 0)?;
    Ok(Datum::Int(0))
}

fn merge_preserve(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let documents = (0..args.len()).map(|index| document(call, args, index));
    let documents: Vec<Json> = documents.collect::<Result<_, _>>()?;
    let mut merged = JsonEditor::new(documents[0].as_ref());
    documents[1..].iter().for_each(|other| merged.merge_preserve(other.as_ref()));
    made(merged.finish())
}

/// A NULL hides everything before the last document that replaces it (RFC 7396 on an unknown target).
fn merge_patch(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let known = |index: usize| (!args[index].is_null()).then(|| document(call, args, index)).transpose();
    let documents: Vec<Option<Json>> = (0..args.len()).map(known).collect::<Result<_, _>>()?;
    let mut documents = documents.iter().map(|json| json.as_ref().map(Json::as_ref));
    let mut merged = documents.next().flatten().map(JsonEditor::new);
    for patch in documents {
        match (&mut merged, patch) {
            (Some(target), Some(patch)) => target.merge_patch(patch),
            _ => merged = patch.filter(|patch| patch.json_type() != JsonType::Object).map(JsonEditor::new),
        }
    }
    Ok(merged.map_or(Datum::Null, |merged| Datum::Json(merged.finish())))
}

fn search(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    if args[..3].iter().any(Datum::is_null) || args.iter().skip(4).any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    let json = document(call, args, 0)?;
    let all = wants_all(call, &args[1])?;
    let pattern = text(&args[2]);
    let escape = args.get(3).filter(|e| !e.is_null()).map_or_else(|| "\\".to_owned(), text);
    let starts = if args.len() > 4 { paths(&args[4..])? } else { vec![JsonPath::from_legs(Vec::new())] };
    if escape.chars().count() > 1 {
        return Err(ExprError::WrongArguments { function: "ESCAPE".to_owned() });
    }
    // A wildcard yields values without their paths. The address of a string identifies it within the document.
    let mut positions = HashMap::new();
    let _ = starts.iter().flat_map(|start| json.as_ref().find_all(start)).try_for_each(|part| {
        walk(part, &mut Vec::new(), &mut |text, _| {
            if like_text(text.as_bytes(), pattern.as_bytes(), escape.as_bytes(), call.call.collation) {
                let next = positions.len();
                positions.entry(text.as_ptr()).or_insert(next);
            }
            stop_if(!all && !positions.is_empty())
        })
    });
    let mut found = vec![Json::null(); positions.len()];
    let _ = walk(json.as_ref(), &mut Vec::new(), &mut |text, legs| {
        if let Some(position) = positions.remove(&text.as_ptr()) {
            found[position] = Json::from_string(&JsonPath::from_legs(legs.to_vec()).to_string());
        }
        stop_if(positions.is_empty())
    });
    Ok(match &found[..] {
        [] => Datum::Null,
        [only] => Datum::Json(only.clone()),
        many => Datum::Json(Json::array(&many.iter().map(Json::as_ref).collect::<Vec<_>>())),
    })
}

fn stop_if(is_done: bool) -> ControlFlow<()> {
    if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}

type Visit<'a> = &'a mut dyn FnMut(&str, &[PathLeg]) -> ControlFlow<()>;

/// Visits the strings of a document with their paths.
fn walk(json: JsonRef<'_>, legs: &mut Vec<PathLeg>, visit: Visit<'_>) -> ControlFlow<()> {
    if let Some(text) = json.as_str() {
        return visit(text, legs);
    }
    let index = |position| PathLeg::Index(tidewater_types::ArrayIndex::FromStart(position));
    let elements = json.elements().enumerate().map(|(position, element)| (index(position), element));
    for (leg, child) in
        elements.chain(json.members().map(|(key, value)| (PathLeg::Key(key.to_owned()), value)))
    {
        legs.push(leg);
        walk(child, legs, visit)?;
        legs.pop();
    }
    ControlFlow::Continue(())
}
