//! Column definitions: types, defaults and attributes.

use tidewater_types::Charset;

use super::expression::declared_charset;
use super::key::ForeignKey;
use super::tokens::{Cursor, Kind, Token, fragment, items, join, quote, render, unwrapped};
use super::value::TextType;
use super::{Refusal, Result, expected, unsupported};

/// The words that can end a default value.
const ATTRIBUTES: &[&str] = &[
    "AFTER",
    "AUTO_INCREMENT",
    "CHECK",
    "COLLATE",
    "COMMENT",
    "COMPRESSED",
    "CONSTRAINT",
    "DEFAULT",
    "FIRST",
    "INVISIBLE",
    "KEY",
    "NOT",
    "NULL",
    "ON",
    "PRIMARY",
    "REFERENCES",
    "REF_SYSTEM_ID",
    "SERIAL",
    "UNIQUE",
    "WITH",
    "WITHOUT",
];
const NOW: &[&str] = &["CURRENT_TIMESTAMP", "NOW", "LOCALTIME", "LOCALTIMESTAMP"];
const JSON_AS_TEXT: &str = "LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";
/// MariaDB prints this after a type that has the storage format of the releases before 10.1.
const OLD_TIME_FORMAT: &str = "/* mariadb-5.3 */";

#[derive(Clone)]
pub(super) struct Column {
    pub(super) name: String,
    /// The type and the attributes, in Tidewater's dialect.
    pub(super) definition: Vec<Token>,
    pub(super) storage: Storage,
    pub(super) charset: Charset,
    pub(super) text_type: Option<TextType>,
}

/// What keys and defaults need to know of a type.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Storage {
    /// `CHAR`, `VARCHAR` and their binary forms.
    Chars(usize),
    /// `TEXT` and `BLOB`, with the length of the longest prefix that the type allows.
    Blob(usize),
    Geometry,
    /// `DATETIME` and `TIMESTAMP`, with their fractional digits.
    Instant(usize),
    /// Any other type, with its size in a key.
    Fixed(usize),
}

/// A column as a statement declares it, with the attributes that become constraints of the table.
pub(super) struct Declared {
    pub(super) column: Column,
    pub(super) check: Option<Vec<Token>>,
    pub(super) is_unique: bool,
    pub(super) is_primary: bool,
    pub(super) reference: Option<ForeignKey>,
    /// `FIRST`, `AFTER name` or nothing.
    pub(super) position: String,
    /// Whether existing rows get the zero value of the type.
    pub(super) lacks_value: bool,
}

impl Declared {
    /// `charset` is the table's.
    pub(super) fn parse(mut cursor: Cursor<'_>, charset: Charset) -> Result<Self> {
        let name = cursor.column_name()?;
        if cursor.rest.iter().any(|token| token.space.contains(OLD_TIME_FORMAT)) {
            return Err(Refusal(format!(
                "column {} has the time format of MariaDB 5.3, which cannot be replicated; \
                 run ALTER TABLE ... FORCE on the source",
                quote(&name)
            )));
        }
        let is_json = cursor.is("JSON");
        let text_type = TextType::ALL.into_iter().find(|own| cursor.is(own.name()));
        let mut definition = vec![cursor.advance().ok_or_else(|| expected("a type"))?.clone()];
        if let Some(local) = local_type(&definition[0]) {
            definition = fragment(&local);
        }
        if is_json && cursor.has(&["COLLATE"]) {
            definition = fragment("LONGTEXT CHARACTER SET utf8mb4");
        }
        let (storage, own_charset) = read_type(&[&definition, cursor.rest].concat())?;
        let charset = own_charset.unwrap_or(charset);
        let mut declared = Self {
            column: Column { name, definition, storage, charset, text_type },
            check: None,
            is_unique: false,
            is_primary: false,
            reference: None,
            position: String::new(),
            lacks_value: false,
        };
        while !cursor.rest.is_empty() {
            declared.read_attribute(&mut cursor)?;
        }
        let all = Cursor::new(&declared.column.definition);
        declared.lacks_value = all.has(&["NOT NULL"]) && !all.has(&["DEFAULT"]);
        if is_json && declared.check.is_none() {
            declared.check = Some(fragment(&format!("json_valid({})", quote(&declared.column.name))));
        }
        Ok(declared)
    }

