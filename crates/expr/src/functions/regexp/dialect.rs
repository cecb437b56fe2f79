//! Translates a pattern from the syntax of ICU, which MySQL uses, to that of `regex` and `fancy-regex`.
//!
//! Only constructs whose meaning differs are rewritten, and no capturing group is added. The engines report the
//! syntax errors.

use std::fmt::Write;

/// The characters that end a line, unless the match type has `u`.
pub(super) const LINE_ENDS: [char; 7] = ['\n', '\x0B', '\x0C', '\r', '\u{85}', '\u{2028}', '\u{2029}'];
const LINE_END_SET: &str = r"\n-\r\x{85}\x{2028}\x{2029}";
const BLANK_SET: &str = r"\t\p{Zs}";

/// POSIX classes cover all of Unicode in ICU, but only ASCII in `regex`.
const CLASSES: &[(&str, &str)] = &[
    ("alnum", r"\p{Alphabetic}\d"),
    ("alpha", r"\p{Alphabetic}"),
    ("blank", BLANK_SET),
    ("cntrl", r"\p{Cc}"),
    ("digit", r"\d"),
    ("graph", r"[^\s\p{Cc}\p{Cn}]"),
    ("lower", r"\p{Lowercase}"),
    ("print", r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cn}]"),
    ("punct", r"\p{P}"),
    ("space", r"\s"),
    ("upper", r"\p{Uppercase}"),
    ("word", r"\w"),
    ("xdigit", r"\d\p{Hex_Digit}"),
];

/// The modes that change the meaning of `.`, `^`, `$` and `#`.
#[derive(Clone, Copy, Default)]
pub(super) struct Modes {
    pub multi_line: bool,
    pub dot_all: bool,
    pub unix_lines: bool,
    pub comments: bool,
}

/// The texts for which a translation is exact. ICU's anchors need look-around in general, but not for most texts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Texts {
    /// The last line is not terminated. If the pattern has multi-line anchors, the other lines end with a line feed.
    Plain,
    /// The text ends with CR LF, which counts as one terminator.
    EndingInCrLf,
    Other,
}

#[derive(Default)]
pub(super) struct Translation {
    pub source: String,
    /// `regex` would accept `a++` as a nested repetition.
    pub has_possessive: bool,
    pub has_end_anchor: bool,
    pub has_line_anchor: bool,
}

/// Returns `None` for `[[:<:]]` and `[[:>:]]`, the word boundaries of MySQL 5.7, which ICU rejects.
pub(super) fn translate(pattern: &str, modes: Modes, texts: Texts) -> Option<Translation> {
    let mut translator = Translator {
        rest: pattern,
        modes,
        outer_modes: Vec::new(),
        set_depth: 0,
        texts,
        out: Translation::default(),
    };
    while let Some(next) = translator.take() {
        match next {
            '\\' => translator.escape(),
            '[' => translator.open_set()?,
            _ if translator.set_depth > 0 => translator.set_member(next),
            _ => translator.operator(next),
        }
    }
    Some(translator.out)
}

struct Translator<'p> {
    rest: &'p str,
    modes: Modes,
    /// The modes to restore at the end of each open group.
    outer_modes: Vec<Modes>,
    set_depth: usize,
    texts: Texts,
    out: Translation,
}

impl<'p> Translator<'p> {
    fn operator(&mut self, next: char) {
        match next {
            '(' if self.rest.starts_with("?#") && self.rest.contains(')') => _ = self.take_until(")"),
            '#' if self.modes.comments => _ = self.take_until("\n"),
            '(' => self.open_group(),
            ')' => {
                self.modes = self.outer_modes.pop().unwrap_or(self.modes);
                self.push(")");
            }
            '.' if self.modes.dot_all => self.push("(?s:.)"),
            '.' => self.push(&format!("[^{}]", self.line_ends())),
            '^' | '$' if self.modes.multi_line => self.line_anchor(next),
            '$' => self.end_anchor(),
            _ => {
                self.out.has_possessive |=
                    matches!(next, '*' | '+' | '?' | '}') && self.rest.starts_with('+');
                self.out.source.push(next);
            }
        }
    }

    /// `(?m)` changes the modes for the rest of the enclosing group, and `(?m:...)` for its own.
    fn open_group(&mut self) {
        let (before, mut is_on) = (self.modes, true);
        let flags = self.rest.strip_prefix('?').unwrap_or_default();
        let after = flags.trim_start_matches(['i', 'm', 's', 'x', '-']);
        for flag in flags[..flags.len() - after.len()].chars() {
            match flag {
                '-' => is_on = false,
                'm' => self.modes.multi_line = is_on,
                's' => self.modes.dot_all = is_on,
                'x' => self.modes.comments = is_on,
                _ => {}
            }
        }
        self.outer_modes.push(if after.starts_with(')') { self.modes } else { before });
        self.push("(");
    }

    /// The end of the text, or the position before its final line terminator.
    fn end_anchor(&mut self) {
        self.out.has_end_anchor = true;
        match self.texts {
            Texts::Plain => self.push(r"\z"),
            Texts::EndingInCrLf if !self.modes.unix_lines => self.push(r"(?=(?:\r\n)?\z)"),
            Texts::EndingInCrLf | Texts::Other => self.push(&format!(r"(?=[{}]?\z)", self.line_ends())),
        }
    }

