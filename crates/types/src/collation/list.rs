//! All collations, and what defines each.

use super::uca::{Language, Table};
use crate::charset::Charset;

/// How a collation weighs text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Weighing {
    /// Bytes of the text in memory.
    Bytes,
    General,
    GeneralV0,
    /// The character's byte in a code page.
    Code,
    /// The collation's table of weights for these bytes.
    CodePage,
    GbkCode,
    Gb18030Code,
    GbkChinese,
    Gb18030Chinese,
    /// The character's code in an East Asian set.
    TableCode,
    /// The same with the letters of ASCII in upper case.
    TableCodeOfUpper,
    /// A table of the Unicode collation algorithm, and how many levels of it count.
    Unicode(Table, u8),
    UnicodeV0,
}

/// Whether spaces at the end count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Padding {
    PadSpace,
    NoPad,
}

pub(super) struct Definition {
    pub(super) name: &'static str,
    pub(super) charset: Charset,
    pub(super) weighing: Weighing,
    pub(super) padding: Padding,
}

/// What is added to MySQL's number for the collation with the weights of version 0.
pub(super) const VERSION_0: u16 = 2048;

/// `unicode_ci` with the letters of a language where they belong.
const fn of(language: Language) -> Weighing {
    Weighing::Unicode(Table::Language(language), 1)
}

