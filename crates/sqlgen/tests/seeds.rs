//! What callers rely on.

use tidewater_sqlgen::internal::Script;
use tidewater_sqlgen::{Case, Source, Value};

#[test]
fn a_seed_always_gives_the_same_case_and_others_give_others() {
    let all = |seed| {
        let case = Case::new(seed);
        let queries: Vec<String> = case.queries().iter().map(|query| query.text(Source::Tables)).collect();
        (case.setup().collect::<Vec<_>>(), case.changes().collect::<Vec<_>>(), queries)
    };
    assert_eq!(all(3), all(3));
    assert_ne!(all(3), all(4));
}

#[test]
fn scripts_depend_only_on_their_seed_and_contain_no_marks() {
    for seed in 0..4 {
        let script = Script::new(seed).to_string();
        assert_eq!(script, Script::new(seed).to_string());
        assert_ne!(script, Script::new(seed + 1).to_string());
        assert!(!script.contains(['[', '|', ']', '#', '~', '!', '^', '$']), "{script}");
    }
}

#[test]
fn values_put_in_for_parameters_give_the_plain_text() {
    for query in Case::new(5).queries() {
        let (mut text, values) = query.prepared(Source::Copies);
        // From the last, because texts may hold question marks of their own.
        for value in values.iter().rev() {
            let at = text.rfind('?').expect("a place for each value");
            text.replace_range(at..=at, &value.literal());
        }
        assert_eq!(text, query.text(Source::Copies));
    }
}

#[test]
fn literals_quote_what_would_end_them() {
    assert_eq!(Value::Text("it's \\".to_owned()).literal(), r"'it''s \\'");
}
