//! Errors of certificates and tokens.

/// Why a key or certificate cannot be created or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrustError {
    /// The text or bytes hold no valid certificate.
    #[error("invalid certificate: {0}")]
    Certificate(String),
    /// The text holds no valid private key.
    #[error("invalid private key: {0}")]
    PrivateKey(String),
    /// A node's public key has the wrong form.
    #[error("the public key is not an uncompressed P-256 point")]
    PublicKey,
    /// The certificate is not that of a cluster authority, or belongs to another key.
    #[error("the certificate is not a Tidewater cluster authority for this private key")]
    NotAuthority,
    /// A token cannot hold these addresses.
    #[error(
        "a token needs at least one address, and at most 2,048 bytes of addresses without commas or spaces"
    )]
    Addresses,
    /// The operating system provided no random bytes.
    #[error("the system's random number generator failed")]
    Random,
    /// Generating a key or signing failed.
    #[error("cannot create a key or certificate: {0}")]
    Signing(#[from] rcgen::Error),
}

/// Why a text is not a token. No variant repeats the text, which may contain a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The text lacks the prefix of a token.
    #[error("this is not a join token; a token starts with \"TW1.\"")]
    NotAToken,
    /// The token has a format that this release does not know.
    #[error("the join token has format {0}, but this release reads only format 1")]
    UnknownFormat(u32),
    /// The end of the token is missing.
    #[error("the join token is incomplete; copy all of it")]
    Truncated,
    /// The checksum does not match.
    #[error("the join token is mistyped or damaged; copy it again")]
    Damaged,
}
