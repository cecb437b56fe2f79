//! The text behind AGAINST.

use std::collections::BTreeMap;

use tidewater_types::{Collation, Datum, ErrorCode};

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

/// A row's words as sort keys, with an empty one between columns, and the positions of each term among them.
struct Document {
    keys: Vec<Vec<u8>>,
    positions: Vec<Vec<usize>>,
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

    /// The rank of a row with these texts, if it matches. `weights` are those of the terms; missing ones are 0.
    pub(crate) fn rank(&self, texts: &[Datum], weights: &[f64]) -> Option<f32> {
        let document = self.read(texts);
        let mut counted = Vec::new();
        let bonus = document.group(&self.clauses, &mut counted)?;
        counted.sort_unstable();
        counted.dedup();
        let weigh =
            |term: usize| (document.positions[term].len() as f64 * weights.get(term).unwrap_or(&0.0)) as f32;
        Some(counted.into_iter().map(weigh).fold(bonus.clamp(-1.0, 1.0), |sum, part| sum + part))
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

    fn read(&self, texts: &[Datum]) -> Document {
        let mut document = Document { keys: Vec::new(), positions: vec![Vec::new(); self.terms.len()] };
        for text in texts {
            let Datum::Bytes(text) = text else { continue };
            for word in self.tokenizer.words(&String::from_utf8_lossy(text)) {
                let key = self.key(word);
                for (term, positions) in self.terms.iter().zip(&mut document.positions) {
                    let cut =
                        term.is_prefix.then(|| word.char_indices().nth(term.word.chars().count())).flatten();
                    // A collation may expand a character, as it does `ß` to `ss`.
                    let is_expanded = term.is_prefix && key.starts_with(&term.key);
                    if (is_expanded
                        || cut.map_or(key == term.key, |(end, _)| self.key(&word[..end]) == term.key))
                        && self.tokenizer.is_indexed(word)
                    {
                        positions.push(document.keys.len());
                    }
                }
                document.keys.push(key);
            }
            document.keys.push(Vec::new());
        }
        document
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

impl Document {
    /// What the operators add to the rank, if the clauses match. The terms that were found go to `counted`.
    fn group(&self, clauses: &[Clause], counted: &mut Vec<usize>) -> Option<f32> {
        let (mut found, mut bonus, mut matches) = (Vec::new(), 0.0, false);
        for Clause { operator, pattern } in clauses {
            match (operator, self.pattern(pattern, &mut found)) {
                ('+', None) | ('-', Some(_)) => return None,
                (_, None) => continue,
                ('>', Some(inner)) => bonus += inner + 1.0,
                ('<' | '~', Some(inner)) => bonus += inner - 1.0,
                (_, Some(inner)) => bonus += inner,
            }
            matches |= *operator != '~';
        }
        matches.then(|| {
            counted.append(&mut found);
            bonus
        })
    }

    fn pattern(&self, pattern: &Pattern, counted: &mut Vec<usize>) -> Option<f32> {
        let (terms, is_found) = match pattern {
            Pattern::Group(inner) => return self.group(inner, counted),
            Pattern::Term(term) => (std::slice::from_ref(term), !self.positions[*term].is_empty()),
            Pattern::Phrase { keys, terms, within: None } => {
                (&terms[..], self.positions[terms[0]].iter().any(|at| self.keys[*at..].starts_with(keys)))
            }
            Pattern::Phrase { terms, within: Some(words), .. } => (&terms[..], self.are_near(terms, *words)),
        };
        is_found.then(|| {
            counted.extend(terms);
            0.0
        })
    }

    fn are_near(&self, terms: &[usize], words: usize) -> bool {
        let lists = || terms.iter().map(|term| &self.positions[*term]);
        lists().flatten().any(|start| {
            lists()
                .all(|own| own.get(own.partition_point(|at| at < start)).is_some_and(|at| at - start < words))
        })
    }
}
