//! Splits a JSON object into its members (RFC 8259).
//!
//! `serde_json` would drop a repeated key in silence and build a tree of every nested value, whose text is all that is
//! needed. Hot path: a string without escapes is not copied.

use std::borrow::Cow;

use tidewater_types::JSON_DEPTH_MAX;

use crate::notation::number::Number;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    Null,
    Boolean,
    Number,
    String,
    Nested,
}

pub(super) struct Member<'a> {
    pub(super) key: Cow<'a, [u8]>,
    /// As it is written.
    pub(super) value: &'a [u8],
    pub(super) shape: Shape,
}

/// Returns the members of the object that fills a line.
pub(super) fn members(line: &[u8]) -> Result<Vec<Member<'_>>, String> {
    let (mut scanner, mut members) = (Scanner::new(line), Vec::new());
    if !scanner.eat(b'{') {
        return Err("the line is not a JSON object".to_owned());
    }
    let scanned = scanner.object(0, &mut |member| members.push(member));
    match scanned.and_then(|()| scanner.peek().map_or(Ok(()), |_| Err("expected the end of the line"))) {
        Ok(()) => Ok(members),
        Err(_) if scanner.peek().is_none() && !line.trim_ascii_end().ends_with(b"}") => {
            Err("the JSON object does not end in this line; JSON Lines has one object in each line"
                .to_owned())
        }
        Err(_)
            if line[..scanner.position].trim_ascii_start().contains(&b'\r')
                && scanner.peek() == Some(b'{') =>
        {
            Err("the lines end in CR; JSON Lines requires LF or CRLF".to_owned())
        }
        Err(problem) => Err(format!("invalid JSON at byte {}: {problem}", scanner.position + 1)),
    }
}

/// Whether a complete object at the beginning of a line is followed by something other than JSON.
pub(super) fn has_text_after_object(line: &[u8]) -> bool {
    let mut scanner = Scanner::new(line);
    scanner.value(0).is_ok() && scanner.peek().is_some_and(|next| next != b'{')
}

/// Whether a JSON column would change a valid document. It rounds long numbers, and keeps one of two equal keys.
pub fn json_column_alters(value: &[u8]) -> bool {
    let mut scanner = Scanner { is_exact: Some(true), ..Scanner::new(value) };
    scanner.value(1).is_ok() && scanner.is_exact == Some(false)
}

/// Returns the content of a string that has its quotes.
pub(super) fn unescape(string: &[u8]) -> Result<Cow<'_, [u8]>, &'static str> {
    match string.contains(&b'\\') {
        true => Ok(serde_json::from_slice::<String>(string)
            .or(Err("invalid escape in a string"))?
            .into_bytes()
            .into()),
        false => Ok(string[1..string.len() - 1].into()),
    }
}

struct Scanner<'a> {
    text: &'a [u8],
    position: usize,
    /// `None` if it is not examined.
    is_exact: Option<bool>,
}

impl<'a> Scanner<'a> {
    fn new(text: &'a [u8]) -> Self {
        Self { text, position: 0, is_exact: None }
    }

    fn peek(&mut self) -> Option<u8> {
        self.position +=
            self.text[self.position..].iter().take_while(|byte| b" \t\r\n".contains(byte)).count();
        self.text.get(self.position).copied()
    }

    fn eat(&mut self, wanted: u8) -> bool {
        let is_next = self.peek() == Some(wanted);
        self.position += usize::from(is_next);
        is_next
    }

    /// `depth` counts the containers around the value, including the object of the line.
    fn value(&mut self, depth: usize) -> Result<Shape, &'static str> {
        let first = self.peek().ok_or("expected a value")?;
        match first {
            b'"' => self.string().map(|_| Shape::String),
            b'{' | b'[' if depth > JSON_DEPTH_MAX => Err("values are nested more than 100 levels deep"),
            b'{' | b'[' => {
                self.position += 1;
                if first == b'[' { self.array(depth) } else { self.nested_object(depth) }
                    .map(|()| Shape::Nested)
            }
            _ => self.word(),
        }
    }

    fn array(&mut self, depth: usize) -> Result<(), &'static str> {
        if self.eat(b']') {
            return Ok(());
        }
        loop {
            self.value(depth + 1)?;
            if !self.eat(b',') {
                return self.eat(b']').then_some(()).ok_or("expected ',' or ']'");
            }
        }
    }

    fn nested_object(&mut self, depth: usize) -> Result<(), &'static str> {
        let (mut keys, is_examined) = (Vec::new(), self.is_exact == Some(true));
        self.object(depth, &mut |member| keys.extend(is_examined.then_some(member.key)))?;
        keys.sort_unstable();
        if keys.windows(2).any(|pair| pair[0] == pair[1]) {
            self.is_exact = Some(false);
        }
        Ok(())
    }

    fn object(&mut self, depth: usize, visit: &mut dyn FnMut(Member<'a>)) -> Result<(), &'static str> {
        if self.eat(b'}') {
            return Ok(());
        }
        loop {
            if self.peek() != Some(b'"') {
                return Err("expected a key in double quotes");
            }
            let key = self.string()?;
            if !self.eat(b':') {
                return Err("expected ':'");
            }
            let start = self.peek().map(|_| self.position).ok_or("expected a value")?;
            let shape = self.value(depth + 1)?;
            visit(Member { key, value: &self.text[start..self.position], shape });
            if !self.eat(b',') {
                return self.eat(b'}').then_some(()).ok_or("expected ',' or '}'");
            }
        }
    }

    fn string(&mut self) -> Result<Cow<'a, [u8]>, &'static str> {
        let (text, start) = (self.text, self.position);
        self.position += 1;
        loop {
            let rest = &text[self.position..];
            self.position +=
                rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20)).unwrap_or(rest.len());
            match text[self.position..] {
                [b'"', ..] => break,
                [b'\\', _, ..] => self.position += 2,
                [] | [b'\\'] => return Err("a string is not closed"),
                _ => return Err("a control character in a string is not escaped"),
            }
        }
        self.position += 1;
        unescape(&text[start..self.position])
    }

    fn word(&mut self) -> Result<Shape, &'static str> {
        let rest = &self.text[self.position..];
        let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        let word = &rest[..rest.iter().take_while(is_part).count()];
        let shape = match word {
            b"null" => Shape::Null,
            b"true" | b"false" => Shape::Boolean,
            b"NaN" | b"Infinity" | b"-Infinity" => {
                return Err("NaN and Infinity are not JSON; write null instead");
            }
            _ if is_number(word) => Shape::Number,
            _ => return Err("expected a value"),
        };
        if shape == Shape::Number && self.is_exact == Some(true) {
            let text = String::from_utf8_lossy(word);
            let is_integer = text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
            self.is_exact =
                Some(is_integer || Number::parse(&text, b'.').is_some_and(|number| number.fits_double()));
        }
        self.position += word.len();
        Ok(shape)
    }
}

fn is_number(word: &[u8]) -> bool {
    fn after_digits(text: &[u8]) -> Option<&[u8]> {
        let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then(|| &text[count..])
    }
    let unsigned = word.strip_prefix(b"-").unwrap_or(word);
    let after_whole = unsigned.strip_prefix(b"0").or_else(|| after_digits(unsigned));
    match after_whole.and_then(|rest| rest.strip_prefix(b".").map_or(Some(rest), after_digits)) {
        Some([]) => true,
        Some([b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..]) => {
            after_digits(exponent).is_some_and(<[u8]>::is_empty)
        }
        _ => false,
    }
}
