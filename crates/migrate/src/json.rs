//! JSON documents with scalars that their text does not identify: decimals, dates, times and binary strings.
//!
//! No function returns a document in its stored form. A query therefore lists these scalars beside the text, with their
//! positions in the order of `JSON_EXTRACT`, and the copy puts them back with `JSON_REPLACE`.

use tidewater_types::JsonValue;

use crate::server::{list, literal};

/// A temporary table of the target. Some types can enter a document only from a column.
pub(crate) const STAGE: &str = "mysql.tidewater_migration_values";
pub(crate) const STAGE_COLUMNS: &str = "n BIGINT PRIMARY KEY, instant TIMESTAMP(6) NULL, type249 TINYBLOB, \
     type250 MEDIUMBLOB, type251 LONGBLOB, type252 BLOB, bits1 BIT(8), bits2 BIT(16), bits3 BIT(24), bits4 BIT(32), \
     bits5 BIT(40), bits6 BIT(48), bits7 BIT(56), bits8 BIT(64)";

/// The position from 1, the result of `JSON_TYPE`, and the text without quotes.
type Scalar = (usize, String, String);

/// Returns a subquery for the typed scalars of a column. It is NULL if there are none.
pub(crate) fn typed_scalars(column: &str) -> String {
    format!(
        "(SELECT JSON_ARRAYAGG(JSON_ARRAY(s.n, JSON_TYPE(s.v), JSON_UNQUOTE(s.v))) \
         FROM JSON_TABLE(JSON_EXTRACT({column}, '$', '$**[*]', '$**.*'), '$[*]' \
         COLUMNS (n FOR ORDINALITY, v JSON PATH '$')) AS s \
         WHERE JSON_TYPE(s.v) IN ('DECIMAL', 'DATE', 'TIME', 'DATETIME', 'TIMESTAMP', 'BLOB', 'BIT', 'OPAQUE'))"
    )
}

/// Returns bytes that are equal exactly if the documents are, whatever the notation of their doubles.
pub fn canonical(text: &[u8], typed: Option<&[u8]>) -> Option<Vec<u8>> {
    let (mut text, mut scalars) = (std::str::from_utf8(text).ok()?.to_owned(), scalars(typed)?);
    // Only MySQL breaks long Base64 into lines.
    for (_, _, value) in scalars.iter_mut().filter(|(_, _, value)| value.contains('\n')) {
        let unbroken = value.replace('\n', "");
        text = text.replace(&value.replace('\n', "\\n"), &unbroken);
        *value = unbroken;
    }
    let mut bytes = JsonValue::parse(&text).ok()?.to_json().as_bytes().to_vec();
    bytes.extend(serde_json::to_vec(&scalars).ok()?);
    Some(bytes)
}

/// Describes the typed scalars of a document for a message.
pub(crate) fn summary(typed: &[u8]) -> String {
    list(
        scalars(Some(typed))
            .unwrap_or_default()
            .into_iter()
            .map(|(_, kind, value)| format!("{kind} {value}")),
    )
}

/// Whether restoring these scalars can involve [`STAGE`].
pub(crate) fn needs_stage(typed: &[u8]) -> bool {
    let is_staged = |(_, kind, _): &Scalar| ["TIMESTAMP", "BLOB", "BIT"].contains(&kind.as_str());
    scalars(Some(typed)).is_some_and(|scalars| scalars.iter().any(is_staged))
}

/// Returns the arguments of `JSON_REPLACE` that restore the typed scalars, or `None` if they do not fit the text.
/// The statements added to `staged` must run first.
pub fn replacements(text: &[u8], typed: &[u8], staged: &mut Vec<String>) -> Option<String> {
    let document = JsonValue::parse(std::str::from_utf8(text).ok()?).ok()?;
    let (mut nodes, mut members) = (vec![("$".to_owned(), &document)], Vec::new());
    collect("$", &document, &mut nodes, &mut members);
    nodes.append(&mut members);
    let mut arguments = Vec::new();
    for (position, kind, value) in scalars(Some(typed))? {
        let (path, node) = nodes.get(position.checked_sub(1)?)?;
        let fits = match node {
            JsonValue::String(text) => *text == value,
            number => kind == "DECIMAL" && JsonValue::parse(&value).is_ok_and(|parsed| parsed == **number),
        };
        arguments.push(format!("{}, {}", literal(path), expression(&kind, &value, staged).filter(|_| fits)?));
    }
    Some(arguments.join(", "))
}

fn scalars(typed: Option<&[u8]>) -> Option<Vec<Scalar>> {
    let mut scalars: Vec<Scalar> =
        typed.map_or(Some(Vec::new()), |list| serde_json::from_slice(list).ok())?;
    scalars.sort();
    // Tidewater leaves the quotes around a binary string.
    for (_, _, value) in scalars.iter_mut().filter(|(_, _, value)| value.starts_with('"')) {
        *value = serde_json::from_str(value).ok()?;
    }
    Some(scalars)
}

type Nodes<'a> = Vec<(String, &'a JsonValue)>;

/// Lists the children of each container, and visits the containers depth first.
fn collect<'a>(path: &str, value: &'a JsonValue, elements: &mut Nodes<'a>, members: &mut Nodes<'a>) {
    let (children, target): (Nodes<'a>, _) = match value {
        JsonValue::Array(array) => (
            array.iter().enumerate().map(|(index, child)| (format!("{path}[{index}]"), child)).collect(),
            &mut *elements,
        ),
        JsonValue::Object(object) => {
            let mut sorted: Vec<_> = object.iter().collect();
            sorted.sort_by_key(|(key, _)| key.len());
            let member = |(key, child): (&String, &'a JsonValue)| {
                (format!("{path}.{}", serde_json::Value::from(key.as_str())), child)
            };
            (sorted.into_iter().map(member).collect(), &mut *members)
        }
        _ => return,
    };
    target.extend(children.iter().cloned());
    for (path, child) in children {
        collect(&path, child, elements, members);
    }
}

fn expression(kind: &str, value: &str, staged: &mut Vec<String>) -> Option<String> {
    let mut stage = |column: &str, value: String| {
        let number = staged.len();
        staged.push(format!("REPLACE INTO {STAGE} (n, {column}) VALUES ({number}, {value})"));
        format!("(SELECT {column} FROM {STAGE} WHERE n = {number})")
    };
    let text = literal(value);
    Some(match kind {
        "DECIMAL" => {
            let scale = value.split_once('.').map_or(0, |(_, fraction)| fraction.len());
            let precision = value.bytes().filter(u8::is_ascii_digit).count().min(65);
            format!("CAST({text} AS DECIMAL({precision}, {}))", scale.min(30))
        }
        "DATE" => format!("CAST({text} AS DATE)"),
        "TIME" | "DATETIME" => format!("CAST({text} AS {kind}(6))"),
        "TIMESTAMP" => stage("instant", text),
        _ => {
            let (code, digits) = value.strip_prefix("base64:type")?.split_once(':')?;
            let length = digits.bytes().filter(|digit| !b"=\n".contains(digit)).count() * 3 / 4;
            let bytes = format!("FROM_BASE64({})", literal(digits));
            match code {
                "16" if (1..=8).contains(&length) => stage(&format!("bits{length}"), bytes),
                "249" | "250" | "251" | "252" => stage(&format!("type{code}"), bytes),
                "253" => format!("CAST({bytes} AS BINARY)"),
                "254" => format!("CAST({bytes} AS BINARY({length}))"),
                // If this gives another type, the comparison reports it.
                _ => bytes,
            }
        }
    })
}
