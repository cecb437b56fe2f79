//! Decimals, dates and binary strings in JSON keep their types. The lists of scalars are those of MySQL 8.4.

use tidewater_migrate::internal::{canonical_json, json_replacements};

fn canonical(text: &str, typed: Option<&str>) -> Vec<u8> {
    canonical_json(text.as_bytes(), typed.map(str::as_bytes)).unwrap()
}

#[test]
fn documents_differ_by_type_and_by_digit_but_not_by_notation() {
    assert_eq!(canonical("[1e15]", None), canonical("[1000000000000000.0]", None));
    assert_ne!(canonical("[1.0]", None), canonical("[1]", None));
    assert_ne!(canonical("[-0.0]", None), canonical("[0.0]", None));
    let decimal =
        |digits: &str| canonical(&format!("[{digits}]"), Some(&format!(r#"[[2, "DECIMAL", "{digits}"]]"#)));
    assert_ne!(decimal("1.5"), canonical("[1.5]", None));
    assert_ne!(decimal("1.5"), decimal("1.50"));
    let bytes = |typed| canonical(r#""base64:type15:YQ==""#, Some(typed));
    assert_eq!(
        bytes(r#"[[1, "BLOB", "base64:type15:YQ=="]]"#),
        bytes(r#"[[1, "BLOB", "\"base64:type15:YQ==\""]]"#)
    );
    assert_ne!(decimal("12345678901234567.89"), decimal("12345678901234567.88"));
}

#[test]
fn typed_scalars_are_restored_at_their_paths() {
    let text = br#"{"b": [1.5, {"k": 1.5}], "aa": "2020-01-01", "a'": "2020-01-01 00:00:00.000000"}"#;
    let typed = br#"[[7, "DECIMAL", "1.5"], [6, "DATE", "2020-01-01"],
        [5, "TIMESTAMP", "2020-01-01 00:00:00.000000"]]"#;
    let mut staged = Vec::new();
    assert_eq!(
        json_replacements(text, typed, &mut staged).unwrap(),
        "'$.\"a''\"', (SELECT instant FROM mysql.tidewater_migration_values WHERE n = 0), \
         '$.\"aa\"', CAST('2020-01-01' AS DATE), '$.\"b\"[1].\"k\"', CAST('1.5' AS DECIMAL(2, 1))"
    );
    assert_eq!(staged.len(), 1);
}

#[test]
fn a_list_that_does_not_fit_the_text_is_refused() {
    for typed in [r#"[[2, "DECIMAL", "2.5"]]"#, r#"[[3, "DECIMAL", "1.5"]]"#, r#"[[0, "DATE", ""]]"#, "1"] {
        assert_eq!(json_replacements(b"[1.5]", typed.as_bytes(), &mut Vec::new()), None, "{typed}");
    }
}
