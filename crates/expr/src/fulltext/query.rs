//! The text behind AGAINST.

mod document;

use std::collections::{BTreeMap, HashMap};

use foldhash::fast::FixedState;
use tidewater_types::{Collation, Datum, ErrorCode};

use self::document::Document;
use super::{WordParser, is_in_word};
use crate::error::ExprError;
use crate::expr::Expr;

/// Most different words of a search, and most levels of its parentheses.
const TERMS_MAX: usize = 1_000;
const NESTING_MAX: usize = 32;

/// A search, ready to be tried on rows.
#[derive(Debug)]
pub struct Search {
    tokenizer: WordParser,
    collation: Collation,
    terms: Vec<Term>,
    /// The terms that are whole words, by their sort keys.
    whole_words: HashMap<Vec<u8>, usize, FixedState>,
    /// The other terms.
    prefixes: Vec<usize>,
    clauses: Vec<Clause>,
}

/// A word of a search that can be looked up in an index.
#[derive(Debug)]
pub struct Term {
    /// As written.
    pub word: String,
    /// It had a `*`.
    pub is_prefix: bool,
    key: Vec<u8>,
}

#[derive(Debug)]
struct Clause {
    /// One of `+-<>~`, or a blank.
    operator: char,
    pattern: Pattern,
}

#[derive(Debug)]
enum Pattern {
    Term(usize),
    /// Words one after the other, by their sort keys; or with `@n` all terms within so many words.
    Phrase {
        keys: Vec<Vec<u8>>,
        terms: Vec<usize>,
        within: Option<usize>,
    },
    Group(Vec<Clause>),
}

fn refused(what: &str) -> ExprError {
    ExprError::refused(ErrorCode::NotSupportedYet, &[&what])
}

impl Search {
    /// That of a call whose arguments begin with the text, the mode, the tokenizer's name and a column.
    pub fn of_arguments(args: &[Expr]) -> Result<Self, ExprError> {
        let constant = |position| match args.get(position) {
            Some(Expr::Literal { value: Datum::Bytes(text), .. }) if args.len() > 3 => {
                Ok(String::from_utf8_lossy(text))
            }
            _ => Err(ExprError::refused(ErrorCode::WrongArguments, &[&"AGAINST"])),
        };
        let (text, mode, tokenizer) = (constant(0)?, constant(1)?, WordParser::named(&constant(2)?));
        let mut search = Self {
            tokenizer,
            collation: args[3].field_type_ref().collation,
            terms: Vec::new(),
            whole_words: HashMap::default(),
            prefixes: Vec::new(),
            clauses: Vec::new(),
        };
        search.clauses =
            if mode == "boolean" { search.group(&mut &*text, 0)? } else { search.natural(&text)? };
        Ok(search)
    }

    /// Each word once.
    pub fn terms(&self) -> &[Term] {
        &self.terms
    }

    /// Terms of which every matching row has one at least.
    pub fn cover(&self) -> Vec<&Term> {
        cover(&self.clauses).into_iter().map(|term| &self.terms[term]).collect()
    }

    /// Whether a row with these texts matches.
    pub(crate) fn matches(&self, texts: &[Datum]) -> bool {
        let is_sufficient = |clause: &Clause| match &clause.pattern {
            _ if clause.operator != ' ' && (clause.operator != '+' || self.clauses.len() > 1) => false,
            Pattern::Term(_) => true,
            Pattern::Phrase { keys, within, .. } => keys.len() == 1 && within.is_none(),
            Pattern::Group(_) => false,
        };
        match self.clauses.iter().all(is_sufficient) {
            true => document::has_any_term(self, texts),
            false => self.rank(texts, &[]).is_some(),
        }
    }

    /// The rank of a row with these texts, if it matches. `weights` are those of the terms; missing ones are 0.
    pub(crate) fn rank(&self, texts: &[Datum], weights: &[f64]) -> Option<f32> {
        Document::read(self, texts).rank(&self.clauses, weights)
    }

    /// The number of occurrences of each indexed word in these texts, by its sort key.
    pub(crate) fn word_counts(&self, texts: &[Datum]) -> BTreeMap<Vec<u8>, usize> {
        let mut counts = BTreeMap::new();
        for text in texts {
            let Datum::Bytes(text) = text else { continue };
            let text = String::from_utf8_lossy(text);
            for word in self.tokenizer.words(&text).into_iter().filter(|word| self.tokenizer.is_indexed(word))
            {
                *counts.entry(self.key(word)).or_default() += 1;
            }
        }
        counts
    }

    fn key(&self, word: &str) -> Vec<u8> {
        let mut key = Vec::with_capacity(2 * word.len());
        self.collation.write_sort_key(word.as_bytes(), &mut key);
        key
    }

