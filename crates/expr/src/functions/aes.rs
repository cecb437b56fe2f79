//! AES_ENCRYPT and AES_DECRYPT.
//!
//! `block_encryption_mode` becomes the last argument when the call is built: a call means the same wherever it is
//! evaluated, and a plan that is kept knows its mode. The modes of operation are those of OpenSSL that MySQL lists; the
//! block cipher itself comes from the `aes` crate.

use aes::cipher::{BlockDecrypt, BlockEncrypt, KeyInit};
use aes::{Aes128, Aes192, Aes256};
use hmac::Hmac;
use sha2::Sha512;
use tidewater_types::{Collation, Datum, ErrorCode, EvalType, FieldType};

use super::string::bytes;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // text, key [, initialization vector [, name of a key derivation [, salt [, info or iterations]]]], mode
    FunctionDef::new("aes_encrypt", 2, ARGS_MAX, infer_aes, Kernel::Row(encrypt)),
    FunctionDef::new("aes_decrypt", 2, ARGS_MAX, infer_aes, Kernel::Row(decrypt)),
];

/// The six arguments of a statement, and the mode.
const ARGS_MAX: usize = 7;

const BLOCK: usize = 16;

/// Bytes of an option of a key derivation, as in MySQL.
const OPTION_BYTES_MAX: usize = 255;

type Block = [u8; BLOCK];

fn infer_aes(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let wrong_count = || ExprError::WrongArgumentCount { name: i.name.to_owned() };
    if i.args.len() == ARGS_MAX {
        return Err(wrong_count());
    }
    let mode = i.ctx.variable("block_encryption_mode");
    let mode = mode.as_deref().unwrap_or("aes-128-ecb");
    let needs_vector = Mode::parse(mode).is_some_and(|mode| mode.chaining != Chaining::Ecb);
    if needs_vector && i.args.len() < 3 {
        return Err(wrong_count());
    }
    i.cast_all(EvalType::String);
    i.args.push(Expr::string(mode));
    i.collation = Collation::Binary;
    let length = i.arg(0).length;
    // Padding adds up to a block; characters have up to four bytes.
    Ok(i.text(if (0..1 << 24).contains(&length) { length * 4 + BLOCK as i32 } else { -1 }))
}

/// Whether a name is a valid value of `block_encryption_mode`.
pub fn is_encryption_mode(name: &str) -> bool {
    Mode::parse(name).is_some()
}

/// How blocks depend on each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Chaining {
    Ecb,
    Cbc,
    /// Cipher feedback of this many bits.
    Cfb(u8),
    Ofb,
}

#[derive(Debug, Clone, Copy)]
struct Mode {
    key_bytes: usize,
    chaining: Chaining,
}

impl Mode {
    fn parse(name: &str) -> Option<Self> {
        let name = name.to_ascii_lowercase();
        let (bits, chaining) = name.strip_prefix("aes-")?.split_once('-')?;
        let key_bytes = match bits {
            "128" => 16,
            "192" => 24,
            "256" => 32,
            _ => return None,
        };
        let chaining = match chaining {
            "ecb" => Chaining::Ecb,
            "cbc" => Chaining::Cbc,
            "cfb1" => Chaining::Cfb(1),
            "cfb8" => Chaining::Cfb(8),
            // TiDB's name.
            "cfb128" | "cfb" => Chaining::Cfb(128),
            "ofb" => Chaining::Ofb,
            _ => return None,
        };
        Some(Self { key_bytes, chaining })
    }
}

enum Cipher {
    Aes128(Box<Aes128>),
    Aes192(Box<Aes192>),
    Aes256(Box<Aes256>),
}

impl Cipher {
    fn new(key: &[u8]) -> Option<Self> {
        Some(match key.len() {
            16 => Self::Aes128(Box::new(Aes128::new_from_slice(key).ok()?)),
            24 => Self::Aes192(Box::new(Aes192::new_from_slice(key).ok()?)),
            _ => Self::Aes256(Box::new(Aes256::new_from_slice(key).ok()?)),
        })
    }

    fn encrypt(&self, block: &Block) -> Block {
        let mut block = (*block).into();
        match self {
            Self::Aes128(aes) => aes.encrypt_block(&mut block),
            Self::Aes192(aes) => aes.encrypt_block(&mut block),
            Self::Aes256(aes) => aes.encrypt_block(&mut block),
        }
        block.into()
    }

    fn decrypt(&self, block: &Block) -> Block {
        let mut block = (*block).into();
        match self {
            Self::Aes128(aes) => aes.decrypt_block(&mut block),
            Self::Aes192(aes) => aes.decrypt_block(&mut block),
            Self::Aes256(aes) => aes.decrypt_block(&mut block),
        }
        block.into()
    }
}

fn xor(a: &Block, b: &Block) -> Block {
    std::array::from_fn(|i| a[i] ^ b[i])
}

/// Key, cipher and vector of one call.
struct Job {
    cipher: Cipher,
    chaining: Chaining,
    vector: Block,
}

