//! The collations that only MariaDB has, and their substitutes.

use tidewater_types::{Charset, Collation};

/// The id of a NO PAD collation is that of its PAD SPACE counterpart plus this.
const NO_PAD: u16 = 1024;
/// Each character set has 256 ids for UCA 14: eight for each language, and within those a bit for each option.
const UCA1400: u16 = 2048;
const UCA1400_CHARSETS: [&str; 5] = ["utf8mb3", "utf8mb4", "ucs2", "utf16", "utf32"];
const UCA1400_LANGUAGES: &str = ",icelandic_,latvian_,romanian_,slovenian_,polish_,estonian_,spanish_,swedish_,\
    turkish_,czech_,danish_,lithuanian_,slovak_,spanish2_,roman_,persian_,esperanto_,hungarian_,sinhala_,german2_,\
    ,,vietnamese_,croatian_";
/// From this id, each character set has 32 ids for further languages.
const LANGUAGES: u16 = 576;
const LANGUAGE_CHARSETS: [&str; 6] = ["utf8mb3", "utf8mb4", "ucs2", "utf16", "utf16le", "utf32"];
const LANGUAGE_NAMES: [&str; 3] = ["croatian_ci", "myanmar_ci", "thai_520_w2"];

/// Returns the collation that stands for one of MariaDB's ids.
pub fn collation(id: u16) -> Option<Collation> {
    let name = match id {
        ..LANGUAGES => return Collation::from_id(id),
        LANGUAGES..NO_PAD => {
            let offset = usize::from(id - LANGUAGES);
            format!("{}_{}", LANGUAGE_CHARSETS.get(offset / 32)?, LANGUAGE_NAMES.get(offset % 32)?)
        }
        NO_PAD..UCA1400 => {
            let (front, levels) = Collation::from_id(id - NO_PAD)?.name().rsplit_once('_')?;
            format!("{front}_nopad_{levels}")
        }
        UCA1400.. => {
            let offset = usize::from(id - UCA1400);
            let charset = UCA1400_CHARSETS.get(offset / 256)?;
            let language = UCA1400_LANGUAGES.split(',').nth(offset % 256 / 8)?;
            let padding = if offset & 4 == 0 { "" } else { "nopad_" };
            let levels = ["ai_ci", "ai_cs", "as_ci", "as_cs"][offset & 3];
            format!("{charset}_uca1400_{language}{padding}{levels}")
        }
    };
    nearest(&name)
}

/// Returns the substitute for a collation that Tidewater lacks, and a note on it. A name that begins with `uca1400`
/// belongs to `charset`.
pub(super) fn substitute(name: &str, charset: Charset) -> Option<(Collation, String)> {
    let mut name = name.to_ascii_lowercase();
    if name.starts_with("uca1400_") {
        name = format!("{}_{name}", if charset.is_unicode() { charset } else { Charset::Utf8mb4 }.name());
    }
    if Collation::from_name(&name).is_some() && Collation::replacement_note(&name).is_none() {
        return None;
    }
    let local = nearest(&name)?;
    let difference = match (name.contains("_nopad_"), local.pad_space()) {
        _ if name == "utf8mb4_nopad_bin" => "which compares in the same way",
        (true, true) => "which ignores trailing spaces",
        (false, false) => "in which trailing spaces count and rare characters compare differently",
        _ => "in which some characters compare differently",
    };
    Some((local, format!("the collation {name} is replaced by {}, {difference}", local.name())))
}

fn nearest(name: &str) -> Option<Collation> {
    if let Some(known) = Collation::from_name(name) {
        return Some(known);
    }
    let (charset, rest) = name.split_once('_')?;
    let own = |ending: &str| Collation::from_name(&format!("{charset}_{ending}"));
    match rest {
        "croatian_mysql561_ci" => own("croatian_ci"),
        "myanmar_ci" | "thai_520_w2" => own("unicode_520_ci"),
        // Keys that differ only in trailing spaces must remain different, and only utf8mb4 has such collations.
        "general_nopad_ci" | "unicode_nopad_ci" | "unicode_520_nopad_ci" if charset == "utf8mb4" => {
            own("0900_ai_ci")
        }
        _ if rest.starts_with("uca1400_") && rest.ends_with("_cs") => {
            own("0900_as_cs").or_else(|| own("bin"))
        }
        _ if rest.contains("nopad_") => own(&rest.replace("nopad_", "")),
        _ => None,
    }
}

/// Returns the character set of a collation whose name includes it.
pub(super) fn charset_of(name: &str) -> Option<Charset> {
    Charset::from_name(name.split('_').next()?)
}
