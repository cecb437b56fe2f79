//! Finds the terms of a search in the texts of a row.
//!
//! Hot path: this runs for each word of each candidate row, and must not allocate for a word.

use std::borrow::Cow;

use tidewater_types::Datum;
use tidewater_types::internal::utf8_lossy;

use super::{Clause, Pattern, Search};

/// The words of a row, and the positions of each term among them.
pub(super) struct Document {
    /// The sort keys of all words. An empty one follows each column, so that no phrase continues in the next.
    keys: Vec<u8>,
    /// Where each key starts, and where the last one ends.
    bounds: Vec<usize>,
    positions: Vec<Vec<usize>>,
}

impl Document {
    pub(super) fn read(search: &Search, texts: &[Datum]) -> Self {
        let mut positions = vec![Vec::new(); search.terms.len()];
        let (mut keys, mut bounds, mut scratch) = (Vec::new(), vec![0], Vec::new());
        for text in strings(texts) {
            keys.reserve(2 * text.len());
            for word in search.tokenizer.each_word(&text) {
                let start = keys.len();
                search.collation.write_sort_key(word.as_bytes(), &mut keys);
                for term in terms_of(search, word, &keys[start..], &mut scratch) {
                    positions[term].push(bounds.len() - 1);
                }
                bounds.push(keys.len());
            }
            bounds.push(keys.len());
        }
        Self { keys, bounds, positions }
    }

    pub(super) fn rank(&self, clauses: &[Clause], weights: &[f64]) -> Option<f32> {
        let mut counted = Vec::new();
        let bonus = self.group(clauses, &mut counted)?;
        counted.sort_unstable();
        counted.dedup();
        let weigh =
            |term: usize| (self.positions[term].len() as f64 * weights.get(term).unwrap_or(&0.0)) as f32;
        Some(counted.into_iter().map(weigh).fold(bonus.clamp(-1.0, 1.0), |sum, part| sum + part))
    }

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
                (&terms[..], self.positions[terms[0]].iter().any(|at| self.has_phrase(*at, keys)))
            }
            Pattern::Phrase { terms, within: Some(words), .. } => (&terms[..], self.are_near(terms, *words)),
        };
        is_found.then(|| {
            counted.extend(terms);
            0.0
        })
    }

    fn has_phrase(&self, position: usize, keys: &[Vec<u8>]) -> bool {
        let own = self.bounds[position..].windows(2).map(|bounds| &self.keys[bounds[0]..bounds[1]]);
        own.take(keys.len()).eq(keys.iter().map(Vec::as_slice))
    }

    fn are_near(&self, terms: &[usize], words: usize) -> bool {
        let lists = || terms.iter().map(|term| &self.positions[*term]);
        lists().flatten().any(|start| {
            lists()
                .all(|own| own.get(own.partition_point(|at| at < start)).is_some_and(|at| at - start < words))
        })
    }
}

/// Reads the texts only up to the first word that is a term.
pub(super) fn has_any_term(search: &Search, texts: &[Datum]) -> bool {
    let (mut key, mut scratch) = (Vec::new(), Vec::new());
    strings(texts).any(|text| {
        search.tokenizer.each_word(&text).any(|word| {
            key.clear();
            search.collation.write_sort_key(word.as_bytes(), &mut key);
            terms_of(search, word, &key, &mut scratch).next().is_some()
        })
    })
}

fn strings(texts: &[Datum]) -> impl Iterator<Item = Cow<'_, str>> {
    texts.iter().filter_map(|text| {
        let Datum::Bytes(text) = text else { return None };
        Some(utf8_lossy(text))
    })
}

/// The terms that a word with this sort key stands for.
fn terms_of<'a>(
    search: &'a Search,
    word: &'a str,
    key: &'a [u8],
    scratch: &'a mut Vec<u8>,
) -> impl Iterator<Item = usize> + 'a {
    let has_prefix = move |term: &usize| {
        let term = &search.terms[*term];
        // The first test is for a collation that expands a character, as it does `ß` to `ss`.
        key.starts_with(&term.key)
            || word.char_indices().nth(term.word.chars().count()).is_some_and(|(end, _)| {
                scratch.clear();
                search.collation.write_sort_key(&word.as_bytes()[..end], scratch);
                *scratch == term.key
            })
    };
    let prefixes = search.prefixes.iter().copied().filter(has_prefix);
    search
        .whole_words
        .get(key)
        .copied()
        .into_iter()
        .chain(prefixes)
        .filter(|_| search.tokenizer.is_indexed(word))
}