    /// No line starts after the final terminator, and none starts or ends within CR LF.
    fn line_anchor(&mut self, anchor: char) {
        self.out.has_line_anchor = true;
        let ends = self.line_ends();
        let outside_crlf = if self.modes.unix_lines { "" } else { r"(?!(?<=\r)\n)" };
        self.push(&match anchor {
            _ if self.texts == Texts::Plain => format!("(?m:{anchor})"),
            '^' => format!(r"(?:\A|(?<=[{ends}]){outside_crlf}(?!\z))"),
            _ => format!(r"(?:(?=[{ends}]|\z){outside_crlf})"),
        });
    }

    fn line_ends(&self) -> &'static str {
        if self.modes.unix_lines { r"\n" } else { LINE_END_SET }
    }

    fn open_set(&mut self) -> Option<()> {
        if self.rest.starts_with(":<:]") || self.rest.starts_with(":>:]") {
            return None;
        }
        if let Some(class) = self.take_class() {
            self.class(&class);
            return Some(());
        }
        self.set_depth += 1;
        let opening = if self.eat("^") { "[^" } else { "[" };
        self.push(opening);
        if self.eat("]") {
            self.literal(']');
        }
        Some(())
    }

    /// Takes the rest of `[:name:]` or `[:^name:]`. Any Unicode property can be named.
    fn take_class(&mut self) -> Option<String> {
        let rest = self.rest.strip_prefix(':')?;
        let (negation, rest) = rest.strip_prefix('^').map_or(("", rest), |rest| ("^", rest));
        let length =
            rest.find(|c: char| !c.is_ascii_alphabetic() && !"_=".contains(c)).filter(|at| *at > 0)?;
        let (name, rest) = rest.split_at(length);
        self.rest = rest.strip_prefix(":]")?;
        Some(match CLASSES.iter().find(|(posix, _)| posix.eq_ignore_ascii_case(name)) {
            Some((_, members)) => format!("[{negation}{members}]"),
            None => format!(r"[{negation}\p{{{name}}}]"),
        })
    }

    fn set_member(&mut self, next: char) {
        self.set_depth -= usize::from(next == ']');
        // `~~` is an operator in `regex`.
        if next == '~' { self.literal(next) } else { self.out.source.push(next) }
    }

    fn escape(&mut self) {
        let Some(letter) = self.take() else { return self.push(r"\") };
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        match letter {
            'Q' => self.take_until(r"\E").chars().for_each(|quoted| self.literal(quoted)),
            'h' | 'H' => self.class(&format!("[{negation}{BLANK_SET}]")),
            'v' | 'V' => self.class(&format!("[{negation}{LINE_END_SET}]")),
            'd' | 'D' | 's' | 'S' | 'w' | 'W' => self.class(&format!(r"\{letter}")),
            'p' | 'P' | 'x' | 'u' if self.rest.starts_with('{') => {
                let (name, rest) =
                    self.rest.split_at(self.rest.find('}').map_or(self.rest.len(), |at| at + 1));
                self.rest = rest;
                let escape = format!(r"\{letter}{name}");
                if matches!(letter, 'p' | 'P') { self.class(&escape) } else { self.push(&escape) }
            }
            'e' => self.literal('\x1B'),
            'c' => {
                let control = self.take().map_or(letter, |next| char::from(next as u8 & 0x1F));
                self.literal(control);
            }
            '0' => self.octal(),
            'Z' if self.set_depth == 0 => self.end_anchor(),
            'A' | 'b' | 'B' | 'G' | 'k' | 'K' | 'R' | 'X' | 'z' | '1'..='9' if self.set_depth == 0 => {
                self.out.source.extend(['\\', letter]);
            }
            'a' | 'f' | 'n' | 'N' | 'p' | 'P' | 'r' | 't' | 'u' | 'U' | 'x' => {
                self.out.source.extend(['\\', letter])
            }
            _ => self.literal(letter),
        }
    }

    /// Up to three digits, as long as they fit in a byte.
    fn octal(&mut self) {
        let digits = self.rest.bytes().take(3).take_while(u8::is_ascii_digit).count();
        let parse = |length| Some((u8::from_str_radix(&self.rest[..length], 8).ok()?, length));
        let Some((code, length)) = (1..=digits).rev().find_map(parse) else { return self.push(r"\0") };
        self.rest = &self.rest[length..];
        self.literal(char::from(code));
    }

    /// A class cannot start a range, so the hyphen in `[\w-.]` is literal.
    fn class(&mut self, class: &str) {
        self.push(class);
        if self.set_depth > 0 && !self.rest.starts_with("--") && self.eat("-") {
            self.literal('-');
        }
    }

    fn literal(&mut self, literal: char) {
        write!(self.out.source, r"\x{{{:X}}}", u32::from(literal)).expect("writing to a string cannot fail");
    }

    fn push(&mut self, source: &str) {
        self.out.source.push_str(source);
    }

    fn take(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Takes the text before `end`, or all that remains, and skips `end`.
    fn take_until(&mut self, end: &str) -> &'p str {
        let (taken, rest) = self.rest.split_once(end).unwrap_or((self.rest, ""));
        self.rest = rest;
        taken
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }
}