macro_rules! collations {
    ($($(#[$attribute:meta])* $variant:ident = $id:expr, $name:literal, $charset:ident, $weighing:expr, $padding:ident;)*) => {
        /// A collation, numbered as MySQL numbers it; those with older weights have numbers from 2048 on.
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, serde::Serialize, serde::Deserialize,
        )]
        #[serde(try_from = "u16", into = "u16")]
        #[repr(u16)]
        #[expect(missing_docs, reason = "the names are MySQL's")]
        pub enum Collation {
            $($(#[$attribute])* $variant = $id,)*
        }

        /// Those with older weights, too.
        pub(super) const WITH_OLD: &[Collation] = &[$(Collation::$variant),*];

        impl Collation {
            /// From its number.
            pub fn from_id(id: u16) -> Option<Self> {
                $(if id == $id {
                    return Some(Self::$variant);
                })*
                None
            }

            pub(super) const fn definition(self) -> &'static Definition {
                match self {
                    $(Self::$variant => &const {
                        Definition {
                            name: $name,
                            charset: Charset::$charset,
                            weighing: $weighing,
                            padding: Padding::$padding,
                        }
                    },)*
                }
            }
        }
    };
}

collations! {
    Big5ChineseCi = 1, "big5_chinese_ci", Big5, Weighing::TableCodeOfUpper, PadSpace;
    Dec8SwedishCi = 3, "dec8_swedish_ci", Dec8, Weighing::CodePage, PadSpace;
    Cp850GeneralCi = 4, "cp850_general_ci", Cp850, Weighing::CodePage, PadSpace;
    Latin1German1Ci = 5, "latin1_german1_ci", Latin1, Weighing::CodePage, PadSpace;
    Hp8EnglishCi = 6, "hp8_english_ci", Hp8, Weighing::CodePage, PadSpace;
    Koi8rGeneralCi = 7, "koi8r_general_ci", Koi8r, Weighing::CodePage, PadSpace;
    Latin1SwedishCi = 8, "latin1_swedish_ci", Latin1, Weighing::CodePage, PadSpace;
    Latin2GeneralCi = 9, "latin2_general_ci", Latin2, Weighing::CodePage, PadSpace;
    AsciiGeneralCi = 11, "ascii_general_ci", Ascii, Weighing::General, PadSpace;
    UjisJapaneseCi = 12, "ujis_japanese_ci", Ujis, Weighing::TableCodeOfUpper, PadSpace;
    SjisJapaneseCi = 13, "sjis_japanese_ci", Sjis, Weighing::TableCodeOfUpper, PadSpace;
    Cp1251BulgarianCi = 14, "cp1251_bulgarian_ci", Cp1251, Weighing::CodePage, PadSpace;
    Latin1DanishCi = 15, "latin1_danish_ci", Latin1, Weighing::CodePage, PadSpace;
    HebrewGeneralCi = 16, "hebrew_general_ci", Hebrew, Weighing::CodePage, PadSpace;
    EuckrKoreanCi = 19, "euckr_korean_ci", Euckr, Weighing::TableCodeOfUpper, PadSpace;
    Latin7EstonianCs = 20, "latin7_estonian_cs", Latin7, Weighing::CodePage, PadSpace;
    Latin2HungarianCi = 21, "latin2_hungarian_ci", Latin2, Weighing::CodePage, PadSpace;
    Koi8uGeneralCi = 22, "koi8u_general_ci", Koi8u, Weighing::CodePage, PadSpace;
    Cp1251UkrainianCi = 23, "cp1251_ukrainian_ci", Cp1251, Weighing::CodePage, PadSpace;
    Gb2312ChineseCi = 24, "gb2312_chinese_ci", Gb2312, Weighing::TableCodeOfUpper, PadSpace;
    GreekGeneralCi = 25, "greek_general_ci", Greek, Weighing::CodePage, PadSpace;
    Cp1250GeneralCi = 26, "cp1250_general_ci", Cp1250, Weighing::CodePage, PadSpace;
    Latin2CroatianCi = 27, "latin2_croatian_ci", Latin2, Weighing::CodePage, PadSpace;
    GbkChineseCi = 28, "gbk_chinese_ci", Gbk, Weighing::GbkChinese, PadSpace;
    Cp1257LithuanianCi = 29, "cp1257_lithuanian_ci", Cp1257, Weighing::CodePage, PadSpace;
    Latin5TurkishCi = 30, "latin5_turkish_ci", Latin5, Weighing::CodePage, PadSpace;
    Latin1German2Ci = 31, "latin1_german2_ci", Latin1, Weighing::CodePage, PadSpace;
    Armscii8GeneralCi = 32, "armscii8_general_ci", Armscii8, Weighing::CodePage, PadSpace;
    Utf8GeneralCi = 33, "utf8_general_ci", Utf8, Weighing::General, PadSpace;
    Ucs2GeneralCi = 35, "ucs2_general_ci", Ucs2, Weighing::General, PadSpace;
    Cp866GeneralCi = 36, "cp866_general_ci", Cp866, Weighing::CodePage, PadSpace;
    Keybcs2GeneralCi = 37, "keybcs2_general_ci", Keybcs2, Weighing::CodePage, PadSpace;
    MacceGeneralCi = 38, "macce_general_ci", Macce, Weighing::CodePage, PadSpace;
    MacromanGeneralCi = 39, "macroman_general_ci", Macroman, Weighing::CodePage, PadSpace;
    Cp852GeneralCi = 40, "cp852_general_ci", Cp852, Weighing::CodePage, PadSpace;
    Latin7GeneralCi = 41, "latin7_general_ci", Latin7, Weighing::CodePage, PadSpace;
    Latin7GeneralCs = 42, "latin7_general_cs", Latin7, Weighing::CodePage, PadSpace;
    MacceBin = 43, "macce_bin", Macce, Weighing::Code, PadSpace;
    Cp1250CroatianCi = 44, "cp1250_croatian_ci", Cp1250, Weighing::CodePage, PadSpace;
    Utf8mb4GeneralCi = 45, "utf8mb4_general_ci", Utf8mb4, Weighing::General, PadSpace;
    #[default]
    Utf8mb4Bin = 46, "utf8mb4_bin", Utf8mb4, Weighing::Bytes, PadSpace;
    Latin1Bin = 47, "latin1_bin", Latin1, Weighing::Bytes, PadSpace;
    Latin1GeneralCi = 48, "latin1_general_ci", Latin1, Weighing::CodePage, PadSpace;
    Latin1GeneralCs = 49, "latin1_general_cs", Latin1, Weighing::CodePage, PadSpace;
    Cp1251Bin = 50, "cp1251_bin", Cp1251, Weighing::Code, PadSpace;
    Cp1251GeneralCi = 51, "cp1251_general_ci", Cp1251, Weighing::CodePage, PadSpace;
    Cp1251GeneralCs = 52, "cp1251_general_cs", Cp1251, Weighing::CodePage, PadSpace;
    MacromanBin = 53, "macroman_bin", Macroman, Weighing::Code, PadSpace;
    Utf16GeneralCi = 54, "utf16_general_ci", Utf16, Weighing::General, PadSpace;
    Utf16Bin = 55, "utf16_bin", Utf16, Weighing::Bytes, PadSpace;
    Utf16leGeneralCi = 56, "utf16le_general_ci", Utf16le, Weighing::General, PadSpace;
    Cp1256GeneralCi = 57, "cp1256_general_ci", Cp1256, Weighing::CodePage, PadSpace;
    Cp1257Bin = 58, "cp1257_bin", Cp1257, Weighing::Code, PadSpace;
    Cp1257GeneralCi = 59, "cp1257_general_ci", Cp1257, Weighing::CodePage, PadSpace;
    Utf32GeneralCi = 60, "utf32_general_ci", Utf32, Weighing::General, PadSpace;
    Utf32Bin = 61, "utf32_bin", Utf32, Weighing::Bytes, PadSpace;
    Utf16leBin = 62, "utf16le_bin", Utf16le, Weighing::Bytes, PadSpace;
    Binary = 63, "binary", Binary, Weighing::Bytes, NoPad;
    Armscii8Bin = 64, "armscii8_bin", Armscii8, Weighing::Code, PadSpace;
    AsciiBin = 65, "ascii_bin", Ascii, Weighing::Bytes, PadSpace;
    Cp1250Bin = 66, "cp1250_bin", Cp1250, Weighing::Code, PadSpace;
    Cp1256Bin = 67, "cp1256_bin", Cp1256, Weighing::Code, PadSpace;
    Cp866Bin = 68, "cp866_bin", Cp866, Weighing::Code, PadSpace;
    Dec8Bin = 69, "dec8_bin", Dec8, Weighing::Code, PadSpace;
    GreekBin = 70, "greek_bin", Greek, Weighing::Code, PadSpace;
    HebrewBin = 71, "hebrew_bin", Hebrew, Weighing::Code, PadSpace;
    Hp8Bin = 72, "hp8_bin", Hp8, Weighing::Code, PadSpace;
    Keybcs2Bin = 73, "keybcs2_bin", Keybcs2, Weighing::Code, PadSpace;
    Koi8rBin = 74, "koi8r_bin", Koi8r, Weighing::Code, PadSpace;
    Koi8uBin = 75, "koi8u_bin", Koi8u, Weighing::Code, PadSpace;
    Latin2Bin = 77, "latin2_bin", Latin2, Weighing::Code, PadSpace;
    Latin5Bin = 78, "latin5_bin", Latin5, Weighing::Code, PadSpace;
    Latin7Bin = 79, "latin7_bin", Latin7, Weighing::Code, PadSpace;
    Cp850Bin = 80, "cp850_bin", Cp850, Weighing::Code, PadSpace;
    Cp852Bin = 81, "cp852_bin", Cp852, Weighing::Code, PadSpace;
    Utf8Bin = 83, "utf8_bin", Utf8, Weighing::Bytes, PadSpace;
    Big5Bin = 84, "big5_bin", Big5, Weighing::TableCode, PadSpace;
    EuckrBin = 85, "euckr_bin", Euckr, Weighing::TableCode, PadSpace;
    Gb2312Bin = 86, "gb2312_bin", Gb2312, Weighing::TableCode, PadSpace;
    GbkBin = 87, "gbk_bin", Gbk, Weighing::GbkCode, PadSpace;
    SjisBin = 88, "sjis_bin", Sjis, Weighing::TableCode, PadSpace;
    Ucs2Bin = 90, "ucs2_bin", Ucs2, Weighing::Bytes, PadSpace;
    UjisBin = 91, "ujis_bin", Ujis, Weighing::TableCode, PadSpace;
    Geostd8GeneralCi = 92, "geostd8_general_ci", Geostd8, Weighing::CodePage, PadSpace;
    Geostd8Bin = 93, "geostd8_bin", Geostd8, Weighing::Code, PadSpace;
    Latin1SpanishCi = 94, "latin1_spanish_ci", Latin1, Weighing::CodePage, PadSpace;
    Cp932JapaneseCi = 95, "cp932_japanese_ci", Cp932, Weighing::TableCodeOfUpper, PadSpace;
    Cp932Bin = 96, "cp932_bin", Cp932, Weighing::TableCode, PadSpace;
    EucjpmsJapaneseCi = 97, "eucjpms_japanese_ci", Eucjpms, Weighing::TableCodeOfUpper, PadSpace;
    EucjpmsBin = 98, "eucjpms_bin", Eucjpms, Weighing::TableCode, PadSpace;
    Cp1250PolishCi = 99, "cp1250_polish_ci", Cp1250, Weighing::CodePage, PadSpace;
    Utf16UnicodeCi = 101, "utf16_unicode_ci", Utf16, Weighing::Unicode(Table::V400, 1), PadSpace;
    Utf16IcelandicCi = 102, "utf16_icelandic_ci", Utf16, of(Language::Icelandic), PadSpace;
    Utf16LatvianCi = 103, "utf16_latvian_ci", Utf16, of(Language::Latvian), PadSpace;
    Utf16RomanianCi = 104, "utf16_romanian_ci", Utf16, of(Language::Romanian), PadSpace;
    Utf16SlovenianCi = 105, "utf16_slovenian_ci", Utf16, of(Language::Slovenian), PadSpace;
    Utf16PolishCi = 106, "utf16_polish_ci", Utf16, of(Language::Polish), PadSpace;
    Utf16EstonianCi = 107, "utf16_estonian_ci", Utf16, of(Language::Estonian), PadSpace;
    Utf16SpanishCi = 108, "utf16_spanish_ci", Utf16, of(Language::Spanish), PadSpace;
    Utf16SwedishCi = 109, "utf16_swedish_ci", Utf16, of(Language::Swedish), PadSpace;
    Utf16TurkishCi = 110, "utf16_turkish_ci", Utf16, of(Language::Turkish), PadSpace;
    Utf16CzechCi = 111, "utf16_czech_ci", Utf16, of(Language::Czech), PadSpace;
    Utf16DanishCi = 112, "utf16_danish_ci", Utf16, of(Language::Danish), PadSpace;
    Utf16LithuanianCi = 113, "utf16_lithuanian_ci", Utf16, of(Language::Lithuanian), PadSpace;
    Utf16SlovakCi = 114, "utf16_slovak_ci", Utf16, of(Language::Slovak), PadSpace;
    Utf16Spanish2Ci = 115, "utf16_spanish2_ci", Utf16, of(Language::Spanish2), PadSpace;
    Utf16RomanCi = 116, "utf16_roman_ci", Utf16, of(Language::Roman), PadSpace;
    Utf16PersianCi = 117, "utf16_persian_ci", Utf16, of(Language::Persian), PadSpace;
    Utf16EsperantoCi = 118, "utf16_esperanto_ci", Utf16, of(Language::Esperanto), PadSpace;
    Utf16HungarianCi = 119, "utf16_hungarian_ci", Utf16, of(Language::Hungarian), PadSpace;
    Utf16SinhalaCi = 120, "utf16_sinhala_ci", Utf16, of(Language::Sinhala), PadSpace;
    Utf16German2Ci = 121, "utf16_german2_ci", Utf16, of(Language::German2), PadSpace;
    Utf16CroatianCi = 122, "utf16_croatian_ci", Utf16, of(Language::Croatian), PadSpace;
    Utf16Unicode520Ci = 123, "utf16_unicode_520_ci", Utf16, Weighing::Unicode(Table::V520, 1), PadSpace;
    Utf16VietnameseCi = 124, "utf16_vietnamese_ci", Utf16, of(Language::Vietnamese), PadSpace;
    Ucs2UnicodeCi = 128, "ucs2_unicode_ci", Ucs2, Weighing::Unicode(Table::V400, 1), PadSpace;
    Ucs2IcelandicCi = 129, "ucs2_icelandic_ci", Ucs2, of(Language::Icelandic), PadSpace;
    Ucs2LatvianCi = 130, "ucs2_latvian_ci", Ucs2, of(Language::Latvian), PadSpace;
    Ucs2RomanianCi = 131, "ucs2_romanian_ci", Ucs2, of(Language::Romanian), PadSpace;
    Ucs2SlovenianCi = 132, "ucs2_slovenian_ci", Ucs2, of(Language::Slovenian), PadSpace;
    Ucs2PolishCi = 133, "ucs2_polish_ci", Ucs2, of(Language::Polish), PadSpace;
    Ucs2EstonianCi = 134, "ucs2_estonian_ci", Ucs2, of(Language::Estonian), PadSpace;
    Ucs2SpanishCi = 135, "ucs2_spanish_ci", Ucs2, of(Language::Spanish), PadSpace;
    Ucs2SwedishCi = 136, "ucs2_swedish_ci", Ucs2, of(Language::Swedish), PadSpace;
    Ucs2TurkishCi = 137, "ucs2_turkish_ci", Ucs2, of(Language::Turkish), PadSpace;
    Ucs2CzechCi = 138, "ucs2_czech_ci", Ucs2, of(Language::Czech), PadSpace;
    Ucs2DanishCi = 139, "ucs2_danish_ci", Ucs2, of(Language::Danish), PadSpace;
    Ucs2LithuanianCi = 140, "ucs2_lithuanian_ci", Ucs2, of(Language::Lithuanian), PadSpace;
    Ucs2SlovakCi = 141, "ucs2_slovak_ci", Ucs2, of(Language::Slovak), PadSpace;
    Ucs2Spanish2Ci = 142, "ucs2_spanish2_ci", Ucs2, of(Language::Spanish2), PadSpace;
    Ucs2RomanCi = 143, "ucs2_roman_ci", Ucs2, of(Language::Roman), PadSpace;
    Ucs2PersianCi = 144, "ucs2_persian_ci", Ucs2, of(Language::Persian), PadSpace;
    Ucs2EsperantoCi = 145, "ucs2_esperanto_ci", Ucs2, of(Language::Esperanto), PadSpace;
    Ucs2HungarianCi = 146, "ucs2_hungarian_ci", Ucs2, of(Language::Hungarian), PadSpace;
    Ucs2SinhalaCi = 147, "ucs2_sinhala_ci", Ucs2, of(Language::Sinhala), PadSpace;
    Ucs2German2Ci = 148, "ucs2_german2_ci", Ucs2, of(Language::German2), PadSpace;
    Ucs2CroatianCi = 149, "ucs2_croatian_ci", Ucs2, of(Language::Croatian), PadSpace;
    Ucs2Unicode520Ci = 150, "ucs2_unicode_520_ci", Ucs2, Weighing::Unicode(Table::V520, 1), PadSpace;
    Ucs2VietnameseCi = 151, "ucs2_vietnamese_ci", Ucs2, of(Language::Vietnamese), PadSpace;
    Utf32UnicodeCi = 160, "utf32_unicode_ci", Utf32, Weighing::Unicode(Table::V400, 1), PadSpace;
    Utf32IcelandicCi = 161, "utf32_icelandic_ci", Utf32, of(Language::Icelandic), PadSpace;
    Utf32LatvianCi = 162, "utf32_latvian_ci", Utf32, of(Language::Latvian), PadSpace;
    Utf32RomanianCi = 163, "utf32_romanian_ci", Utf32, of(Language::Romanian), PadSpace;
    Utf32SlovenianCi = 164, "utf32_slovenian_ci", Utf32, of(Language::Slovenian), PadSpace;
    Utf32PolishCi = 165, "utf32_polish_ci", Utf32, of(Language::Polish), PadSpace;
    Utf32EstonianCi = 166, "utf32_estonian_ci", Utf32, of(Language::Estonian), PadSpace;
    Utf32SpanishCi = 167, "utf32_spanish_ci", Utf32, of(Language::Spanish), PadSpace;
    Utf32SwedishCi = 168, "utf32_swedish_ci", Utf32, of(Language::Swedish), PadSpace;
    Utf32TurkishCi = 169, "utf32_turkish_ci", Utf32, of(Language::Turkish), PadSpace;
    Utf32CzechCi = 170, "utf32_czech_ci", Utf32, of(Language::Czech), PadSpace;
    Utf32DanishCi = 171, "utf32_danish_ci", Utf32, of(Language::Danish), PadSpace;
    Utf32LithuanianCi = 172, "utf32_lithuanian_ci", Utf32, of(Language::Lithuanian), PadSpace;
    Utf32SlovakCi = 173, "utf32_slovak_ci", Utf32, of(Language::Slovak), PadSpace;
    Utf32Spanish2Ci = 174, "utf32_spanish2_ci", Utf32, of(Language::Spanish2), PadSpace;
    Utf32RomanCi = 175, "utf32_roman_ci", Utf32, of(Language::Roman), PadSpace;
    Utf32PersianCi = 176, "utf32_persian_ci", Utf32, of(Language::Persian), PadSpace;
    Utf32EsperantoCi = 177, "utf32_esperanto_ci", Utf32, of(Language::Esperanto), PadSpace;
    Utf32HungarianCi = 178, "utf32_hungarian_ci", Utf32, of(Language::Hungarian), PadSpace;
    Utf32SinhalaCi = 179, "utf32_sinhala_ci", Utf32, of(Language::Sinhala), PadSpace;
    Utf32German2Ci = 180, "utf32_german2_ci", Utf32, of(Language::German2), PadSpace;
    Utf32CroatianCi = 181, "utf32_croatian_ci", Utf32, of(Language::Croatian), PadSpace;
    Utf32Unicode520Ci = 182, "utf32_unicode_520_ci", Utf32, Weighing::Unicode(Table::V520, 1), PadSpace;
    Utf32VietnameseCi = 183, "utf32_vietnamese_ci", Utf32, of(Language::Vietnamese), PadSpace;
    Utf8UnicodeCi = 192, "utf8_unicode_ci", Utf8, Weighing::Unicode(Table::V400, 1), PadSpace;
    Utf8IcelandicCi = 193, "utf8_icelandic_ci", Utf8, of(Language::Icelandic), PadSpace;
    Utf8LatvianCi = 194, "utf8_latvian_ci", Utf8, of(Language::Latvian), PadSpace;
    Utf8RomanianCi = 195, "utf8_romanian_ci", Utf8, of(Language::Romanian), PadSpace;
    Utf8SlovenianCi = 196, "utf8_slovenian_ci", Utf8, of(Language::Slovenian), PadSpace;
    Utf8PolishCi = 197, "utf8_polish_ci", Utf8, of(Language::Polish), PadSpace;
    Utf8EstonianCi = 198, "utf8_estonian_ci", Utf8, of(Language::Estonian), PadSpace;
    Utf8SpanishCi = 199, "utf8_spanish_ci", Utf8, of(Language::Spanish), PadSpace;
    Utf8SwedishCi = 200, "utf8_swedish_ci", Utf8, of(Language::Swedish), PadSpace;
    Utf8TurkishCi = 201, "utf8_turkish_ci", Utf8, of(Language::Turkish), PadSpace;
    Utf8CzechCi = 202, "utf8_czech_ci", Utf8, of(Language::Czech), PadSpace;
    Utf8DanishCi = 203, "utf8_danish_ci", Utf8, of(Language::Danish), PadSpace;
    Utf8LithuanianCi = 204, "utf8_lithuanian_ci", Utf8, of(Language::Lithuanian), PadSpace;
    Utf8SlovakCi = 205, "utf8_slovak_ci", Utf8, of(Language::Slovak), PadSpace;
    Utf8Spanish2Ci = 206, "utf8_spanish2_ci", Utf8, of(Language::Spanish2), PadSpace;
    Utf8RomanCi = 207, "utf8_roman_ci", Utf8, of(Language::Roman), PadSpace;
    Utf8PersianCi = 208, "utf8_persian_ci", Utf8, of(Language::Persian), PadSpace;
    Utf8EsperantoCi = 209, "utf8_esperanto_ci", Utf8, of(Language::Esperanto), PadSpace;
    Utf8HungarianCi = 210, "utf8_hungarian_ci", Utf8, of(Language::Hungarian), PadSpace;
    Utf8SinhalaCi = 211, "utf8_sinhala_ci", Utf8, of(Language::Sinhala), PadSpace;
    Utf8German2Ci = 212, "utf8_german2_ci", Utf8, of(Language::German2), PadSpace;
    Utf8CroatianCi = 213, "utf8_croatian_ci", Utf8, of(Language::Croatian), PadSpace;
    Utf8Unicode520Ci = 214, "utf8_unicode_520_ci", Utf8, Weighing::Unicode(Table::V520, 1), PadSpace;
    Utf8VietnameseCi = 215, "utf8_vietnamese_ci", Utf8, of(Language::Vietnamese), PadSpace;
    Utf8mb4UnicodeCi = 224, "utf8mb4_unicode_ci", Utf8mb4, Weighing::Unicode(Table::V400, 1), PadSpace;
    Utf8mb4IcelandicCi = 225, "utf8mb4_icelandic_ci", Utf8mb4, of(Language::Icelandic), PadSpace;
    Utf8mb4LatvianCi = 226, "utf8mb4_latvian_ci", Utf8mb4, of(Language::Latvian), PadSpace;
    Utf8mb4RomanianCi = 227, "utf8mb4_romanian_ci", Utf8mb4, of(Language::Romanian), PadSpace;
    Utf8mb4SlovenianCi = 228, "utf8mb4_slovenian_ci", Utf8mb4, of(Language::Slovenian), PadSpace;
    Utf8mb4PolishCi = 229, "utf8mb4_polish_ci", Utf8mb4, of(Language::Polish), PadSpace;
    Utf8mb4EstonianCi = 230, "utf8mb4_estonian_ci", Utf8mb4, of(Language::Estonian), PadSpace;
    Utf8mb4SpanishCi = 231, "utf8mb4_spanish_ci", Utf8mb4, of(Language::Spanish), PadSpace;
    Utf8mb4SwedishCi = 232, "utf8mb4_swedish_ci", Utf8mb4, of(Language::Swedish), PadSpace;
    Utf8mb4TurkishCi = 233, "utf8mb4_turkish_ci", Utf8mb4, of(Language::Turkish), PadSpace;
    Utf8mb4CzechCi = 234, "utf8mb4_czech_ci", Utf8mb4, of(Language::Czech), PadSpace;
    Utf8mb4DanishCi = 235, "utf8mb4_danish_ci", Utf8mb4, of(Language::Danish), PadSpace;
    Utf8mb4LithuanianCi = 236, "utf8mb4_lithuanian_ci", Utf8mb4, of(Language::Lithuanian), PadSpace;
    Utf8mb4SlovakCi = 237, "utf8mb4_slovak_ci", Utf8mb4, of(Language::Slovak), PadSpace;
    Utf8mb4Spanish2Ci = 238, "utf8mb4_spanish2_ci", Utf8mb4, of(Language::Spanish2), PadSpace;
    Utf8mb4RomanCi = 239, "utf8mb4_roman_ci", Utf8mb4, of(Language::Roman), PadSpace;
    Utf8mb4PersianCi = 240, "utf8mb4_persian_ci", Utf8mb4, of(Language::Persian), PadSpace;
    Utf8mb4EsperantoCi = 241, "utf8mb4_esperanto_ci", Utf8mb4, of(Language::Esperanto), PadSpace;
    Utf8mb4HungarianCi = 242, "utf8mb4_hungarian_ci", Utf8mb4, of(Language::Hungarian), PadSpace;
    Utf8mb4SinhalaCi = 243, "utf8mb4_sinhala_ci", Utf8mb4, of(Language::Sinhala), PadSpace;
    Utf8mb4German2Ci = 244, "utf8mb4_german2_ci", Utf8mb4, of(Language::German2), PadSpace;
    Utf8mb4CroatianCi = 245, "utf8mb4_croatian_ci", Utf8mb4, of(Language::Croatian), PadSpace;
    Utf8mb4Unicode520Ci = 246, "utf8mb4_unicode_520_ci", Utf8mb4, Weighing::Unicode(Table::V520, 1), PadSpace;
    Utf8mb4VietnameseCi = 247, "utf8mb4_vietnamese_ci", Utf8mb4, of(Language::Vietnamese), PadSpace;
    Gb18030ChineseCi = 248, "gb18030_chinese_ci", Gb18030, Weighing::Gb18030Chinese, PadSpace;
    Gb18030Bin = 249, "gb18030_bin", Gb18030, Weighing::Gb18030Code, PadSpace;
    Gb18030Unicode520Ci = 250, "gb18030_unicode_520_ci", Gb18030, Weighing::Unicode(Table::V520, 1), PadSpace;
    Utf8mb4_0900AiCi = 255, "utf8mb4_0900_ai_ci", Utf8mb4, Weighing::Unicode(Table::V900, 1), NoPad;
    Utf8mb4_0900AsCs = 278, "utf8mb4_0900_as_cs", Utf8mb4, Weighing::Unicode(Table::V900, 3), NoPad;
    Utf8mb4_0900AsCi = 305, "utf8mb4_0900_as_ci", Utf8mb4, Weighing::Unicode(Table::V900, 2), NoPad;
    Utf8mb4_0900Bin = 309, "utf8mb4_0900_bin", Utf8mb4, Weighing::Bytes, NoPad;

    Utf8GeneralCiV0 = VERSION_0 + 33, "utf8_general_ci", Utf8, Weighing::GeneralV0, PadSpace;
    Utf8mb4GeneralCiV0 = VERSION_0 + 45, "utf8mb4_general_ci", Utf8mb4, Weighing::GeneralV0, PadSpace;
    Utf8UnicodeCiV0 = VERSION_0 + 192, "utf8_unicode_ci", Utf8, Weighing::UnicodeV0, PadSpace;
    Utf8mb4UnicodeCiV0 = VERSION_0 + 224, "utf8mb4_unicode_ci", Utf8mb4, Weighing::UnicodeV0, PadSpace;
    Utf8mb4_0900AiCiV0 = VERSION_0 + 255, "utf8mb4_0900_ai_ci", Utf8mb4, Weighing::UnicodeV0, NoPad;
}
