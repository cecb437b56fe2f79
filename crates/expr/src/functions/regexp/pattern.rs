//! Compiled patterns.
//!
//! What needs no backtracking runs in linear time (`regex`). Look-around, back references, atomic groups and possessive
//! quantifiers run on `fancy-regex`, which stops after a number of steps, as MySQL does at `regexp_time_limit`.

use std::borrow::Cow;
use std::sync::OnceLock;

use tidewater_types::internal::utf8_lossy;
use tidewater_types::{Charset, Collation, ErrorCode, ErrorDefinition};

use super::dialect::{LINE_ENDS, Modes, Texts, Translation, translate};
use super::wrong_arguments;
use crate::error::ExprError;

/// The backtracking steps of one search, which take some tens of milliseconds.
const BACKTRACKS_MAX: usize = 1_000_000;
/// The limit for a long text whose line terminators need look-around.
const BACKTRACKS_PER_BYTE: usize = 32;

/// A pattern within these sizes of its text and its automaton is small.
const SMALL_SOURCE_BYTES: usize = 4 << 10;
const SMALL_AUTOMATON_BYTES: usize = 256 << 10;

/// The positions of a match and of its groups.
pub(super) type Groups = Vec<Option<std::ops::Range<usize>>>;

/// A pattern in MySQL's syntax.
pub(super) struct Pattern {
    source: String,
    modes: Modes,
    case: Case,
    collation: Collation,
    has_end_anchor: bool,
    has_line_anchor: bool,
    is_small: bool,
    /// One engine for each kind of [`Texts`]. The rare kinds are compiled on first use.
    plain: Engine,
    ending_in_crlf: OnceLock<Engine>,
    other: OnceLock<Engine>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    Sensitive,
    Insensitive,
}

impl Pattern {
    /// The match type overrides the collation, and its last letter overrides earlier ones.
    pub(super) fn compile(
        pattern: &[u8],
        match_type: &[u8],
        collation: Collation,
    ) -> Result<Self, ExprError> {
        let mut case = if collation.is_case_insensitive() { Case::Insensitive } else { Case::Sensitive };
        let mut modes = Modes::default();
        for letter in match_type {
            match letter {
                b'i' => case = Case::Insensitive,
                b'c' => case = Case::Sensitive,
                b'm' => modes.multi_line = true,
                b'n' => modes.dot_all = true,
                b'u' => modes.unix_lines = true,
                _ => return Err(wrong_arguments("regexp_like")),
            }
        }
        let source = decode(pattern, collation).into_owned();
        let plain = translated(&source, modes, Texts::Plain)?;
        let small = Engine::small(&plain, case);
        Ok(Self {
            is_small: small.is_some() && source.len() <= SMALL_SOURCE_BYTES,
            source,
            modes,
            case,
            collation,
            has_end_anchor: plain.has_end_anchor,
            has_line_anchor: plain.has_line_anchor,
            plain: small.map_or_else(|| Engine::compile(&plain, case, BACKTRACKS_MAX), Ok)?,
            ending_in_crlf: OnceLock::new(),
            other: OnceLock::new(),
        })
    }

    /// Whether many such patterns may be kept.
    pub(super) fn is_small(&self) -> bool {
        self.is_small
    }

    pub(super) fn is_match(&self, text: &[u8]) -> Result<bool, ExprError> {
        let text = decode(text, self.collation);
        self.engine_for(&text)?.is_match(&text)
    }

    pub(super) fn engine_for(&self, text: &str) -> Result<Cow<'_, Engine>, ExprError> {
        let has_anchor = self.has_end_anchor || self.has_line_anchor;
        let has_other_ends = || text.contains(|c| c != '\n' && LINE_ENDS.contains(&c));
        let (engine, texts) = if has_anchor && text.ends_with("\r\n") {
            (&self.ending_in_crlf, Texts::EndingInCrLf)
        } else if (has_anchor && text.ends_with(LINE_ENDS)) || (self.has_line_anchor && has_other_ends()) {
            (&self.other, Texts::Other)
        } else {
            return Ok(Cow::Borrowed(&self.plain));
        };
        let compile =
            |limit| Engine::compile(&translated(&self.source, self.modes, texts)?, self.case, limit);
        // Each starting position costs steps. For such a long text, compiling again costs less than the search.
        if text.len() > BACKTRACKS_MAX / BACKTRACKS_PER_BYTE {
            return compile(text.len() * BACKTRACKS_PER_BYTE).map(Cow::Owned);
        }
        if let Some(compiled) = engine.get() {
            return Ok(Cow::Borrowed(compiled));
        }
        let compiled = compile(BACKTRACKS_MAX)?;
        Ok(Cow::Borrowed(engine.get_or_init(|| compiled)))
    }

    /// The name of each group, starting with the whole match.
    pub(super) fn group_names(&self) -> Vec<Option<&str>> {
        match &self.plain {
            Engine::Linear(regex) => regex.capture_names().collect(),
            Engine::Backtracking(regex) => regex.capture_names().collect(),
        }
    }
}

