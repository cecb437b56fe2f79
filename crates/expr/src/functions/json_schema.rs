//! JSON_SCHEMA_VALID and JSON_SCHEMA_VALIDATION_REPORT: documents against JSON Schema, draft 4, as in MySQL.
//!
//! Limits that a schema excludes may be written as draft 4 has it (`"exclusiveMinimum": true` beside `minimum`) or as
//! later drafts do (`"exclusiveMinimum": 5`), which TiDB reads. `$ref` leads within the schema only. Other keywords
//! that are not of draft 4 say nothing.

use tidewater_types::{Datum, ErrorCode, FieldType, Json, JsonRef, JsonType};

use super::json::{document, verify_documents};
use super::regexp::Engine;
use crate::error::ExprError;
use crate::infer::boolean_type;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // schema, document
    FunctionDef::new("json_schema_valid", 2, 2, infer_valid, Kernel::Row(valid)),
    FunctionDef::new("json_schema_validation_report", 2, 2, infer_report, Kernel::Row(report)),
];

/// Schemas inside of schemas, references counted: what goes deeper refers to itself.
const DEPTH_MAX: usize = 200;

fn infer_valid(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, 0..2)?;
    Ok(boolean_type(false))
}

fn infer_report(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    verify_documents(i, 0..2)?;
    Ok(FieldType::json())
}

fn valid(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    Ok(validate(call, args)?.map_or(Datum::Null, |outcome| Datum::Int(i64::from(outcome.is_ok()))))
}

fn report(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Some(outcome) = validate(call, args)? else { return Ok(Datum::Null) };
    let valid = Json::from_bool(outcome.is_ok());
    let Err(Failure::Requirement { keyword, schema, document }) = outcome else {
        return Ok(Datum::Json(Json::object(&[("valid", valid.as_ref())])));
    };
    let reason = Json::from_string(&format!(
        "The JSON document location '{document}' failed requirement '{keyword}' at JSON Schema location '{schema}'"
    ));
    let [keyword, schema, document] = [keyword, &schema, &document].map(Json::from_string);
    Ok(Datum::Json(Json::object(&[
        ("valid", valid.as_ref()),
        ("reason", reason.as_ref()),
        ("schema-location", schema.as_ref()),
        ("document-location", document.as_ref()),
        ("schema-failed-keyword", keyword.as_ref()),
    ])))
}

/// `None` for NULL. The schema is looked at first: a bad one is an error even for a NULL document.
fn validate(call: &CallContext<'_>, args: &[Datum]) -> Result<Option<Result<(), Failure>>, ExprError> {
    if args[0].is_null() {
        return Ok(None);
    }
    let function = call.call.function.name;
    let schema = document(call, args, 0)?;
    if schema.as_ref().json_type() != JsonType::Object {
        return Err(ExprError::refused(ErrorCode::InvalidJsonType, &[&1, &function, &"object"]));
    }
    if args[1].is_null() {
        return Ok(None);
    }
    let document = document(call, args, 1)?;
    let mut validator =
        Validator { root: schema.as_ref(), schema: Vec::new(), document: Vec::new(), depth: 0 };
    match validator.check(schema.as_ref(), document.as_ref()) {
        Err(Failure::Unsupported(feature)) => Err(ExprError::Unsupported { feature }),
        Err(Failure::TooDeep) => Err(ExprError::Json(tidewater_types::JsonError::TooDeep)),
        outcome => Ok(Some(outcome)),
    }
}

/// Why a document is not what its schema says.
enum Failure {
    /// The keyword that is not satisfied, and where it and the value stand.
    Requirement { keyword: &'static str, schema: String, document: String },
    /// The schema asks for what is not known here.
    Unsupported(String),
    /// The schema refers to itself without end.
    TooDeep,
}

type Outcome = Result<(), Failure>;

struct Validator<'a> {
    root: JsonRef<'a>,
    /// The way to the schema at hand.
    schema: Vec<String>,
    /// The way to the value at hand.
    document: Vec<String>,
    depth: usize,
}

/// A JSON pointer as a fragment of a URI.
fn pointer(steps: &[String]) -> String {
    let steps = steps.iter().map(|step| format!("/{}", step.replace('~', "~0").replace('/', "~1")));
    std::iter::once("#".to_owned()).chain(steps).collect()
}

fn count(schema: JsonRef<'_>, keyword: &str) -> Option<usize> {
    usize::try_from(schema.get(keyword)?.as_u64()?).ok()
}

fn is_number(value: JsonRef<'_>) -> bool {
    use JsonType as T;
    matches!(value.json_type(), T::Integer | T::UnsignedInteger | T::Double | T::Decimal)
}

/// Whether a pattern occurs in a text; one that is no regular expression says nothing.
fn occurs(pattern: &str, text: &str) -> Option<bool> {
    Engine::new(pattern).ok()?.is_match(text).ok()
}

