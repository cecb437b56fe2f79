//! Where in an index the texts with one beginning lie.

use std::cmp::Ordering;

use super::{Collation, Weighing, uca};

/// How many characters after a character's own code are tried as its successor.
const NEIGHBOURS: usize = 64;
/// Successors for characters that end their alphabet.
const LANDMARKS: [char; 5] = ['0', 'a', 'α', 'ա', '一'];

impl Collation {
    /// Two texts between which all texts sort whose first characters equal those of `prefix`: the first included, the
    /// second excluded, or `None` for no end. Other texts may lie between them, too.
    pub fn bounds_of_prefix(self, prefix: &[u8]) -> (Vec<u8>, Option<Vec<u8>>) {
        if self.is_bin() {
            let low = self.significant(prefix);
            // A bound that ends in a space would lose it.
            let last = low.iter().rposition(|byte| *byte != 0xff && !(self.pad_space() && *byte + 1 == b' '));
            return (low.to_vec(), last.map(|at| [&low[..at], &[low[at] + 1]].concat()));
        }
        let text = prefix.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let text = text.find(|character| self.may_begin_digraph(character)).map_or(text, |at| &text[..at]);
        // A stored text may have spaces in their place, which its key does not hold.
        let low = text.trim_end_matches(|last| [0, self.weight(' ')].contains(&self.weight(last)));
        let high = low
            .char_indices()
            .rev()
            .find_map(|(at, last)| Some(format!("{}{}", &low[..at], self.successor(last)?)));
        (low.into(), high.map(String::into_bytes))
    }

    /// Danish `aa` sorts behind `z`, so nothing is known from an `a` on, or from what equals it.
    fn may_begin_digraph(self, character: char) -> bool {
        let Weighing::Unicode(table, _) = self.definition().weighing else { return false };
        uca::level(table, 0)
            .beginnings_of_digraphs()
            .any(|first| self.weight(first) == self.weight(character))
    }

    /// A near character that sorts behind every text which begins with `character`.
    fn successor(self, character: char) -> Option<char> {
        let own = self.primary_key(character);
        let candidates = (character..=char::MAX).skip(1).take(NEIGHBOURS).chain(LANDMARKS);
        let keyed = candidates.filter(|next| *next != ' ').map(|next| (self.primary_key(next), next));
        keyed.filter(|(key, _)| *key > own && !key.starts_with(&own)).min().map(|(_, next)| next)
    }

    /// The part of a character's sort key that decides before the characters behind it do.
    fn primary_key(self, character: char) -> Vec<u8> {
        let (mut key, mut buffer) = (Vec::new(), [0; 4]);
        let text = character.encode_utf8(&mut buffer).as_bytes();
        match self.definition().weighing {
            Weighing::Unicode(table, _) => {
                uca::for_each(table, 1, text, |weight| key.extend(weight.to_be_bytes()))
            }
            _ => self.write_sort_key(text, &mut key),
        }
        key
    }
}

/// A beginning of `text` that sorts at or below the first `length` characters of every text from `text` on.
///
/// As in MySQL, the bound is not guaranteed for strings whose prefix contains ignorable characters.
pub fn floor_of_prefixes(collation: Collation, text: &[u8], length: usize) -> &[u8] {
    if collation == Collation::Binary {
        return &text[..length.min(text.len())];
    }
    let text = text.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    // The last character of a prefix may have another case or accent, or be half of a digraph.
    let is_unicode = matches!(collation.definition().weighing, Weighing::Unicode(..));
    let (mut room, mut end) = (length.saturating_sub(is_unicode.into()), 0);
    let (space, letter_bytes) = (collation.weight(' '), collation.primary_key('a').len().max(1));
    for (at, character) in text.char_indices() {
        // Another text may spell `ß` as `ss`.
        let letters = if collation.is_bin() {
            1
        } else {
            collation.primary_key(character).len().div_ceil(letter_bytes)
        };
        let Some(rest) = room.checked_sub(letters.max(1)) else { break };
        // A greater text may have only spaces from here to the end of its prefix, which its key does not hold.
        let order =
            if collation.pad_space() { collation.weight(character).cmp(&space) } else { Ordering::Greater };
        match order {
            Ordering::Less => break,
            Ordering::Equal => {}
            Ordering::Greater => end = at + character.len_utf8(),
        }
        room = rest;
    }
    &text.as_bytes()[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_of_a_text_lies_between_its_floor_and_itself() {
        let parts = ["", "a", "A", "á", "s", "ß", "z", " ", "\t", "中"];
        let pairs = || parts.into_iter().flat_map(|first| parts.map(|second| [first, second].concat()));
        let texts: Vec<_> =
            pairs().flat_map(|pair| ["", " ", "b", "\t"].map(|last| pair.clone() + last)).collect();
        let names = "binary utf8mb4_bin utf8mb4_0900_bin utf8mb4_general_ci utf8mb4_unicode_ci utf8mb4_0900_ai_ci \
                     utf8mb4_0900_as_cs utf8mb4_danish_ci latin1_swedish_ci latin1_german2_ci gbk_chinese_ci";
        for collation in names.split_whitespace().map(|name| Collation::from_name(name).unwrap()) {
            let key = |text: &[u8]| {
                let mut key = Vec::new();
                collation.write_sort_key(text, &mut key);
                key
            };
            let mut texts = Vec::from_iter(texts.iter().map(|text| (key(text.as_bytes()), text)));
            texts.sort();
            for length in 1..4 {
                // The highest floor of the texts so far.
                let mut highest = (Vec::new(), &texts[0].1[..]);
                for equal in texts.chunk_by(|one, next| one.0 == next.0) {
                    for (_, text) in equal {
                        highest =
                            highest.max((key(floor_of_prefixes(collation, text.as_bytes(), length)), text));
                    }
                    for (whole, text) in equal {
                        let prefix = match collation {
                            Collation::Binary => key(&text.as_bytes()[..length.min(text.len())]),
                            _ => key(String::from_iter(text.chars().take(length)).as_bytes()),
                        };
                        assert!(
                            highest.0 <= prefix && prefix <= *whole,
                            "{collation:?} {length} {text:?} {highest:?}"
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn every_continuation_of_a_prefix_lies_within_its_bounds() {
        let characters = [
            'a',
            'A',
            'd',
            'z',
            '9',
            'ß',
            'é',
            'я',
            '中',
            ' ',
            '\u{a0}',
            '\u{1f}',
            '\u{301}',
            '😀',
            char::MAX,
        ];
        for collation in (0..400).filter_map(Collation::from_id) {
            for last in characters {
                let (low, high) = collation.bounds_of_prefix(format!("b{last}").as_bytes());
                let high = high.expect("there are letters behind b");
                assert!(collation.compare(&high, b"d").is_lt(), "{collation:?} {last:?}");
                for next in characters {
                    let text = format!("b{last}{next}");
                    assert!(collation.compare(&low, text.as_bytes()).is_le(), "{collation:?} {text:?}");
                    assert!(collation.compare(text.as_bytes(), &high).is_lt(), "{collation:?} {text:?}");
                }
            }
        }
    }
}