fn translated(source: &str, modes: Modes, texts: Texts) -> Result<Translation, ExprError> {
    let translation = translate(source, modes, texts).filter(|_| !source.is_empty());
    translation.ok_or_else(|| ExprError::refused(ErrorCode::RegexpIllegalArgument, &[]))
}

/// As in MySQL, each byte of a binary string is matched as a `latin1` character.
pub(super) fn decode(bytes: &[u8], collation: Collation) -> Cow<'_, str> {
    if collation == Collation::Binary
        && let Ok(Cow::Owned(text)) = Charset::Latin1.decode(bytes)
    {
        return String::from_utf8_lossy(&text).into_owned().into();
    }
    utf8_lossy(bytes)
}

/// The inverse of [`decode`].
pub(super) fn encode(text: String, collation: Collation) -> Vec<u8> {
    match collation {
        Collation::Binary => Charset::Latin1.encode(text.as_bytes()).into_owned(),
        _ => text.into_bytes(),
    }
}

/// A pattern in the syntax of the engines.
#[derive(Clone)]
pub(in crate::functions) enum Engine {
    Linear(regex::Regex),
    Backtracking(fancy_regex::Regex),
}

impl Engine {
    /// Compiles a case-sensitive pattern without translating it.
    pub(in crate::functions) fn new(source: &str) -> Result<Self, ExprError> {
        Self::compile(
            &Translation { source: source.to_owned(), ..Translation::default() },
            Case::Sensitive,
            BACKTRACKS_MAX,
        )
    }

    /// Returns `None` if the pattern is large, invalid or needs backtracking.
    fn small(pattern: &Translation, case: Case) -> Option<Self> {
        let mut builder = regex::RegexBuilder::new(&pattern.source);
        builder.case_insensitive(case == Case::Insensitive).size_limit(SMALL_AUTOMATON_BYTES);
        (!pattern.has_possessive).then(|| builder.build().ok().map(Self::Linear))?
    }

    fn compile(pattern: &Translation, case: Case, backtracks_max: usize) -> Result<Self, ExprError> {
        let ignores_case = case == Case::Insensitive;
        let linear = regex::RegexBuilder::new(&pattern.source).case_insensitive(ignores_case).build();
        if linear.is_err() || pattern.has_possessive {
            let mut builder = fancy_regex::RegexBuilder::new(&pattern.source);
            if let Ok(regex) = builder.case_insensitive(ignores_case).backtrack_limit(backtracks_max).build()
            {
                return Ok(Self::Backtracking(regex));
            }
        }
        linear.map(Self::Linear).map_err(|error| syntax_error(&error))
    }

    pub(in crate::functions) fn is_match(&self, text: &str) -> Result<bool, ExprError> {
        match self {
            Self::Linear(regex) => Ok(regex.is_match(text)),
            Self::Backtracking(regex) => regex.is_match(text).map_err(timed_out),
        }
    }

    /// The first match at or after an offset. Look-behind, `\b` and `^` see the text before it.
    pub(super) fn find_at(&self, text: &str, start: usize) -> Result<Option<Groups>, ExprError> {
        Ok(match self {
            Self::Linear(regex) => regex
                .captures_at(text, start)
                .map(|found| found.iter().map(|group| group.map(|group| group.range())).collect()),
            Self::Backtracking(regex) => regex
                .captures_from_pos(text, start)
                .map_err(timed_out)?
                .map(|found| found.iter().map(|group| group.map(|group| group.range())).collect()),
        })
    }
}

fn timed_out(_: fancy_regex::Error) -> ExprError {
    ExprError::refused(ErrorCode::RegexpTimeOut, &[])
}

/// MySQL's errors, by a phrase in the message of `regex`.
const SYNTAX_ERRORS: &[(&str, u16, &str)] = &[
    ("escape sequence", 3689, "Unrecognized escape sequence in regular expression."),
    ("ed group", 3691, "Mismatched parenthesis in regular expression."),
    ("backreferences", 3694, "Invalid back-reference in regular expression."),
    ("unclosed character class", 3696, "The regular expression contains an unclosed bracket expression."),
    ("class range", 3697, "The regular expression contains an [x-y] character range where x comes after y."),
    ("size limit", 3700, "The regular expression pattern exceeds limits on size or complexity."),
];

fn syntax_error(error: &regex::Error) -> ExprError {
    let text = error.to_string();
    let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
    let known = SYNTAX_ERRORS.iter().find(|(phrase, ..)| reason.contains(phrase));
    let (_, number, template) =
        known.copied().unwrap_or(("", 3688, "Syntax error in regular expression: %s."));
    ExprError::defined(ErrorDefinition::new(number, b"HY000", template), &[&reason])
}