impl<'a> Validator<'a> {
    fn require(&self, satisfied: bool, keyword: &'static str) -> Outcome {
        if satisfied {
            return Ok(());
        }
        Err(Failure::Requirement {
            keyword,
            schema: pointer(&self.schema),
            document: pointer(&self.document),
        })
    }

    /// A value of the value at hand against a schema of the schema at hand.
    fn check_below(
        &mut self,
        schema_steps: &[&str],
        schema: JsonRef<'a>,
        document_step: Option<String>,
        value: JsonRef<'_>,
    ) -> Outcome {
        let (schema_depth, document_depth) = (self.schema.len(), self.document.len());
        self.schema.extend(schema_steps.iter().map(|step| (*step).to_owned()));
        self.document.extend(document_step);
        let outcome = self.check(schema, value);
        self.schema.truncate(schema_depth);
        self.document.truncate(document_depth);
        outcome
    }

    fn check(&mut self, schema: JsonRef<'a>, value: JsonRef<'_>) -> Outcome {
        if self.depth == DEPTH_MAX {
            return Err(Failure::TooDeep);
        }
        self.depth += 1;
        let outcome = match schema.get("$ref").and_then(JsonRef::as_str) {
            Some(target) => self.check_reference(target, value),
            None => self.check_keywords(schema, value),
        };
        self.depth -= 1;
        outcome
    }

    fn check_reference(&mut self, target: &str, value: JsonRef<'_>) -> Outcome {
        let Some(path) = target.strip_prefix('#') else {
            return Err(Failure::Unsupported("references to other documents in a JSON Schema".to_owned()));
        };
        let mut steps = path.split('/').skip(1).map(|step| step.replace("~1", "/").replace("~0", "~"));
        let found = steps.try_fold(self.root, |at, step| match at.json_type() {
            JsonType::Array => at.element(step.parse().ok()?),
            _ => at.get(&step),
        });
        // What a schema does not define it does not ask for.
        found.map_or(Ok(()), |schema| self.check(schema, value))
    }

    fn check_keywords(&mut self, schema: JsonRef<'a>, value: JsonRef<'_>) -> Outcome {
        if let Some(wanted) = schema.get("type") {
            let names: Vec<&str> = match wanted.as_str() {
                Some(name) => vec![name],
                None => wanted.elements().filter_map(JsonRef::as_str).collect(),
            };
            self.require(names.is_empty() || names.iter().any(|name| is_of_type(value, name)), "type")?;
        }
        if let Some(wanted) = schema.get("enum") {
            self.require(wanted.elements().any(|one| one.compare(value).is_eq()), "enum")?;
        }
        self.check_combinations(schema, value)?;
        match value.json_type() {
            JsonType::Object => self.check_object(schema, value),
            JsonType::Array => self.check_array(schema, value),
            JsonType::String => self.check_string(schema, value.as_str().unwrap_or_default()),
            _ if is_number(value) => self.check_number(schema, value),
            _ => Ok(()),
        }
    }

    fn check_combinations(&mut self, schema: JsonRef<'a>, value: JsonRef<'_>) -> Outcome {
        for keyword in ["allOf", "anyOf", "oneOf"] {
            let Some(parts) = schema.get(keyword) else { continue };
            let mut satisfied = 0;
            for (at, part) in parts.elements().enumerate() {
                match self.check_below(&[keyword, &at.to_string()], part, None, value) {
                    Ok(()) => satisfied += 1,
                    Err(Failure::Requirement { .. }) => {}
                    Err(other) => return Err(other),
                }
            }
            self.require(keyword != "allOf" || satisfied == parts.length(), "allOf")?;
            self.require(keyword != "anyOf" || satisfied > 0, "anyOf")?;
            self.require(keyword != "oneOf" || satisfied == 1, "oneOf")?;
        }
        if let Some(excluded) = schema.get("not") {
            match self.check_below(&["not"], excluded, None, value) {
                Ok(()) => self.require(false, "not")?,
                Err(Failure::Requirement { .. }) => {}
                Err(other) => return Err(other),
            }
        }
        Ok(())
    }

