//! The `REQUIRE` clause of an account.

use std::fmt;

use tidewater_types::{ErrorCode, SqlError};

use crate::errors::unsupported;
use crate::show::quoted;

/// The options of [`TlsRequirement::Specified`], in the order of its values.
const OPTIONS: [&str; 3] = ["SUBJECT", "ISSUER", "CIPHER"];

/// The properties of an encrypted connection.
#[derive(Debug, Clone)]
pub struct ClientTls {
    cipher: String,
    subject_and_issuer: Option<[String; 2]>,
}

impl ClientTls {
    /// A connection without a client certificate. The cipher suite has OpenSSL's name.
    pub fn new(cipher: String) -> Self {
        Self { cipher, subject_and_issuer: None }
    }

    /// Adds a client certificate that the caller has verified. Names have the form `/O=Example/CN=app`.
    #[must_use]
    pub fn with_certificate(self, subject: String, issuer: String) -> Self {
        Self { subject_and_issuer: Some([subject, issuer]), ..self }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum TlsRequirement {
    #[default]
    None,
    Encrypted,
    Certificate,
    /// An empty value is unconstrained. As in MySQL, a certificate is required even if only the cipher is given.
    Specified([String; 3]),
}

impl TlsRequirement {
    pub(crate) fn parse(clause: &[(String, Option<String>)]) -> Result<Self, SqlError> {
        match clause {
            [(kind, _)] if kind == "NONE" => return Ok(Self::None),
            [(kind, _)] if kind == "SSL" => return Ok(Self::Encrypted),
            [(kind, _)] if kind == "X509" => return Ok(Self::Certificate),
            _ => {}
        }
        let mut values: [String; 3] = Default::default();
        for (kind, value) in clause {
            let position = OPTIONS.iter().position(|option| option == kind);
            let slot = &mut values[position.ok_or_else(|| unsupported(&format!("REQUIRE {kind}")))?];
            if !slot.is_empty() {
                return Err(SqlError::with(ErrorCode::DupArgument, &[kind]));
            }
            *slot = value
                .clone()
                .filter(|value| !value.is_empty())
                .ok_or_else(|| SqlError::with(ErrorCode::WrongPartitionValue, &[kind, &""]))?;
        }
        Ok(Self::Specified(values))
    }

    /// Returns the form that TiDB stores in `mysql.global_priv`.
    pub(crate) fn to_json(&self) -> serde_json::Value {
        let (ssl_type, values) = match self {
            Self::None => return serde_json::json!({}),
            Self::Encrypted => (1, &[][..]),
            Self::Certificate => (2, &[][..]),
            Self::Specified(values) => (3, &values[..]),
        };
        let named = ["x509_subject", "x509_issuer", "ssl_cipher"].into_iter().zip(values.iter().cloned());
        let mut json: serde_json::Value = named.filter(|(_, value)| !value.is_empty()).collect();
        json["ssl_type"] = ssl_type.into();
        json
    }

    pub(crate) fn needs_certificate(&self) -> bool {
        matches!(self, Self::Certificate | Self::Specified(_))
    }

    pub(crate) fn accepts(&self, connection: Option<&ClientTls>) -> bool {
        let Some(connection) = connection else { return *self == Self::None };
        let Some([subject, issuer]) = &connection.subject_and_issuer else {
            return !self.needs_certificate();
        };
        let Self::Specified(required) = self else { return true };
        let mut pairs = required.iter().zip([subject, issuer, &connection.cipher]);
        pairs.all(|(required, actual)| required.is_empty() || required == actual)
    }
}

impl fmt::Display for TlsRequirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("REQUIRE")?;
        match self {
            Self::None => f.write_str(" NONE"),
            Self::Encrypted => f.write_str(" SSL"),
            Self::Certificate => f.write_str(" X509"),
            Self::Specified(values) => OPTIONS
                .iter()
                .zip(values)
                .filter(|(_, value)| !value.is_empty())
                .try_for_each(|(option, value)| write!(f, " {option} {}", quoted(value))),
        }
    }
}
