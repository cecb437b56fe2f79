//! Names character sets, and guesses the one of a file.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// The characters from 128 to 255 in the code pages of DOS that `encoding_rs` lacks.
const CODE_PAGES: [(&str, &str); 3] = [
    (
        "cp437",
        "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜ¢£¥₧ƒáíóúñÑªº¿⌐¬½¼¡«»░▒▓│┤╡╢╖╕╣║╗╝╜╛┐\
         └┴┬├─┼╞╟╚╔╩╦╠═╬╧╨╤╥╙╘╒╓╫╪┘┌█▄▌▐▀αßΓπΣσµτΦΘΩδ∞φε∩≡±≥≤⌠⌡÷≈°∙·√ⁿ²■\u{a0}",
    ),
    (
        "cp850",
        "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜø£Ø×ƒáíóúñÑªº¿®¬½¼¡«»░▒▓│┤ÁÂÀ©╣║╗╝¢¥┐\
         └┴┬├─┼ãÃ╚╔╩╦╠═╬¤ðÐÊËÈıÍÎÏ┘┌█▄¦Ì▀ÓßÔÒõÕµþÞÚÛÙýÝ¯´\u{ad}±‗¾¶§÷¸°¨·¹³²■\u{a0}",
    ),
    (
        "cp852",
        "ÇüéâäůćçłëŐőîŹÄĆÉĹĺôöĽľŚśÖÜŤťŁ×čáíóúĄąŽžĘę¬źČş«»░▒▓│┤ÁÂĚŞ╣║╗╝Żż┐\
         └┴┬├─┼Ăă╚╔╩╦╠═╬¤đĐĎËďŇÍÎě┘┌█▄ŢŮ▀ÓßÔŃńňŠšŔÚŕŰýÝţ´\u{ad}˝˛ˇ˘§÷¸°¨˙űŘř■\u{a0}",
    ),
];

#[derive(Clone, Copy)]
pub(crate) enum Charset {
    Standard(&'static Encoding),
    CodePage { name: &'static str, upper_half: &'static str },
}

impl Charset {
    /// Accepts MySQL's names and those of the WHATWG Encoding Standard, in lowercase.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let label = match name {
            "utf8mb4" | "utf8mb3" => "utf-8",
            "utf16" | "ucs2" => "utf-16be",
            "utf16le" => "utf-16le",
            "macroman" => "macintosh",
            "cp932" => "shift_jis",
            "ujis" | "eucjpms" | "eucjp" => "euc-jp",
            "euckr" | "cp949" => "euc-kr",
            "cp936" => "gbk",
            "cp950" => "big5",
            "koi8r" => "koi8-r",
            "koi8u" => "koi8-u",
            "latin7" => "iso-8859-13",
            "latin9" => "iso-8859-15",
            "tis620" | "cp874" => "tis-620",
            other => other,
        };
        let page = CODE_PAGES.into_iter().find(|(own, _)| *own == label);
        let page = page.map(|(name, upper_half)| Self::CodePage { name, upper_half });
        page.or_else(|| Encoding::for_label_no_replacement(label.as_bytes()).map(Self::Standard))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Standard(encoding) => encoding.name(),
            Self::CodePage { name, .. } => name,
        }
    }
}

/// Falls back to UTF-8, whose decoder then reports the first line that contradicts it.
pub(super) fn guess(raw: &[u8]) -> &'static Encoding {
    match raw {
        [1..=0xff, 0, _, 0, ..] => return UTF_16LE,
        [0, 1..=0xff, 0, ..] => return UTF_16BE,
        _ if !std::str::from_utf8(raw).is_err_and(|error| error.error_len().is_some()) => return UTF_8,
        _ => {}
    }
    // Western languages have single accented letters, or a few within a word of ASCII letters. Other scripts have
    // words without ASCII, and damaged UTF-8 has valid sequences.
    let (mut runs, mut western, mut end) = (0, 0, 0);
    for run in raw.chunk_by(|one, other| one.is_ascii() == other.is_ascii()) {
        let start = end;
        end += run.len();
        if run[0].is_ascii() {
            continue;
        }
        let is_undefined = |byte: &u8| b"\x81\x8d\x8f\x90\x9d".contains(byte);
        if run.len() > 3 || std::str::from_utf8(run).is_ok() || run.iter().any(is_undefined) {
            return UTF_8;
        }
        let is_in_word =
            [raw[..start].last(), raw.get(end)].into_iter().flatten().any(u8::is_ascii_alphabetic);
        runs += 1;
        western += usize::from(run.len() == 1 || (is_in_word && run.iter().all(|byte| *byte >= 0xc0)));
    }
    if 2 * western >= runs { WINDOWS_1252 } else { UTF_8 }
}
