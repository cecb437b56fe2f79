//! Full-text search as InnoDB does it: the words of a text, the language of searches, and ranks.
//!
//! Indexes hold these words, so **what counts as a word is part of the stored format**.

mod query;

use unicode_normalization::char::is_combining_mark;

pub use query::{Search, Term};

/// Shortest word of an index, in characters.
const WORD_MIN: usize = 3;

/// Longest word of an index, in characters.
pub const WORD_MAX: usize = 84;

/// InnoDB's stop words that are long enough to matter.
const STOP_WORDS: [&str; 18] = [
    "about", "are", "com", "for", "from", "how", "that", "the", "this", "und", "was", "what", "when",
    "where", "who", "will", "with", "www",
];

/// How a text is cut into words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tokenizer {
    /// Runs of letters, digits and underscores.
    Words,
    /// All pairs of neighbors within such runs, for scripts without spaces: `WITH PARSER ngram`.
    Ngram,
}

impl Tokenizer {
    /// The one of `WITH PARSER name`; any other name means the usual one.
    pub fn named(name: &str) -> Self {
        if name == "ngram" { Self::Ngram } else { Self::Words }
    }

    /// All words of a text in order, also those that no index holds.
    pub fn words(self, text: &str) -> Vec<&str> {
        self.each_word(text).collect()
    }

    fn each_word(self, text: &str) -> impl Iterator<Item = &str> {
        let (mut runs, mut rest) =
            (text.split(|letter| !is_in_word(letter)).filter(|run| !run.is_empty()), "");
        std::iter::from_fn(move || {
            if self == Self::Words {
                return runs.next();
            }
            loop {
                if let Some((at, second)) = rest.char_indices().nth(1) {
                    let pair = &rest[..at + second.len_utf8()];
                    rest = &rest[at..];
                    return Some(pair);
                }
                rest = runs.next()?;
            }
        })
    }

    /// Whether indexes hold a word.
    pub fn is_indexed(self, word: &str) -> bool {
        self == Self::Ngram || ((WORD_MIN..=WORD_MAX).contains(&word.chars().count()) && !is_stopword(word))
    }
}

/// The name of the default parser without its list of stopwords.
pub const NO_STOPWORDS_PARSER: &str = "no_stopwords";

/// The parser of a full-text index: a tokenizer, and whether stopwords are indexed.
#[derive(Debug, Clone, Copy)]
pub struct WordParser {
    tokenizer: Tokenizer,
    keeps_stopwords: bool,
}

impl WordParser {
    /// The parser of `WITH PARSER name`; an unknown name selects the default parser.
    pub fn named(name: &str) -> Self {
        Self { tokenizer: Tokenizer::named(name), keeps_stopwords: name == NO_STOPWORDS_PARSER }
    }

    /// All words of a text in order, including those that are not indexed.
    pub fn words(self, text: &str) -> Vec<&str> {
        self.tokenizer.words(text)
    }

    fn each_word(self, text: &str) -> impl Iterator<Item = &str> {
        self.tokenizer.each_word(text)
    }

    /// Whether the index contains this word.
    pub fn is_indexed(self, word: &str) -> bool {
        self.tokenizer.is_indexed(word) || (self.keeps_stopwords && is_stopword(word))
    }
}

fn is_stopword(word: &str) -> bool {
    STOP_WORDS.iter().any(|stop| stop.eq_ignore_ascii_case(word))
}

fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_' || (!letter.is_ascii() && is_combining_mark(letter))
}
