//! Creates an authority, and prints a node certificate and a join token.

use std::time::{Duration, UNIX_EPOCH};

use tidewater_trust::internal::{Authority, NodeId, NodeKey, Token};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let now = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
    let authority = Authority::create(now)?;
    let key = NodeKey::generate()?;
    print!("{}", authority.issue(NodeId(1), key.public_key(), now)?.to_pem());
    let token = Token::generate(vec!["127.0.0.1:2379".to_owned()], authority.certificate().fingerprint())?;
    println!("{}", token.to_text());
    Ok(())
}