    fn term(&mut self, word: &str, is_prefix: bool) -> Result<usize, ExprError> {
        let key = self.key(word);
        if let Some(known) = self.terms.iter().position(|term| term.key == key && term.is_prefix == is_prefix)
        {
            return Ok(known);
        }
        if self.terms.len() == TERMS_MAX {
            return Err(refused(&format!("searches for more than {TERMS_MAX} words")));
        }
        if is_prefix {
            self.prefixes.push(self.terms.len());
        } else {
            self.whole_words.insert(key.clone(), self.terms.len());
        }
        self.terms.push(Term { word: word.to_owned(), is_prefix, key });
        Ok(self.terms.len() - 1)
    }

    fn indexed_terms(&mut self, text: &str) -> Result<Vec<usize>, ExprError> {
        let tokenizer = self.tokenizer;
        tokenizer
            .words(text)
            .into_iter()
            .filter(|word| tokenizer.is_indexed(word))
            .map(|word| self.term(word, false))
            .collect()
    }

    /// `None` if no index has any of its words. It begins with the first that one has.
    fn phrase(&mut self, text: &str, within: Option<usize>) -> Result<Option<Pattern>, ExprError> {
        let terms = self.indexed_terms(text)?;
        let words =
            self.tokenizer.words(text).into_iter().skip_while(|word| !self.tokenizer.is_indexed(word));
        Ok((!terms.is_empty()).then(|| Pattern::Phrase {
            keys: words.map(|word| self.key(word)).collect(),
            terms,
            within,
        }))
    }

    fn natural(&mut self, text: &str) -> Result<Vec<Clause>, ExprError> {
        let (mut patterns, quotes) = (Vec::new(), text.matches('"').count());
        for (number, part) in text.split('"').enumerate() {
            if number % 2 == 1 && number < quotes {
                patterns.extend(self.phrase(part, None)?);
            } else {
                patterns.extend(self.indexed_terms(part)?.into_iter().map(Pattern::Term));
            }
        }
        Ok(patterns.into_iter().map(|pattern| Clause { operator: ' ', pattern }).collect())
    }

    /// The clauses up to the parenthesis that closes them. Signs that fit nowhere only separate words.
    fn group(&mut self, rest: &mut &str, depth: usize) -> Result<Vec<Clause>, ExprError> {
        let (mut clauses, mut operator, mut is_within_token) = (Vec::new(), ' ', false);
        while let Some(first) = rest.chars().next() {
            let word;
            (word, *rest) = rest.split_at(
                rest.find(|letter| !is_in_word(letter)).unwrap_or(rest.len()).max(first.len_utf8()),
            );
            if is_within_token && matches!(first, '(' | '"') {
                operator = ' ';
            }
            let pattern = match first {
                '(' if depth == NESTING_MAX => return Err(refused("searches that are nested this deeply")),
                '(' => {
                    Some(self.group(rest, depth + 1)?).filter(|inner| !inner.is_empty()).map(Pattern::Group)
                }
                ')' if depth > 0 => break,
                '"' if rest.contains('"') => self.quoted(rest)?,
                '+' | '-' | '<' | '>' | '~' => {
                    (operator, is_within_token) = (first, false);
                    continue;
                }
                _ if !is_in_word(first) => {
                    if first.is_whitespace() && std::mem::take(&mut is_within_token) {
                        operator = ' ';
                    }
                    continue;
                }
                _ if is_within_token && rest.starts_with('*') && !self.tokenizer.is_indexed(word) => None,
                _ if rest.starts_with('*') && self.tokenizer.words(word).len() <= 1 => {
                    Some(Pattern::Term(self.term(word, true)?))
                }
                _ => self.phrase(word, None)?,
            };
            clauses.extend(pattern.map(|pattern| Clause { operator, pattern }));
            // The operator applies to each word of a token such as `example.com`.
            let ends_token = |next: char| next.is_whitespace() || "\"*()+-<>~@".contains(next);
            if !is_in_word(first) || rest.starts_with(ends_token) {
                operator = ' ';
            }
            is_within_token = operator != ' ';
        }
        Ok(clauses)
    }

    fn quoted(&mut self, rest: &mut &str) -> Result<Option<Pattern>, ExprError> {
        let (text, mut within);
        ((text, *rest), within) = (rest.split_once('"').unwrap_or_default(), None);
        if let Some(number) = rest.trim_start().strip_prefix('@').map(str::trim_start) {
            *rest = number.trim_start_matches(|digit: char| digit.is_ascii_digit());
            within = number[..number.len() - rest.len()].parse().ok();
        }
        self.phrase(text, within)
    }
}

fn cover(clauses: &[Clause]) -> Vec<usize> {
    let of = |clause: &Clause| match &clause.pattern {
        Pattern::Term(term) => vec![*term],
        Pattern::Phrase { terms, .. } => terms[..1].to_vec(),
        Pattern::Group(inner) => cover(inner),
    };
    let required = clauses.iter().filter(|clause| clause.operator == '+').map(of).min_by_key(Vec::len);
    required.unwrap_or_else(|| {
        clauses.iter().filter(|clause| !matches!(clause.operator, '-' | '~')).flat_map(of).collect()
    })
}