/// `None` where an argument is NULL.
fn prepare(call: &CallContext<'_>, args: &[Datum]) -> Result<Option<Job>, ExprError> {
    let (Some(Datum::Bytes(mode)), Some(given)) = (args.last(), args.len().checked_sub(1)) else {
        return Err(ExprError::Malformed { what: "encryption mode" });
    };
    let mode = String::from_utf8_lossy(mode);
    let Some(mode) = Mode::parse(&mode) else {
        return Err(ExprError::Unsupported { feature: format!("block_encryption_mode {mode}") });
    };
    if args[..2].iter().any(Datum::is_null) {
        return Ok(None);
    }
    let function = call.call.function.name;
    let mut vector = Block::default();
    match (mode.chaining, args[..given].get(2)) {
        // With a key derivation behind it the place of the vector has to be filled.
        (Chaining::Ecb, Some(_)) if given == 3 => call.eval.warn(1618, "<IV> option ignored".to_owned()),
        (Chaining::Ecb, _) => {}
        (_, iv) => match iv.and_then(|iv| bytes(iv).get(..BLOCK)) {
            Some(iv) => vector.copy_from_slice(iv),
            None => return Err(ExprError::refused(ErrorCode::AesInvalidIv, &[&function, &BLOCK])),
        },
    }
    let derivation = args[..given].get(3..).unwrap_or_default();
    let Some(key) = key_of(bytes(&args[1]), mode.key_bytes, derivation)? else { return Ok(None) };
    Ok(Cipher::new(&key).map(|cipher| Job { cipher, chaining: mode.chaining, vector }))
}

/// MySQL folds a long key onto itself; a named derivation hashes it.
fn key_of(secret: &[u8], wanted: usize, derivation: &[Datum]) -> Result<Option<Vec<u8>>, ExprError> {
    let mut key = vec![0; wanted];
    let Some(name) = derivation.first() else {
        for (at, byte) in secret.iter().enumerate() {
            key[at % wanted] ^= byte;
        }
        return Ok(Some(key));
    };
    if derivation.iter().any(Datum::is_null) {
        return Ok(None);
    }
    let salt = derivation.get(1).map_or(&b""[..], bytes);
    if derivation.iter().any(|option| bytes(option).len() > OPTION_BYTES_MAX) {
        return Err(ExprError::refused(ErrorCode::AesInvalidKdfOptionSize, &[]));
    }
    match bytes(name) {
        b"hkdf" => {
            let info = derivation.get(2).map_or(&b""[..], bytes);
            hkdf::Hkdf::<Sha512>::new(Some(salt), secret)
                .expand(info, &mut key)
                .map_err(|_| ExprError::Malformed { what: "key length" })?;
        }
        b"pbkdf2_hmac" => {
            const ITERATIONS: std::ops::RangeInclusive<u32> = 1000..=65_535;
            let iterations = match derivation.get(2) {
                None => Some(*ITERATIONS.start()),
                Some(text) => std::str::from_utf8(bytes(text)).ok().and_then(|text| text.trim().parse().ok()),
            };
            let Some(iterations) = iterations.filter(|iterations| ITERATIONS.contains(iterations)) else {
                return Err(ExprError::refused(ErrorCode::AesInvalidKdfIterations, &[]));
            };
            pbkdf2::pbkdf2::<Hmac<Sha512>>(secret, salt, iterations, &mut key)
                .map_err(|_| ExprError::Malformed { what: "key length" })?;
        }
        _ => return Err(ExprError::refused(ErrorCode::AesInvalidKdfName, &[])),
    }
    Ok(Some(key))
}

fn encrypt(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Some(Job { cipher, chaining, vector }) = prepare(call, args)? else { return Ok(Datum::Null) };
    let text = bytes(&args[0]);
    Ok(Datum::Bytes(match chaining {
        Chaining::Ecb => padded_blocks(text).flat_map(|block| cipher.encrypt(&block)).collect(),
        Chaining::Cbc => {
            let mut last = vector;
            padded_blocks(text)
                .flat_map(|block| {
                    last = cipher.encrypt(&xor(&block, &last));
                    last
                })
                .collect()
        }
        Chaining::Cfb(bits) => feed_back(&cipher, vector, text, bits, Direction::Encrypt),
        Chaining::Ofb => output_feedback(&cipher, vector, text),
    }))
}

