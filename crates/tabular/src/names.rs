//! Turns the names in a file into valid column names.

use std::collections::BTreeSet;

const NAME_CHARACTERS_MAX: usize = 64;
const RESERVED: &str = "_tidb_rowid";

/// Returns distinct, valid names. A name that is valid and the first of its kind does not change.
pub(crate) fn distinct(names: &[String]) -> Vec<String> {
    let valid: Vec<_> = names.iter().enumerate().map(|(field, name)| valid(field, name)).collect();
    let mut taken = BTreeSet::from([RESERVED.to_owned()]);
    let is_first: Vec<_> = valid.iter().map(|name| taken.insert(name.to_lowercase())).collect();
    let mut numbered = |name: &str| {
        let mut candidates = (2..).map(|number: u32| {
            let suffix = format!("_{number}");
            format!("{name:.*}{suffix}", NAME_CHARACTERS_MAX - suffix.len())
        });
        candidates.find(|name| taken.insert(name.to_lowercase())).expect("few names are taken")
    };
    valid
        .into_iter()
        .zip(is_first)
        .map(|(name, is_first)| if is_first { name } else { numbered(&name) })
        .collect()
}

/// MySQL's identifiers cannot end in a space, or contain NUL or supplementary characters.
fn valid(field: usize, name: &str) -> String {
    let letters = name.trim().chars().take(NAME_CHARACTERS_MAX).map(|letter| match letter {
        _ if letter.is_control() => ' ',
        '\u{10000}'.. => '_',
        _ => letter,
    });
    match letters.collect::<String>().trim() {
        "" => format!("column_{}", field + 1),
        name => name.to_owned(),
    }
}