    fn check_number(&self, schema: JsonRef<'a>, value: JsonRef<'_>) -> Outcome {
        let limits = [("minimum", "exclusiveMinimum", true), ("maximum", "exclusiveMaximum", false)];
        for (keyword, exclusive, is_lower) in limits {
            let order = |limit: JsonRef<'_>| {
                let order = value.compare(limit);
                if is_lower { order } else { order.reverse() }
            };
            let excluded = schema.get(exclusive);
            if let Some(limit) = schema.get(keyword).filter(|limit| is_number(*limit)) {
                let strict = excluded.and_then(JsonRef::as_bool) == Some(true);
                let order = order(limit);
                self.require(order.is_gt() || (order.is_eq() && !strict), keyword)?;
            }
            if let Some(limit) = excluded.filter(|limit| is_number(*limit)) {
                self.require(order(limit).is_gt(), exclusive)?;
            }
        }
        if let Some(step) = schema.get("multipleOf").and_then(JsonRef::as_f64).filter(|step| *step > 0.0) {
            let quotient = value.as_f64().unwrap_or(0.0) / step;
            self.require((quotient - quotient.round()).abs() < 1e-9 * quotient.abs().max(1.0), "multipleOf")?;
        }
        Ok(())
    }

    fn check_string(&self, schema: JsonRef<'a>, text: &str) -> Outcome {
        let length = text.chars().count();
        self.require(count(schema, "minLength").is_none_or(|min| length >= min), "minLength")?;
        self.require(count(schema, "maxLength").is_none_or(|max| length <= max), "maxLength")?;
        let pattern = schema.get("pattern").and_then(JsonRef::as_str);
        self.require(pattern.and_then(|pattern| occurs(pattern, text)).unwrap_or(true), "pattern")
    }

    fn check_array(&mut self, schema: JsonRef<'a>, value: JsonRef<'_>) -> Outcome {
        let length = value.length();
        self.require(count(schema, "minItems").is_none_or(|min| length >= min), "minItems")?;
        self.require(count(schema, "maxItems").is_none_or(|max| length <= max), "maxItems")?;
        if schema.get("uniqueItems").and_then(JsonRef::as_bool) == Some(true) {
            let mut elements: Vec<JsonRef<'_>> = value.elements().collect();
            elements.sort_by(|a, b| a.compare(*b));
            self.require(elements.windows(2).all(|pair| pair[0].compare(pair[1]).is_ne()), "uniqueItems")?;
        }
        let Some(items) = schema.get("items") else { return Ok(()) };
        let is_tuple = items.json_type() == JsonType::Array;
        let others = schema.get("additionalItems");
        for (at, element) in value.elements().enumerate() {
            let step = Some(at.to_string());
            if !is_tuple {
                self.check_below(&["items"], items, step, element)?;
            } else if let Some(item) = items.element(at) {
                self.check_below(&["items", &at.to_string()], item, step, element)?;
            } else if let Some(others) = others {
                self.require(others.as_bool() != Some(false), "additionalItems")?;
                self.check_below(&["additionalItems"], others, step, element)?;
            }
        }
        Ok(())
    }

    fn check_object(&mut self, schema: JsonRef<'a>, value: JsonRef<'_>) -> Outcome {
        let length = value.length();
        self.require(count(schema, "minProperties").is_none_or(|min| length >= min), "minProperties")?;
        self.require(count(schema, "maxProperties").is_none_or(|max| length <= max), "maxProperties")?;
        if let Some(required) = schema.get("required") {
            let mut names = required.elements().filter_map(JsonRef::as_str);
            self.require(names.all(|name| value.get(name).is_some()), "required")?;
        }
        for (name, member) in value.members() {
            self.check_member(schema, name, member)?;
        }
        let Some(dependencies) = schema.get("dependencies") else { return Ok(()) };
        for (name, dependency) in dependencies.members().filter(|(name, _)| value.get(name).is_some()) {
            if dependency.json_type() == JsonType::Array {
                let mut names = dependency.elements().filter_map(JsonRef::as_str);
                self.require(names.all(|name| value.get(name).is_some()), "dependencies")?;
            } else {
                self.check_below(&["dependencies", name], dependency, None, value)?;
            }
        }
        Ok(())
    }

    fn check_member(&mut self, schema: JsonRef<'a>, name: &str, member: JsonRef<'_>) -> Outcome {
        let step = || Some(name.to_owned());
        let mut is_named = false;
        if let Some(property) = schema.get("properties").and_then(|properties| properties.get(name)) {
            is_named = true;
            self.check_below(&["properties", name], property, step(), member)?;
        }
        for (pattern, property) in schema.get("patternProperties").into_iter().flat_map(JsonRef::members) {
            if occurs(pattern, name) == Some(true) {
                is_named = true;
                self.check_below(&["patternProperties", pattern], property, step(), member)?;
            }
        }
        match schema.get("additionalProperties") {
            Some(others) if !is_named => {
                self.require(others.as_bool() != Some(false), "additionalProperties")?;
                self.check_below(&["additionalProperties"], others, step(), member)
            }
            _ => Ok(()),
        }
    }
}

fn is_of_type(value: JsonRef<'_>, name: &str) -> bool {
    use JsonType as T;
    match name {
        "object" => value.json_type() == T::Object,
        "array" => value.json_type() == T::Array,
        "string" => value.json_type() == T::String,
        "boolean" => value.json_type() == T::Boolean,
        "null" => value.json_type() == T::Null,
        "integer" => matches!(value.json_type(), T::Integer | T::UnsignedInteger),
        "number" => is_number(value),
        _ => false,
    }
}