fn decrypt(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Some(Job { cipher, chaining, vector }) = prepare(call, args)? else { return Ok(Datum::Null) };
    let text = bytes(&args[0]);
    let whole_blocks = || -> Option<Vec<Block>> {
        let (blocks, rest) = text.as_chunks::<BLOCK>();
        (rest.is_empty() && !blocks.is_empty()).then(|| blocks.to_vec())
    };
    let plain = match chaining {
        Chaining::Ecb => whole_blocks().and_then(|blocks| {
            without_padding(blocks.iter().flat_map(|block| cipher.decrypt(block)).collect())
        }),
        Chaining::Cbc => whole_blocks().and_then(|blocks| {
            let before = std::iter::once(&vector).chain(&blocks);
            let plain = blocks.iter().zip(before);
            without_padding(plain.flat_map(|(block, before)| xor(&cipher.decrypt(block), before)).collect())
        }),
        Chaining::Cfb(bits) => Some(feed_back(&cipher, vector, text, bits, Direction::Decrypt)),
        Chaining::Ofb => Some(output_feedback(&cipher, vector, text)),
    };
    // What was not encrypted with this key has no valid padding.
    Ok(plain.map_or(Datum::Null, Datum::Bytes))
}

/// PKCS #7: the last block is filled up with the number of the missing bytes, or is one of padding alone.
fn padded_blocks(text: &[u8]) -> impl Iterator<Item = Block> {
    let (blocks, rest) = text.as_chunks::<BLOCK>();
    let mut last = [(BLOCK - rest.len()) as u8; BLOCK];
    last[..rest.len()].copy_from_slice(rest);
    blocks.iter().copied().chain(std::iter::once(last))
}

fn without_padding(mut text: Vec<u8>) -> Option<Vec<u8>> {
    let padding = usize::from(*text.last()?);
    let kept = text.len().checked_sub(padding)?;
    if !(1..=BLOCK).contains(&padding) || text[kept..].iter().any(|byte| usize::from(*byte) != padding) {
        return None;
    }
    text.truncate(kept);
    Some(text)
}

fn output_feedback(cipher: &Cipher, vector: Block, text: &[u8]) -> Vec<u8> {
    let mut stream = vector;
    let mut out = Vec::with_capacity(text.len());
    for chunk in text.chunks(BLOCK) {
        stream = cipher.encrypt(&stream);
        out.extend(chunk.iter().zip(stream).map(|(byte, key)| byte ^ key));
    }
    out
}

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Encrypt,
    Decrypt,
}

/// Cipher feedback: what was sent last is encrypted to be the key of what comes next, so many bits at a time.
fn feed_back(cipher: &Cipher, vector: Block, text: &[u8], bits: u8, direction: Direction) -> Vec<u8> {
    let mut register = vector;
    let mut out = Vec::with_capacity(text.len());
    let sent = |read: u8, written: u8| if direction == Direction::Encrypt { written } else { read };
    match bits {
        128 => {
            for chunk in text.chunks(BLOCK) {
                let key = cipher.encrypt(&register);
                for (at, byte) in chunk.iter().enumerate() {
                    let written = byte ^ key[at];
                    register[at] = sent(*byte, written);
                    out.push(written);
                }
            }
        }
        8 => {
            for byte in text {
                let written = byte ^ cipher.encrypt(&register)[0];
                register.copy_within(1.., 0);
                register[BLOCK - 1] = sent(*byte, written);
                out.push(written);
            }
        }
        _ => {
            for byte in text {
                let mut written = 0;
                for bit in (0..8).rev() {
                    let read = byte >> bit & 1;
                    let made = read ^ cipher.encrypt(&register)[0] >> 7;
                    written |= made << bit;
                    let shifted = u128::from_be_bytes(register) << 1 | u128::from(sent(read, made));
                    register = shifted.to_be_bytes();
                }
                out.push(written);
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// NIST SP 800-38A, F.3.1, F.3.7, F.3.13 and F.4.1: the first bytes under the 128-bit key.
    #[test]
    fn feedback_modes_follow_the_standard() {
        let cipher =
            Cipher::new(&hex::decode("2b7e151628aed2a6abf7158809cf4f3c").expect("hex")).expect("a key");
        let vector: Block = std::array::from_fn(|i| i as u8);
        let text = hex::decode("6bc1bee22e409f96e93d7e117393172a").expect("hex");
        for (bits, expected) in
            [(1, "68b3"), (8, "3b79424c9c0dd436bace9e0ed4586a4f"), (128, "3b3fd92eb72dad20333449f8e83cfb4a")]
        {
            let expected = hex::decode(expected).expect("hex");
            let sent = feed_back(&cipher, vector, &text, bits, Direction::Encrypt);
            assert_eq!(sent[..expected.len()], expected, "{bits} bits");
            assert_eq!(feed_back(&cipher, vector, &sent, bits, Direction::Decrypt), text, "{bits} bits");
        }
        let sent = output_feedback(&cipher, vector, &text);
        assert_eq!(hex::encode(&sent), "3b3fd92eb72dad20333449f8e83cfb4a");
        assert_eq!(output_feedback(&cipher, vector, &sent), text);
    }

    #[test]
    fn padding_is_checked() {
        assert_eq!(padded_blocks(&[7; 16]).count(), 2);
        assert_eq!(without_padding(vec![1, 2, 2, 2]), Some(vec![1, 2]));
        assert_eq!(without_padding(vec![1, 2, 3, 2]), None);
        assert_eq!(without_padding(vec![0; 16]), None);
    }
}
