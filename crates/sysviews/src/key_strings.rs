//! Recovers readable text from the collation weights in a key.
//!
//! Weights lose case and accents, so the result is a string that the collation considers equal to the original. It
//! finds the row in a `WHERE` clause.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_types::Collation;

/// The characters of a collation up to a given one, sorted by their weights. Each is built on first use.
static ALPHABETS: Mutex<BTreeMap<(Collation, char), Alphabet>> = Mutex::new(BTreeMap::new());

type Alphabet = Arc<[(Weights, char)]>;

/// Up to four bytes, with their number.
type Weights = ([u8; 4], u8);

/// Returns a string whose sort key is `weights`.
pub(crate) fn equal_string(collation: Collation, weights: &[u8]) -> Option<String> {
    let has_weights = |text: &String| sort_key(collation, text) == weights;
    if collation == Collation::Binary {
        return None;
    }
    if collation.is_bin()
        && let Some(text) = String::from_utf8(weights.to_vec()).ok().filter(has_weights)
    {
        return Some(text);
    }
    // Most keys are ASCII, which needs no table of all characters.
    ['~', '\u{FFFC}'].into_iter().find_map(|last| {
        let known = Arc::clone(
            ALPHABETS.lock().entry((collation, last)).or_insert_with(|| alphabet(collation, last)),
        );
        spell(&known, weights).filter(has_weights)
    })
}

/// Of the characters up to `last` that have the same weights, keeps the plainest.
fn alphabet(collation: Collation, last: char) -> Alphabet {
    let weigh = |character: char| Some((pack(&inner_weights(collation, character))?, character));
    let mut entries: Vec<_> =
        (' '..=last).filter(|character| !character.is_control()).filter_map(weigh).collect();
    entries.sort_by_key(|&(weights, character)| {
        (weights, character.is_uppercase(), !(character.is_ascii() || character.is_alphabetic()), character)
    });
    entries.dedup_by_key(|(weights, _)| *weights);
    entries.into()
}

/// Returns the weights of a character that is followed by another, since a trailing space may have none.
fn inner_weights(collation: Collation, character: char) -> Vec<u8> {
    let mut weights = sort_key(collation, &format!("{character}0"));
    weights.truncate(weights.len().saturating_sub(sort_key(collation, "0").len()));
    weights
}

fn spell(alphabet: &Alphabet, mut weights: &[u8]) -> Option<String> {
    let mut text = String::new();
    while !weights.is_empty() {
        // The shortest match is taken, because the weights of a ligature are those of its letters.
        let (length, position) = (1..=4).find_map(|length| {
            let wanted = pack(weights.get(..length)?)?;
            Some((length, alphabet.binary_search_by_key(&wanted, |(own, _)| *own).ok()?))
        })?;
        text.push(alphabet[position].1);
        weights = &weights[length..];
    }
    Some(text)
}

fn pack(weights: &[u8]) -> Option<Weights> {
    let mut bytes = [0; 4];
    bytes.get_mut(..weights.len())?.copy_from_slice(weights);
    (!weights.is_empty()).then_some((bytes, weights.len() as u8))
}

fn sort_key(collation: Collation, text: &str) -> Vec<u8> {
    let mut key = Vec::new();
    collation.write_sort_key(text.as_bytes(), &mut key);
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_string_equals_the_original() {
        for (collation, original, expected) in [
            ("utf8mb4_bin", "Zoë <b>", Some("Zoë <b>")),
            ("utf8mb4_general_ci", "Ann O'Neil", Some("ann o'neil")),
            ("utf8mb4_0900_ai_ci", "Zoë_1@Example.com", Some("zoe_1@example.com")),
            ("utf8mb4_0900_ai_ci", "Straße 東京 Да", Some("strasse 東京 да")),
            ("utf8mb4_0900_ai_ci", "😀", None),
            ("latin1_swedish_ci", "Ab c", Some("ab c")),
            ("binary", "abc", None),
        ] {
            let collation = Collation::from_name(collation).unwrap();
            let recovered = equal_string(collation, &sort_key(collation, original));
            assert_eq!(recovered.as_deref(), expected, "{original}");
            assert!(recovered.is_none_or(|text| collation.eq(text.as_bytes(), original.as_bytes())));
        }
    }
}