    fn read_attribute(&mut self, cursor: &mut Cursor<'_>) -> Result<()> {
        let (start, column) = (*cursor, &mut self.column);
        if cursor.is_any(&["AS ROW START", "AS ROW END"]) {
            return unsupported("system versioning");
        } else if cursor.eat_any(&["WITHOUT SYSTEM VERSIONING", "COLLATE DEFAULT"]) {
            return Ok(());
        } else if cursor.eat_any(&["COMPRESSED", "REF_SYSTEM_ID"]) {
            // Neither affects the values: MariaDB does not enforce a reference system.
            if cursor.eat_symbol("=") {
                cursor.advance();
            }
        } else if cursor.eat("DEFAULT") {
            let value = column.default(read_value(cursor));
            column.definition.extend(fragment("DEFAULT").into_iter().chain(value));
        } else if cursor.eat("ON UPDATE") {
            // MariaDB takes the precision from the column.
            read_value(cursor);
            let digits = if let Storage::Instant(digits) = column.storage { digits } else { 0 };
            column.definition.extend(fragment(&format!("ON UPDATE {}", now(digits))));
        } else if cursor.eat("CHECK") {
            self.check = Some(cursor.group().ok_or_else(|| expected("a condition"))?.to_vec());
        } else if cursor.is_any(&["CONSTRAINT", "REFERENCES"]) {
            let is_named = cursor.eat("CONSTRAINT") && !cursor.is("REFERENCES");
            let name = is_named.then(|| cursor.name()).transpose()?;
            self.reference = Some(ForeignKey::parse(name, vec![column.name.clone()], cursor)?);
        } else if cursor.eat_any(&["UNIQUE KEY", "UNIQUE"]) {
            self.is_unique = true;
            // The key of a string may need a hash. That of a counter must come with the column.
            if !column.is_string() {
                column.definition.extend(fragment("UNIQUE"));
            }
        } else if cursor.eat("FIRST") {
            self.position = "FIRST".to_owned();
        } else if cursor.eat("AFTER") {
            self.position = format!("AFTER {}", quote(&cursor.name()?));
        } else {
            self.is_primary |= cursor.is("KEY");
            if !cursor.eat("SERIAL DEFAULT VALUE") {
                cursor.advance();
            }
            let at = column.definition.len();
            column.definition.extend_from_slice(cursor.since(start));
            // The token before it may have been replaced by a word.
            if let Some(word @ Token { kind: Kind::Word, .. }) = column.definition.get_mut(at)
                && word.space.is_empty()
            {
                word.space.push(' ');
            }
        }
        Ok(())
    }
}

impl Column {
    pub(super) fn sql(&self) -> String {
        join(&[&quote(&self.name), &render(&self.definition)])
    }

    /// The answer is reliable only for a local column, whose definition shows what a key implies.
    pub(super) fn is_nullable(&self) -> bool {
        !Cursor::new(&self.definition).has(&["NOT NULL"])
    }

    pub(super) fn is_counter(&self) -> bool {
        Cursor::new(&self.definition).has(&["AUTO_INCREMENT", "SERIAL"])
    }

    pub(super) fn is_string(&self) -> bool {
        matches!(self.storage, Storage::Chars(_) | Storage::Blob(_))
    }

    /// Returns the tokens that follow `DEFAULT`. MariaDB needs parentheses in fewer places.
    pub(super) fn default(&self, value: &[Token]) -> Vec<Token> {
        let bare = unwrapped(value);
        if let (Storage::Instant(digits), [function, arguments @ ..]) = (self.storage, bare)
            && function.is_any(NOW)
            && arguments.iter().all(|token| token.group().is_some())
        {
            return match numbers(unwrapped(arguments)).pop() {
                Some(fewer @ 1..) if fewer < digits => fragment(&format!("(NOW({fewer}))")),
                _ => fragment(&now(digits)),
            };
        }
        if let (Some(own), [text]) = (self.text_type, bare)
            && let Some(normal) =
                text.value().filter(|_| text.is_text()).and_then(|text| own.normalize(&text))
        {
            return fragment(&format!("'{normal}'"));
        }
        // SYS_GUID() is a UUID without hyphens, which MariaDB adds.
        if self.text_type == Some(TextType::Uuid) && render(bare) == "replace( uuid(), '-', '')" {
            return fragment("(uuid())");
        }
        let is_null = matches!(bare, [word] if word.is("NULL"));
        let mut tokens = bare.to_vec();
        if !is_null && (!is_literal(bare) || matches!(self.storage, Storage::Blob(_) | Storage::Geometry)) {
            tokens.iter_mut().take(1).for_each(|first| first.space.clear());
            tokens = vec![Token { kind: Kind::Group(tokens), text: String::new(), space: String::new() }];
        }
        tokens.iter_mut().take(1).for_each(|first| first.space = " ".to_owned());
        tokens
    }
}

