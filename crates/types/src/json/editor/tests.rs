//! The editor against the methods of the tree, with which it shares only the paths and the binary layout.

use proptest::prelude::*;

use super::*;
use crate::JsonValue;

#[derive(Debug, Clone, Copy)]
enum Change {
    Modify(ModifyMode),
    Remove,
    Append,
    Insert,
    Preserve,
    Patch,
}

const CHANGES: [Change; 8] = [
    Change::Modify(ModifyMode::Set),
    Change::Modify(ModifyMode::Insert),
    Change::Modify(ModifyMode::Replace),
    Change::Remove,
    Change::Append,
    Change::Insert,
    Change::Preserve,
    Change::Patch,
];

type Step = (Change, JsonPath, Json);

fn by_editor(document: &Json, steps: &[Step]) -> Result<Vec<u8>, JsonError> {
    let mut editor = JsonEditor::new(document.as_ref());
    for (change, path, value) in steps {
        let value = value.as_ref();
        match change {
            Change::Modify(mode) => editor.modify(path, value, *mode)?,
            Change::Remove => editor.remove(path)?,
            Change::Append => editor.array_append(path, value)?,
            Change::Insert => editor.array_insert(path, value)?,
            Change::Preserve => editor.merge_preserve(value),
            Change::Patch => editor.merge_patch(value),
        }
    }
    Ok(editor.finish().as_bytes().to_vec())
}

fn by_tree(document: &Json, steps: &[Step]) -> Result<Vec<u8>, JsonError> {
    let mut tree = document.as_ref().to_value();
    for (change, path, value) in steps {
        let value = value.as_ref().to_value();
        match change {
            Change::Modify(mode) => tree.modify(path, value, *mode)?,
            Change::Remove => tree.remove(path)?,
            Change::Append => tree.array_append(path, value)?,
            Change::Insert => tree.array_insert(path, value)?,
            Change::Preserve => tree = tree.merge_preserve(value),
            Change::Patch => tree = tree.merge_patch(value),
        }
    }
    Ok(tree.to_json().as_bytes().to_vec())
}

/// There are few keys and positions, so that most paths lead somewhere.
fn any_document() -> impl Strategy<Value = Json> {
    let leaf = prop_oneof![Just(JsonValue::Null), (0..100_i64).prop_map(JsonValue::Int)];
    let tree = leaf.prop_recursive(4, 24, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(JsonValue::Array),
            prop::collection::btree_map("a|b|ab", inner, 0..4).prop_map(JsonValue::Object),
        ]
    });
    tree.prop_map(|tree| tree.to_json())
}

fn any_step() -> impl Strategy<Value = Step> {
    let path =
        r"\$(\.(a|b|ab)|\[(0|0|1|3|last|last-2)\]){1,3}".prop_map(|text| JsonPath::parse(&text).unwrap());
    (prop::sample::select(&CHANGES[..]), path, any_document())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn changes_equal_those_of_the_tree(document in any_document(), steps in prop::collection::vec(any_step(), 1..6)) {
        prop_assert_eq!(by_editor(&document, &steps), by_tree(&document, &steps));
    }
}

#[test]
fn the_root_and_the_limit_of_nesting_equal_those_of_the_tree() {
    let nest =
        |levels| Json::parse(&format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels))).unwrap();
    let mut refused = 0;
    for (levels, value_levels) in [(99, 0), (99, 1), (99, 2), (100, 0), (100, 1), (0, 100)] {
        for (above, last) in [0, 1, 98, 99, 100]
            .into_iter()
            .flat_map(|above| ["", ".b", "[0]", "[1]", "[last-1]"].map(|last| (above, last)))
        {
            let Ok(path) = JsonPath::parse(&format!("${}{last}", ".a".repeat(above))) else { continue };
            for change in &CHANGES[..6] {
                let (document, steps) = (nest(levels), [(*change, path.clone(), nest(value_levels))]);
                let expected = by_tree(&document, &steps);
                refused += usize::from(expected == Err(JsonError::TooDeep));
                assert!(
                    by_editor(&document, &steps) == expected,
                    "{levels} {value_levels} {change:?} {path}"
                );
            }
        }
    }
    assert!(refused > 0);
}
