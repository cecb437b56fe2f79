//! Collations of MySQL and MariaDB that we lack, and the nearest that we have: a dump that names one still loads.

use super::Collation;

/// MySQL's codes of languages, and their names in the older collations and in MariaDB's.
const LANGUAGES: [(&str, &str); 25] = [
    ("bs", "croatian"),
    ("cs", "czech"),
    ("da", "danish"),
    ("de_pb", "german2"),
    ("eo", "esperanto"),
    ("es", "spanish"),
    ("es_trad", "spanish2"),
    ("et", "estonian"),
    ("gl", "spanish"),
    ("hr", "croatian"),
    ("hu", "hungarian"),
    ("is", "icelandic"),
    ("la", "roman"),
    ("lt", "lithuanian"),
    ("lv", "latvian"),
    ("nb", "danish"),
    ("nn", "danish"),
    ("pl", "polish"),
    ("ro", "romanian"),
    ("sk", "slovak"),
    ("sl", "slovenian"),
    ("sr_latn", "croatian"),
    ("sv", "swedish"),
    ("tr", "turkish"),
    ("vi", "vietnamese"),
];
/// Languages that have no older collation.
const OTHERS: [&str; 5] = ["bg", "ja", "mn_cyrl", "ru", "zh"];

pub(super) fn nearest(name: &str) -> Option<Collation> {
    let name = name.to_ascii_lowercase();
    let (charset, rest) = name.split_once('_')?;
    let own = |ending: &str| Collation::named(&format!("{charset}_{ending}"));
    let (language, levels, pads) = match rest {
        "general_mysql500_ci" => return own("general_ci"),
        "czech_cs" if matches!(charset, "latin2" | "cp1250") => return own("bin"),
        "nopad_bin" => return own("0900_bin"),
        _ => of_mariadb(rest).or_else(|| of_mysql(rest).filter(|_| charset == "utf8mb4"))?,
    };
    match (levels, language) {
        ("ai_ci", Some(language)) => own(&format!("{language}_ci")),
        ("ai_ci", None) => own("0900_ai_ci").filter(|_| !pads).or_else(|| own("unicode_520_ci")),
        ("as_ci", _) => own("0900_as_ci"),
        ("as_cs" | "as_cs_ks", _) => own("0900_as_cs"),
        _ => None,
    }
}

/// The language, which differences count, and whether spaces at the end do not.
type Wanted<'n> = (Option<&'n str>, &'n str, bool);

/// `uca1400_polish_nopad_ai_ci`.
fn of_mariadb(name: &str) -> Option<Wanted<'_>> {
    let name = name.strip_prefix("uca1400_")?;
    let (front, levels) = name.split_at_checked(name.len().checked_sub("ai_ci".len())?)?;
    let language = front.strip_suffix("nopad_").unwrap_or(front);
    Some((language.strip_suffix('_'), levels, language == front))
}

/// `pl_0900_ai_ci`.
fn of_mysql(name: &str) -> Option<Wanted<'_>> {
    let (code, levels) = name.split_once("_0900_")?;
    let language = LANGUAGES.iter().find(|(own, _)| *own == code).map(|(_, language)| *language);
    (language.is_some() || OTHERS.contains(&code)).then_some((language, levels, false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_language_and_the_differences_that_count_decide() {
        for (name, expected) in [
            ("utf8mb4_uca1400_ai_ci", Some("utf8mb4_unicode_520_ci")),
            ("UTF8MB3_uca1400_ai_ci", Some("utf8_unicode_520_ci")),
            ("utf8mb4_uca1400_nopad_ai_ci", Some("utf8mb4_0900_ai_ci")),
            ("utf8mb4_uca1400_polish_nopad_ai_ci", Some("utf8mb4_polish_ci")),
            ("utf8mb4_uca1400_as_cs", Some("utf8mb4_0900_as_cs")),
            ("utf8mb4_es_0900_ai_ci", Some("utf8mb4_spanish_ci")),
            ("utf8mb4_ru_0900_ai_ci", Some("utf8mb4_0900_ai_ci")),
            ("utf8mb4_ja_0900_as_cs_ks", Some("utf8mb4_0900_as_cs")),
            ("latin2_czech_cs", Some("latin2_bin")),
            ("utf8mb4_xx_0900_ai_ci", None),
            ("utf8mb4_uca1400_ai_cs", None),
            ("utf8mb4_uca1400_é", None),
            ("latin1_uca1400_ai_ci", None),
        ] {
            assert_eq!(nearest(name).map(Collation::name), expected, "{name}");
        }
    }
}
