use std::hash::DefaultHasher;

use proptest::prelude::*;

use super::*;

fn hash(collation: Collation, text: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    collation.hash_into(text, &mut hasher);
    hasher.finish()
}

fn sort_key(collation: Collation, text: &[u8]) -> Vec<u8> {
    let mut key = Vec::new();
    collation.write_sort_key(text, &mut key);
    key
}

#[test]
fn names_and_numbers_round_trip() {
    for collation in Collation::ALL {
        assert_eq!(Collation::from_id(collation.id()), Some(collation));
        assert_eq!(Collation::from_name(&collation.name().to_uppercase()), Some(collation));
        assert!(collation.name().starts_with(collation.charset().name()));
        assert_eq!(collation.current(), collation);
        assert_eq!(Collation::stored(collation.name(), collation.version()), Some(collation));
    }
    assert!(Collation::ALL.is_sorted());
    assert_eq!(Collation::from_name("utf8mb3_bin"), Some(Collation::Utf8Bin));
    assert_eq!(Collation::from_name("klingon_ci"), None);
}

#[test]
fn older_weights_are_a_collation_of_the_same_name() {
    use Collation as C;
    for (old, current) in [
        (C::Utf8mb4GeneralCiV0, C::Utf8mb4GeneralCi),
        (C::Utf8GeneralCiV0, C::Utf8GeneralCi),
        (C::Utf8mb4UnicodeCiV0, C::Utf8mb4UnicodeCi),
        (C::Utf8UnicodeCiV0, C::Utf8UnicodeCi),
        (C::Utf8mb4_0900AiCiV0, C::Utf8mb4_0900AiCi),
    ] {
        assert_eq!((old.name(), old.charset()), (current.name(), current.charset()));
        assert_eq!((old.version(), current.version()), (0, 1));
        assert_eq!(Collation::stored(current.name(), 0), Some(old));
        assert_eq!(old.current(), current);
        assert!(!C::ALL.contains(&old));
    }
    assert_eq!(C::Utf8mb4Bin.version(), 0);
    // Keys on disk: what `15e1fac` wrote.
    assert_eq!(sort_key(C::Utf8mb4_0900AiCiV0, "Aй".as_bytes()), b"\0\0\x31\0\x04\x98");
    assert_eq!(sort_key(C::Latin1SwedishCi, "aö€".as_bytes()), b"\0A\0\x5d\0\x80");
    assert_eq!(sort_key(C::Utf8mb4GeneralCiV0, "Aé".as_bytes()), b"\0A\0E");
}

#[test]
fn equality_by_collation() {
    use Collation as C;
    const UNICODE: [Collation; 3] = [C::Utf8mb4UnicodeCi, C::Utf8mb4Unicode520Ci, C::Utf8mb4_0900AiCi];
    let and = |more: &[Collation]| [&UNICODE, more].concat();
    // text, text, and the collations in which they are equal
    let cases: &[(&str, &str, Vec<Collation>)] = &[
        (
            "a",
            "a ",
            vec![
                C::Utf8mb4Bin,
                C::Utf8mb4GeneralCi,
                C::Utf8mb4UnicodeCi,
                C::Utf8mb4Unicode520Ci,
                C::Latin1SwedishCi,
                C::GbkBin,
            ],
        ),
        ("a", "A", and(&[C::Utf8mb4GeneralCi, C::Latin1SwedishCi, C::Utf8mb4_0900AsCi])),
        ("é", "E", and(&[C::Utf8mb4GeneralCi, C::Latin1SwedishCi])),
        ("é", "É", and(&[C::Utf8mb4GeneralCi, C::Latin1SwedishCi, C::Utf8mb4_0900AsCi])),
        ("e\u{301}", "é", and(&[C::Utf8mb4_0900AsCi, C::Utf8mb4_0900AsCs])),
        ("ß", "s", vec![C::Utf8mb4GeneralCi]),
        ("ß", "ss", UNICODE.to_vec()),
        ("ä", "a", and(&[C::Utf8mb4GeneralCi])),
        ("ü", "y", vec![C::Latin1SwedishCi]),
        ("ς", "Σ", and(&[C::Utf8mb4GeneralCi, C::Utf8mb4_0900AsCi])),
        ("\u{1f600}", "\u{1f601}", vec![C::Utf8mb4GeneralCi, C::Utf8mb4UnicodeCi]),
        ("ｆ", "F", and(&[C::Utf8mb4_0900AsCi])),
        // Vowel signs are letters of these languages.
        ("दिन", "दान", vec![]),
        ("กิน", "กัน", vec![]),
        ("की", "का", vec![]),
        ("мой", "мои", vec![]),
        ("は", "ハ", and(&[C::Utf8mb4_0900AsCi])),
        ("は", "ば", UNICODE.to_vec()),
        ("Łódź", "Lodz", vec![C::Utf8mb4Unicode520Ci, C::Utf8mb4_0900AiCi]),
        ("Øre", "Ore", vec![C::Utf8mb4Unicode520Ci, C::Utf8mb4_0900AiCi]),
        ("ı", "i", vec![C::Utf8mb4GeneralCi]),
        ("a", "b", vec![]),
        ("한", "하", vec![]),
    ];
    let checked = [
        C::Binary,
        C::Utf8mb4Bin,
        C::Utf8mb4_0900Bin,
        C::Utf8mb4GeneralCi,
        C::Utf8mb4UnicodeCi,
        C::Utf8mb4Unicode520Ci,
        C::Utf8mb4_0900AiCi,
        C::Utf8mb4_0900AsCi,
        C::Utf8mb4_0900AsCs,
        C::Latin1SwedishCi,
        C::GbkBin,
    ];
    for (a, b, equal_in) in cases {
        for collation in checked {
            let (a, b) = (a.as_bytes(), b.as_bytes());
            let expected = equal_in.contains(&collation);
            // Characters that a set lacks can have equal weights.
            if collation.charset().accepts(a).and(collation.charset().accepts(b)).is_err() {
                continue;
            }
            let case = format!(
                "{} {} in {}",
                String::from_utf8_lossy(a),
                String::from_utf8_lossy(b),
                collation.name()
            );
            assert_eq!(collation.eq(a, b), expected, "{case}");
            assert_eq!(sort_key(collation, a) == sort_key(collation, b), expected, "{case}");
            if expected {
                assert_eq!(hash(collation, a), hash(collation, b), "{case}");
            }
        }
    }
}