/// Returns the type that holds the values of one of MariaDB's own types.
pub(super) fn local_type(name: &Token) -> Option<String> {
    let own = TextType::ALL.into_iter().find(|own| name.is(own.name()));
    own.map(TextType::local_type).or_else(|| name.is("JSON").then(|| JSON_AS_TEXT.to_owned()))
}

/// Returns the character set only if the definition determines it.
fn read_type(definition: &[Token]) -> Result<(Storage, Option<Charset>)> {
    let mut cursor = Cursor::new(definition);
    let is_national = cursor.eat("NATIONAL") || cursor.is_any(&["NCHAR", "NVARCHAR"]);
    let name = cursor.name()?.to_ascii_lowercase();
    let is_binary = name.ends_with("blob") || name.ends_with("binary") || cursor.eat("VARBINARY");
    cursor.eat_any(&["VARYING", "VARCHAR"]);
    let sizes = numbers(cursor.group().unwrap_or_default());
    let size = sizes.first().copied();
    let storage = match name.as_str() {
        "char" | "character" | "nchar" | "varchar" | "nvarchar" | "binary" | "varbinary" => {
            Storage::Chars(size.unwrap_or(1))
        }
        "tinytext" | "tinyblob" => Storage::Blob(255),
        "text" | "blob" | "mediumtext" | "mediumblob" | "longtext" | "longblob" | "long" => {
            Storage::Blob(usize::MAX)
        }
        "datetime" | "timestamp" => Storage::Instant(size.unwrap_or(0)),
        "year" if size == Some(2) => return unsupported("type YEAR(2)"),
        "tinyint" | "int1" | "bool" | "boolean" | "year" => Storage::Fixed(1),
        "smallint" | "int2" | "enum" => Storage::Fixed(2),
        "mediumint" | "int3" | "middleint" | "date" | "time" => Storage::Fixed(3),
        "int" | "integer" | "int4" | "float" => Storage::Fixed(4),
        "decimal" | "dec" | "numeric" | "fixed" => {
            // Nine digits take four bytes.
            let packed = |digits: usize| digits / 9 * 4 + (digits % 9).div_ceil(2);
            let scale = sizes.get(1).copied().unwrap_or(0);
            Storage::Fixed(packed(size.unwrap_or(10).saturating_sub(scale)) + packed(scale))
        }
        _ if tidewater_types::GeometryKind::from_name(&name).is_some() => Storage::Geometry,
        _ => Storage::Fixed(8),
    };
    let implied = [
        (is_binary || cursor.is("BYTE"), Charset::Binary),
        (is_national, Charset::Utf8),
        (cursor.is("ASCII"), Charset::Latin1),
    ];
    let implied = implied.into_iter().find_map(|(applies, charset)| applies.then_some(charset));
    Ok((storage, implied.or_else(|| declared_charset(cursor.rest))))
}

/// Returns the numbers of a list. They are limited, so that no size overflows.
pub(super) fn numbers(list: &[Token]) -> Vec<usize> {
    items(list).filter_map(|item| item[0].text.parse::<u32>().ok()).map(|number| number as usize).collect()
}

/// Reads the value after `DEFAULT` or `ON UPDATE`.
fn read_value<'a>(cursor: &mut Cursor<'a>) -> &'a [Token] {
    let (start, mut open_cases) = (*cursor, 0usize);
    while let Some(token) = cursor.advance() {
        open_cases = (open_cases + usize::from(token.is("CASE"))).saturating_sub(token.is("END").into());
        if open_cases == 0 && cursor.is_any(ATTRIBUTES) {
            break;
        }
    }
    cursor.since(start)
}

fn is_literal(value: &[Token]) -> bool {
    let unsigned = match value {
        [sign, rest @ ..] if sign.is_symbol("-") || sign.is_symbol("+") => rest,
        _ => value,
    };
    match unsigned {
        [word] if word.is_any(&["TRUE", "FALSE"]) => true,
        // A word before strings is a character set, or the `x` of `x'ff'`.
        [first, rest @ ..] if unsigned.last().is_some_and(Token::is_text) => {
            matches!(first.kind, Kind::Word | Kind::Text) && rest.iter().all(Token::is_text)
        }
        _ => {
            let number = render(unsigned);
            number.starts_with(|first: char| first.is_ascii_digit() || first == '.')
                && (unsigned.len() == 1 || number.parse::<f64>().is_ok())
        }
    }
}

fn now(digits: usize) -> String {
    if digits == 0 { "CURRENT_TIMESTAMP".to_owned() } else { format!("CURRENT_TIMESTAMP({digits})") }
}
