//! Boolean full-text searches against a model that compares lists of lower-case words.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use tidewater_expr::{EvalContext, Expr, build_function};
use tidewater_types::{Collation, Datum, FieldType};

const WORDS: &[&str] = &["sea", "SEA", "seal", "Season", "tide", "tides", "water"];
/// Words that no index contains.
const UNINDEXED: &[&str] = &["se", "the"];

#[derive(Clone, Debug)]
enum Pattern {
    Word(&'static str),
    Prefix(&'static str),
    Phrase(Vec<&'static str>),
}

impl Pattern {
    fn text(&self) -> String {
        match self {
            Self::Word(word) => (*word).to_owned(),
            Self::Prefix(prefix) => format!("{prefix}*"),
            Self::Phrase(words) => format!("\"{}\"", words.join(" ")),
        }
    }

    fn is_in(&self, column: &[&str]) -> bool {
        let mut indexed = column.iter().filter(|word| !UNINDEXED.contains(word));
        match self {
            Self::Word(word) => indexed.any(|own| own.eq_ignore_ascii_case(word)),
            Self::Prefix(prefix) => indexed.any(|own| own.to_lowercase().starts_with(prefix)),
            Self::Phrase(words) => {
                column.windows(words.len()).any(|own| own.join(" ").eq_ignore_ascii_case(&words.join(" ")))
            }
        }
    }
}

fn any_word() -> impl Strategy<Value = &'static str> {
    select([WORDS, UNINDEXED].concat())
}

fn pattern() -> impl Strategy<Value = Pattern> {
    prop_oneof![
        select(WORDS).prop_map(Pattern::Word),
        select(&["se", "sea", "tide", "th"][..]).prop_map(Pattern::Prefix),
        (select(WORDS), vec(any_word(), 0..3))
            .prop_map(|(first, rest)| Pattern::Phrase([vec![first], rest].concat())),
    ]
}

proptest! {
    #[test]
    fn a_row_matches_if_the_model_finds_its_words(
        clauses in vec((select(&["", "", "+", "-"][..]), pattern()), 1..4),
        columns in vec(vec(any_word(), 0..6), 1..3),
    ) {
        let found = |operator: &str| -> Vec<bool> {
            let patterns = clauses.iter().filter(|(own, _)| *own == operator);
            patterns.map(|(_, pattern)| columns.iter().any(|column| pattern.is_in(column))).collect()
        };
        let expected = !found("+").contains(&false)
            && !found("-").contains(&true)
            && (found("+").contains(&true) || found("").contains(&true));

        let search: Vec<_> = clauses.iter().map(|(operator, own)| format!("{operator}{}", own.text())).collect();
        let text_type = FieldType::string().with_collation(Collation::Utf8mb4GeneralCi);
        let texts = columns.iter().map(|own| Expr::literal(Datum::Bytes(own.join(", ").into()), text_type.clone()));
        let args = [search.join(" ").as_str(), "boolean", ""].map(Expr::string).into_iter().chain(texts).collect();
        let ctx = EvalContext::default();
        let actual = build_function("fulltext_match", args, &ctx).unwrap().eval_datum(&ctx).unwrap();
        prop_assert_eq!(actual, Datum::Int(expected.into()));
    }
}