#[test]
fn order_by_collation() {
    use Collation as C;
    for (collation, sorted) in [
        (C::Latin1SwedishCi, "a z å ä ö"),
        (C::Latin1GeneralCs, "A a B b Z z"),
        (C::Latin1German2Ci, "ad ä af sr ß st"),
        (C::Cp1251UkrainianCi, "z а Г ґ д"),
        (C::Koi8rBin, "ю а б Ю"),
        (C::Utf8mb4_0900AsCs, "a A á Á b B"),
        (C::Utf8mb4_0900AiCi, "_ 1 a ж 가 中"),
        (C::SjisJapaneseCi, "a B あ 亜 一 ｱ 漾"),
        (C::UjisBin, "B a ｱ é あ 亜"),
        (C::GbkBin, "a 一 二 丂"),
        (C::Gb18030ChineseCi, "a é 阿 波 一 张"),
    ] {
        let expected: Vec<&str> = sorted.split(' ').collect();
        if collation == C::GbkBin {
            // B6FE, D2BB, 8140: by code, not by code point.
            let mut words = expected.clone();
            words.sort_by(|a, b| collation.compare(a.as_bytes(), b.as_bytes()));
            assert_eq!(words, ["a", "丂", "二", "一"]);
            continue;
        }
        let mut words: Vec<&str> = expected.iter().rev().copied().collect();
        words.sort_by(|a, b| collation.compare(a.as_bytes(), b.as_bytes()));
        assert_eq!(words, expected, "{}", collation.name());
    }
}

#[test]
fn text_begins_with_text_of_the_same_weights() {
    let begins = |collation: Collation, text: &str, with: &str| {
        collation.starts_with(text.as_bytes(), with.as_bytes())
    };
    assert!(begins(Collation::Utf8mb4_0900AiCi, "Straße", "strass"));
    assert!(begins(Collation::Utf8mb4GeneralCi, "ÉTÉ", "éte"));
    assert!(!begins(Collation::Utf8mb4GeneralCi, "ab", "ab "));
    assert!(!begins(Collation::Utf8mb4_0900AsCs, "Ab", "a"));
    assert!(begins(Collation::Utf8mb4Bin, "ab", ""));
}

fn any_text() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        "[aAbBzZéÉäß _0-9😀Ωωйик中文가ｆ]{0,6}".prop_map(String::into_bytes),
        "\\PC{0,6}".prop_map(String::into_bytes),
        prop::collection::vec(any::<u8>(), 0..6),
    ]
}

proptest! {
    #[test]
    fn sort_keys_order_like_texts(a in any_text(), b in any_text(), beginning in any_text()) {
        let b = [beginning.as_slice(), &b].concat();
        let a = [beginning.as_slice(), &a].concat();
        for collation in WITH_OLD {
            let order = collation.compare(&a, &b);
            prop_assert_eq!(sort_key(*collation, &a).cmp(&sort_key(*collation, &b)), order, "{:?}", collation);
            prop_assert_eq!((*collation).eq(&a, &b), order.is_eq());
            prop_assert_eq!(collation.compare(&b, &a), order.reverse());
            if order.is_eq() {
                prop_assert_eq!(hash(*collation, &a), hash(*collation, &b));
            }
            if collation.is_binary_comparable() {
                prop_assert_eq!(order, a.cmp(&b));
            }
            // Two characters may be one letter, of which a text has no half.
            let by_letter = ["croatian", "czech", "danish", "lithuanian", "slovak", "spanish2"];
            let by_letter = by_letter.iter().any(|language| collation.name().contains(language));
            if std::str::from_utf8(&beginning).is_ok() && !by_letter {
                prop_assert!(collation.starts_with(&a, &beginning), "{:?}", collation);
            }
        }
    }
}
