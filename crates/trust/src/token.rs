//! Join tokens.
//!
//! Format 1 is `TW1.` followed by these bytes in URL-safe Base64 without padding:
//!
//! | Bytes | Content |
//! | --- | --- |
//! | 2 | Length of the addresses, big-endian |
//! | 1 | XOR of the two length bytes, to distinguish a mistyped length from a truncated token |
//! | 32 | SHA-256 of the authority's certificate |
//! | 16 | Secret |
//! | | Addresses, separated by commas |
//! | 4 | First bytes of the SHA-256 of all of the above |

use std::fmt;
use std::str::FromStr;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};

use crate::error::{TokenError, TrustError};
use crate::names::{Fingerprint, random_bytes};

const PREFIX: &str = "TW";
const FORMAT: u32 = 1;
const ADDRESS_BYTES_MAX: usize = 2048;
const TEXT_BYTES_MAX: usize = 8192;
const HEADER_BYTES: usize = 3;
const HEADER_CHARACTERS: usize = 4;
const CHECKSUM_BYTES: usize = 4;
const FIXED_BYTES: usize = HEADER_BYTES + 32 + 16 + CHECKSUM_BYTES;

/// All that a new node needs to find a cluster, authenticate it and be admitted. Only [`Self::to_text`] and
/// [`Self::secret`] reveal the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    addresses: Vec<String>,
    authority: Fingerprint,
    secret: [u8; 16],
}

impl Token {
    /// Creates a token with a new secret. `addresses` are those of PD members, as `host:port`.
    pub fn generate(addresses: Vec<String>, authority: Fingerprint) -> Result<Self, TrustError> {
        let is_valid = |address: &String| {
            !address.is_empty() && address.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',')
        };
        if addresses.is_empty()
            || !addresses.iter().all(is_valid)
            || addresses.join(",").len() > ADDRESS_BYTES_MAX
        {
            return Err(TrustError::Addresses);
        }
        Ok(Self { addresses, authority, secret: random_bytes()? })
    }

    /// Where to ask for admission.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// The fingerprint of the cluster's authority.
    pub fn authority(&self) -> Fingerprint {
        self.authority
    }

    /// The secret. Send it only to a server that has a certificate of [`Self::authority`].
    pub fn secret(&self) -> &[u8] {
        &self.secret
    }

    /// What the cluster stores instead of the secret: `Fingerprint::of(secret)`.
    pub fn secret_hash(&self) -> Fingerprint {
        Fingerprint::of(&self.secret)
    }

    /// The text to give to the operator.
    pub fn to_text(&self) -> String {
        let addresses = self.addresses.join(",");
        let [high, low] = u16::try_from(addresses.len()).expect("the length was checked").to_be_bytes();
        let mut bytes = vec![high, low, high ^ low];
        bytes.extend(self.authority.0);
        bytes.extend(self.secret);
        bytes.extend(addresses.bytes());
        let checksum = Fingerprint::of(&bytes);
        bytes.extend(&checksum.0[..CHECKSUM_BYTES]);
        format!("{PREFIX}{FORMAT}.{}", BASE64_URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl FromStr for Token {
    type Err = TokenError;

    /// Ignores white space, which terminals and mail programs insert into long lines.
    fn from_str(text: &str) -> Result<Self, TokenError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(TokenError::NotAToken);
        }
        let text: String = text.split_whitespace().collect();
        let (format, body) =
            text.strip_prefix(PREFIX).and_then(|rest| rest.split_once('.')).ok_or(TokenError::NotAToken)?;
        match format.parse().map_err(|_| TokenError::NotAToken)? {
            FORMAT => decode(body.as_bytes()),
            other => Err(TokenError::UnknownFormat(other)),
        }
    }
}

fn decode(body: &[u8]) -> Result<Token, TokenError> {
    let base64 = |text: &[u8]| BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|_| TokenError::Damaged);
    let header = base64(body.get(..HEADER_CHARACTERS).ok_or(TokenError::Truncated)?)?;
    let length = match header[..] {
        [high, low, check] if high ^ low == check => {
            FIXED_BYTES + usize::from(u16::from_be_bytes([high, low]))
        }
        _ => return Err(TokenError::Damaged),
    };
    if body.len() < (length * 4).div_ceil(3) {
        return Err(TokenError::Truncated);
    }
    let bytes = base64(body)?;
    let (content, checksum) = bytes.split_at(length - CHECKSUM_BYTES);
    if *checksum != Fingerprint::of(content).0[..CHECKSUM_BYTES] {
        return Err(TokenError::Damaged);
    }
    let (authority, rest) = content[HEADER_BYTES..].split_first_chunk().ok_or(TokenError::Damaged)?;
    let (secret, addresses) = rest.split_first_chunk().ok_or(TokenError::Damaged)?;
    let addresses = std::str::from_utf8(addresses).map_err(|_| TokenError::Damaged)?;
    let addresses = addresses.split(',').map(str::to_owned).collect();
    Ok(Token { addresses, authority: Fingerprint(*authority), secret: *secret })
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token")
            .field("addresses", &self.addresses)
            .field("authority", &self.authority)
            .finish_non_exhaustive()
    }
}
