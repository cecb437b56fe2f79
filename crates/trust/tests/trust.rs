//! Certificates are checked by rustls' own verifier, and tokens against seeded typing errors.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use tidewater_trust::internal::{
    Authority, Bundle, Certificate, Fingerprint, NodeId, NodeKey, Token, TokenError, TrustError,
};

fn hour(number: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_800_000_000 + number * 3600)
}

fn is_accepted(bundle: &Bundle, certificate: &Certificate, at: SystemTime) -> bool {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(bundle.to_pem().as_bytes()) {
        roots.add(authority.unwrap()).unwrap();
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let at = UnixTime::since_unix_epoch(at.duration_since(UNIX_EPOCH).unwrap());
    verifier.verify_client_cert(&certificate.der().into(), &[], at).is_ok()
}

#[test]
fn a_certificate_is_valid_from_a_day_before_its_issue_for_a_year() {
    let authority = Authority::create(hour(100)).unwrap();
    let key = NodeKey::generate().unwrap();
    let certificate = authority.issue(NodeId(7), key.public_key(), hour(100)).unwrap();
    let identity = certificate.node().unwrap();
    assert_eq!((identity.cluster, identity.node), (authority.cluster(), NodeId(7)));
    assert_eq!(certificate.public_key(), key.public_key());
    assert_eq!(certificate.expires_at(), hour(8860));
    assert_eq!((certificate.authority_of(), authority.certificate().node()), (None, None));
    let bundle = Bundle::new(authority.certificate().clone());
    for (at, is_valid, needs_renewal) in [
        (75, false, true),
        (77, true, false),
        (4479, true, false),
        (4481, true, true),
        (8859, true, true),
        (8861, false, true),
    ] {
        assert_eq!(is_accepted(&bundle, &certificate, hour(at)), is_valid, "hour {at}");
        assert_eq!(certificate.needs_renewal(hour(at)), needs_renewal, "hour {at}");
    }
}

#[test]
fn a_stored_authority_and_its_successor_issue_for_the_same_cluster() {
    let created = Authority::create(hour(0)).unwrap();
    let old = Authority::from_pem(created.to_pem().as_bytes()).unwrap();
    let new = Authority::for_cluster(old.cluster(), hour(0)).unwrap();
    let key = NodeKey::from_pem(NodeKey::generate().unwrap().to_pem().as_bytes()).unwrap();
    let [before, after] =
        [&old, &new].map(|issuer| issuer.issue(NodeId(1), key.public_key(), hour(0)).unwrap());
    assert_eq!(before.node(), after.node());
    assert!(after.names_issuer(new.certificate()) && !after.names_issuer(old.certificate()));
    let first = Bundle::new(created.certificate().clone());
    let both = first.clone().with(new.certificate().clone()).with(old.certificate().clone());
    assert_eq!(Bundle::from_pem(both.to_pem().as_bytes()).unwrap().certificates().len(), 2);
    let last = Bundle::new(new.certificate().clone());
    for (bundle, expected) in [(first, [true, false]), (both, [true, true]), (last, [false, true])] {
        assert_eq!([&before, &after].map(|certificate| is_accepted(&bundle, certificate, hour(1))), expected);
    }
}

#[test]
fn invalid_keys_and_certificates_are_errors() {
    let authority = Authority::create(hour(0)).unwrap();
    let key = NodeKey::generate().unwrap();
    let mismatched = authority.certificate().to_pem() + &key.to_pem();
    assert!(matches!(Authority::from_pem(mismatched.as_bytes()), Err(TrustError::NotAuthority)));
    assert!(matches!(authority.issue(NodeId(1), &[], hour(0)), Err(TrustError::PublicKey)));
    assert!(Certificate::from_pem(b"").is_err() && NodeKey::from_pem(b"").is_err());
    let der = authority.certificate().der();
    assert!((0..der.len()).all(|length| Certificate::from_der(&der[..length]).is_err()));
}

#[test]
fn a_mistyped_or_truncated_token_is_reported_as_such() {
    const CHARACTERS: &[u8] = b"ABCXYZabcxyz0189-_+/=.'";
    let mut random = SmallRng::seed_from_u64(1);
    for _ in 0..40 {
        let addresses: Vec<_> =
            (0..random.random_range(1..5)).map(|_| format!("host{}:2379", random.random::<u16>())).collect();
        let token = Token::generate(addresses.clone(), Fingerprint::of(b"authority")).unwrap();
        let text = token.to_text();
        let (start, end) = text.split_at(random.random_range(0..text.len()));
        let parsed: Token = format!(" {start}\r\n  {end}\n").parse().unwrap();
        assert_eq!((parsed.addresses(), &parsed), (&addresses[..], &token));
        assert_eq!(format!("{text}A").parse::<Token>(), Err(TokenError::Damaged));
        for position in "TW1.".len()..text.len() {
            assert_eq!(text[..position].parse::<Token>(), Err(TokenError::Truncated));
            let mut mistyped = text.clone().into_bytes();
            mistyped[position] = CHARACTERS[random.random_range(0..CHARACTERS.len())];
            let mistyped = String::from_utf8(mistyped).unwrap();
            if mistyped != text {
                let error = mistyped.parse::<Token>().unwrap_err();
                // One character spans two bytes of the length field, and can leave it consistent.
                assert!(error == TokenError::Damaged || position < 8, "{error} at {position}");
            }
        }
    }
}

#[test]
fn other_texts_are_not_tokens_and_debug_output_hides_the_secret() {
    for text in ["", "TW", "TWx.AAAA", "10.0.0.1:2379", "é"] {
        assert_eq!(text.parse::<Token>(), Err(TokenError::NotAToken), "{text}");
    }
    assert_eq!("TW2.AAAA".parse::<Token>(), Err(TokenError::UnknownFormat(2)));
    let authority = Fingerprint::of(b"authority");
    assert!(Token::generate(Vec::new(), authority).is_err());
    assert!(Token::generate(vec!["a,b".to_owned()], authority).is_err());
    let [first, second] = [(); 2].map(|()| Token::generate(vec!["a:1".to_owned()], authority).unwrap());
    assert_ne!(first.secret_hash(), second.secret_hash());
    assert_eq!(format!("{first:?}"), format!("{second:?}"));
}
