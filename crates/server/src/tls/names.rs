//! Cipher suites and certificate names as OpenSSL prints them, which is how MySQL's `REQUIRE` clause spells them.

use rustls::CipherSuite;
use yasna::{ASN1Result, BERReader};

const ATTRIBUTES: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.4", "SN"),
    ("2.5.4.5", "serialNumber"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "street"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.12", "title"),
    ("2.5.4.13", "description"),
    ("2.5.4.15", "businessCategory"),
    ("2.5.4.17", "postalCode"),
    ("2.5.4.41", "name"),
    ("2.5.4.42", "GN"),
    ("2.5.4.43", "initials"),
    ("2.5.4.46", "dnQualifier"),
    ("1.2.840.113549.1.9.1", "emailAddress"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

pub fn cipher(suite: CipherSuite) -> String {
    let name = format!("{suite:?}");
    if let Some(rest) = name.strip_prefix("TLS13_") {
        return format!("TLS_{rest}");
    }
    let name = name.trim_start_matches("TLS_").replace("_WITH", "").replace("AES_", "AES");
    name.replace("POLY1305_SHA256", "POLY1305").replace('_', "-")
}

/// Returns the subject and the issuer of a certificate (RFC 5280, section 4.1).
pub fn subject_and_issuer(certificate: &[u8]) -> Option<(String, String)> {
    let elements = |der: &[u8]| {
        yasna::parse_der(der, |reader| reader.collect_sequence_of(|element| element.read_der())).ok()
    };
    let signed = elements(elements(certificate)?.first()?)?;
    // The verifier accepts only version 3, so the optional version field is present.
    let [_version, _serial, _algorithm, issuer, _validity, subject, ..] = signed.as_slice() else {
        return None;
    };
    Some((yasna::parse_der(subject, name).ok()?, yasna::parse_der(issuer, name).ok()?))
}

fn name(reader: BERReader<'_, '_>) -> ASN1Result<String> {
    let parts =
        reader.collect_sequence_of(|part| Ok(format!("/{}", part.collect_set_of(attribute)?.join("+"))))?;
    Ok(parts.concat())
}

fn attribute(reader: BERReader<'_, '_>) -> ASN1Result<String> {
    reader.read_sequence(|pair| {
        let oid = pair.next().read_oid()?.to_string();
        let key = ATTRIBUTES.iter().find(|(known, _)| *known == oid).map_or(oid.as_str(), |(_, key)| key);
        // Separators are escaped so that one value cannot pose as several attributes.
        let escape = |&byte: &u8| match byte {
            b'/' | b'+' => format!("\\{}", char::from(byte)),
            b' '..=b'~' => char::from(byte).to_string(),
            _ => format!("\\x{byte:02X}"),
        };
        Ok(format!("{key}={}", pair.next().read_tagged_der()?.value().iter().map(escape).collect::<String>()))
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    #[test]
    fn ciphers_have_openssl_names() {
        for (suite, name) in [
            (CipherSuite::TLS13_AES_128_GCM_SHA256, "TLS_AES_128_GCM_SHA256"),
            (CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, "ECDHE-RSA-AES256-GCM-SHA384"),
            (CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-ECDSA-CHACHA20-POLY1305"),
        ] {
            assert_eq!(cipher(suite), name);
        }
    }

    #[test]
    fn names_are_escaped_and_truncated_certificates_have_none() {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "a/O=b");
        params.distinguished_name.push(DnType::LocalityName, "Köln");
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        assert_eq!(subject_and_issuer(certificate.der()).unwrap().0, r"/CN=a\/O=b/L=K\xC3\xB6ln");
        assert_eq!(subject_and_issuer(&certificate.der()[..100]), None);
    }
}
