//! All character sets, and what defines each.

use super::east_asian::Scheme;
use crate::collation::Collation;

/// How a set writes its characters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// As they are in memory, up to this one.
    Utf8(char),
    Bytes,
    /// ASCII, and a table for the other 128 bytes.
    CodePage,
    Gbk,
    Gb18030,
    /// ASCII, and a table for codes of up to three bytes.
    Table(Scheme),
    /// Two bytes each, the higher one first.
    Ucs2,
    Utf16,
    Utf16le,
    Utf32,
}

pub(super) struct Definition {
    pub(super) name: &'static str,
    pub(super) default_collation: Collation,
    pub(super) form: Form,
    pub(super) description: &'static str,
}

macro_rules! charsets {
    ($($(#[$attribute:meta])* $variant:ident, $name:literal, $collation:ident, $form:expr, $description:literal;)*) => {
        /// A character set.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        #[expect(missing_docs, reason = "the names are MySQL's")]
        pub enum Charset {
            $($(#[$attribute])* $variant,)*
        }

        impl Charset {
            /// All of them.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$variant),*];

            pub(super) const fn definition(self) -> &'static Definition {
                use Form::*;
                match self {
                    $(Self::$variant => &Definition {
                        name: $name,
                        default_collation: Collation::$collation,
                        form: $form,
                        description: $description,
                    },)*
                }
            }
        }
    };
}

charsets! {
    Utf8mb4, "utf8mb4", Utf8mb4Bin, Utf8(char::MAX), "UTF-8 Unicode";
    /// MySQL's three-byte `utf8` (`utf8mb3`).
    Utf8, "utf8", Utf8Bin, Utf8('\u{ffff}'), "UTF-8 Unicode";
    /// Code page 1252.
    Latin1, "latin1", Latin1Bin, CodePage, "cp1252 West European";
    Ascii, "ascii", AsciiBin, Utf8('\x7f'), "US ASCII";
    Binary, "binary", Binary, Bytes, "Binary pseudo charset";
    Gbk, "gbk", GbkChineseCi, Gbk, "GBK Simplified Chinese";
    Gb18030, "gb18030", Gb18030ChineseCi, Gb18030, "China National Standard GB18030";
    Ucs2, "ucs2", Ucs2GeneralCi, Ucs2, "UCS-2 Unicode";
    Utf16, "utf16", Utf16GeneralCi, Utf16, "UTF-16 Unicode";
    Utf16le, "utf16le", Utf16leGeneralCi, Utf16le, "UTF-16LE Unicode";
    Utf32, "utf32", Utf32GeneralCi, Utf32, "UTF-32 Unicode";
    Armscii8, "armscii8", Armscii8GeneralCi, CodePage, "ARMSCII-8 Armenian";
    Cp1250, "cp1250", Cp1250GeneralCi, CodePage, "Windows Central European";
    Cp1251, "cp1251", Cp1251GeneralCi, CodePage, "Windows Cyrillic";
    Cp1256, "cp1256", Cp1256GeneralCi, CodePage, "Windows Arabic";
    Cp1257, "cp1257", Cp1257GeneralCi, CodePage, "Windows Baltic";
    Cp850, "cp850", Cp850GeneralCi, CodePage, "DOS West European";
    Cp852, "cp852", Cp852GeneralCi, CodePage, "DOS Central European";
    Cp866, "cp866", Cp866GeneralCi, CodePage, "DOS Russian";
    Dec8, "dec8", Dec8SwedishCi, CodePage, "DEC West European";
    Geostd8, "geostd8", Geostd8GeneralCi, CodePage, "GEOSTD8 Georgian";
    Greek, "greek", GreekGeneralCi, CodePage, "ISO 8859-7 Greek";
    Hebrew, "hebrew", HebrewGeneralCi, CodePage, "ISO 8859-8 Hebrew";
    Hp8, "hp8", Hp8EnglishCi, CodePage, "HP West European";
    Keybcs2, "keybcs2", Keybcs2GeneralCi, CodePage, "DOS Kamenicky Czech-Slovak";
    Koi8r, "koi8r", Koi8rGeneralCi, CodePage, "KOI8-R Relcom Russian";
    Koi8u, "koi8u", Koi8uGeneralCi, CodePage, "KOI8-U Ukrainian";
    Latin2, "latin2", Latin2GeneralCi, CodePage, "ISO 8859-2 Central European";
    Latin5, "latin5", Latin5TurkishCi, CodePage, "ISO 8859-9 Turkish";
    Latin7, "latin7", Latin7GeneralCi, CodePage, "ISO 8859-13 Baltic";
    Macce, "macce", MacceGeneralCi, CodePage, "Mac Central European";
    Macroman, "macroman", MacromanGeneralCi, CodePage, "Mac West European";
    Big5, "big5", Big5ChineseCi, Table(Scheme::Big5), "Big5 Traditional Chinese";
    Cp932, "cp932", Cp932JapaneseCi, Table(Scheme::ShiftJis), "SJIS for Windows Japanese";
    Eucjpms, "eucjpms", EucjpmsJapaneseCi, Table(Scheme::EucJp), "UJIS for Windows Japanese";
    Euckr, "euckr", EuckrKoreanCi, Table(Scheme::EucKr), "EUC-KR Korean";
    Gb2312, "gb2312", Gb2312ChineseCi, Table(Scheme::EucCn), "GB2312 Simplified Chinese";
    Sjis, "sjis", SjisJapaneseCi, Table(Scheme::ShiftJis), "Shift-JIS Japanese";
    Ujis, "ujis", UjisJapaneseCi, Table(Scheme::EucJp), "EUC-JP Japanese";
}
