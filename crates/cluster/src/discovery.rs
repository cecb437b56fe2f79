//! Forms a cluster from a list of peers and a shared secret, where no operator can pass a token on.
//!
//! Every node answers on its peer port: a member with a token for one node, and any other node that it is waiting. A
//! node without a cluster asks all its peers until it receives a token.
//!
//! ```text
//!  asking node                                 peer
//!              ◀── challenge ───────────────   random bytes
//!  question    ─── the address it dialed ──▶   sealed with the secret, bound to the challenge
//!              ◀── answer ──────────────────   sealed with the secret, bound to the question
//! ```
//!
//! # Invariants
//! * **Only the first peer founds a cluster, and only after every other peer has said that it is waiting.** Silence may
//!   come from a member, so a first node that has lost its disk waits or joins.
//! * **A message cannot be replayed or redirected**, and the secret is never sent. A recorded exchange allows offline
//!   guessing, which is why the secret has a minimum length.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use crate::error::{ClusterError, Result};
use crate::operator::Operator;

const PROTOCOL: &[u8] = b"tidewater-discovery/1";
const SECRET_BYTES_MIN: usize = 32;
const CHALLENGE_BYTES: usize = 16;
const CONNECTIONS_MAX: usize = 64;
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);
const ROUND_PAUSE: Duration = Duration::from_millis(500);
/// Outlasts one join. A node that fails to join asks again.
const TOKEN_LIFETIME: Duration = Duration::from_secs(60);

/// The nodes that are to form a cluster, as one of them sees them.
pub struct Peers {
    /// As `host:port`.
    addresses: Vec<String>,
    own: String,
    key: LessSafeKey,
}

/// How a node without a cluster proceeds.
#[derive(Debug, PartialEq, Eq)]
pub enum Discovery {
    /// No peer has a cluster, and this node is to found it.
    NewCluster,
    /// The node is to join with this token.
    Join(String),
}

#[derive(Serialize, Deserialize)]
enum Answer {
    Waiting,
    Token(String),
    /// A member that cannot issue a token, or a question that was meant for another node.
    Failed(String),
}

impl Peers {
    /// `addresses` must be the same on all nodes, and include `own`.
    pub fn new(addresses: Vec<String>, own: String, secret: &str) -> Result<Self> {
        let rejected = |reason: String| Err(ClusterError::Rejected(reason));
        if secret.len() < SECRET_BYTES_MIN {
            return rejected(format!("the cluster secret must have at least {SECRET_BYTES_MIN} characters"));
        }
        if addresses.len() < 2 || addresses.iter().filter(|address| **address == own).count() != 1 {
            return rejected(format!(
                "the peers must be two or more nodes, and name this one once, as {own}"
            ));
        }
        let extracted = Salt::new(HKDF_SHA256, PROTOCOL).extract(secret.as_bytes());
        let key = extracted.expand(&[], &CHACHA20_POLY1305).expect("HKDF can produce a key of this length");
        Ok(Self { addresses, own, key: LessSafeKey::new(UnboundKey::from(key)) })
    }

    /// Opens this node's peer port.
    pub async fn listen(&self) -> io::Result<TcpListener> {
        let bound = TcpListener::bind(self.own.as_str()).await;
        bound.map_err(|error| io::Error::new(error.kind(), format!("cannot listen on {}: {error}", self.own)))
    }

    /// Answers as a waiting node, and asks the others for as long as it takes.
    pub fn discover<'a>(&'a self, listener: &'a TcpListener) -> BoxFuture<'a, Discovery> {
        Box::pin(async move {
            let asking = async {
                let mut reported = String::new();
                loop {
                    match self.ask_all().await {
                        Ok(discovery) => return discovery,
                        Err(reason) if reason == reported => {}
                        Err(reason) => {
                            tracing::info!(%reason, "waiting for the peers");
                            reported = reason;
                        }
                    }
                    sleep(ROUND_PAUSE).await;
                }
            };
            tokio::select! {
                discovery = asking => discovery,
                () = self.accept(listener, None) => unreachable!("a node accepts connections until it is dropped"),
            }
        })
    }

    /// Answers as a member until the future is dropped.
    pub fn admit(self: Arc<Self>, listener: TcpListener, operator: Operator) -> BoxFuture<'static, ()> {
        Box::pin(async move { self.accept(&listener, Some(&operator)).await })
    }

    /// One round. The error says what the node is waiting for.
    async fn ask_all(&self) -> Result<Discovery, String> {
        let others = || self.addresses.iter().filter(|address| **address != self.own);
        let answers = join_all(others().map(|address| timeout(EXCHANGE_TIMEOUT, self.ask(address)))).await;
        let mut failures = Vec::new();
        for (address, answer) in others().zip(answers) {
            match answer {
                Ok(Ok(Answer::Token(token))) => return Ok(Discovery::Join(token)),
                Ok(Ok(Answer::Waiting)) => {}
                Ok(Ok(Answer::Failed(reason))) => failures.push(format!("{address}: {reason}")),
                Ok(Err(error)) => failures.push(format!("{address}: {error}")),
                Err(_) => failures.push(format!("{address}: no response")),
            }
        }
        match &self.addresses[0] {
            _ if !failures.is_empty() => Err(failures.join("; ")),
            first if *first == self.own => Ok(Discovery::NewCluster),
            first => Err(format!("{first} has not founded the cluster yet")),
        }
    }

    async fn ask(&self, address: &str) -> io::Result<Answer> {
        let mut stream = TcpStream::connect(address).await?;
        let mut challenge = [0; CHALLENGE_BYTES];
        stream.read_exact(&mut challenge).await?;
        let question = self.seal(&challenge, address.as_bytes())?;
        send(&mut stream, &question).await?;
        let closed =
            |_| io::Error::other("the connection was closed; check that the cluster secrets are equal");
        let answer = receive(&mut stream).await.map_err(closed)?;
        Ok(serde_json::from_slice(&self.open(&question, &answer)?)?)
    }

    async fn accept(&self, listener: &TcpListener, operator: Option<&Operator>) {
        let mut exchanges = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if exchanges.len() < CONNECTIONS_MAX => match accepted {
                    Ok((stream, _)) => exchanges.push(timeout(EXCHANGE_TIMEOUT, self.answer(stream, operator))),
                    Err(error) => {
                        tracing::warn!(%error, "failed to accept a connection on the peer port");
                        sleep(ROUND_PAUSE).await;
                    }
                },
                Some(outcome) = exchanges.next() => tracing::debug!(?outcome, "answered a peer"),
            }
        }
    }

    async fn answer(&self, mut stream: TcpStream, operator: Option<&Operator>) -> io::Result<()> {
        let challenge = random::<CHALLENGE_BYTES>()?;
        stream.write_all(&challenge).await?;
        let question = receive(&mut stream).await?;
        let dialed = self.open(&challenge, &question)?;
        let answer = match operator {
            // A stale DNS record must not let one waiting node speak for a member.
            _ if dialed != self.own.as_bytes() => Answer::Failed(format!("this is the port of {}", self.own)),
            None => Answer::Waiting,
            Some(operator) => match operator.create_token(TOKEN_LIFETIME, 1).await {
                Ok(token) => Answer::Token(token),
                Err(error) => Answer::Failed(error.to_string()),
            },
        };
        let sealed = self.seal(&question, &serde_json::to_vec(&answer)?)?;
        send(&mut stream, &sealed).await
    }

    /// Encrypts `text`, so that it opens only in reply to `previous`.
    fn seal(&self, previous: &[u8], text: &[u8]) -> io::Result<Vec<u8>> {
        let (nonce, mut sealed) = (random::<NONCE_LEN>()?, text.to_vec());
        self.key
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(previous), &mut sealed)
            .map_err(|_| io::Error::other("the message is too long"))?;
        Ok([nonce.as_slice(), sealed.as_slice()].concat())
    }

    fn open(&self, previous: &[u8], message: &[u8]) -> io::Result<Vec<u8>> {
        let foreign = || io::Error::other("the message was not sealed with the cluster secret");
        let (nonce, sealed) = message.split_first_chunk::<NONCE_LEN>().ok_or_else(foreign)?;
        let mut sealed = sealed.to_vec();
        let text =
            self.key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(previous), &mut sealed);
        Ok(text.map_err(|_| foreign())?.to_vec())
    }
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("cannot read random bytes"))?;
    Ok(bytes)
}

async fn send(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    stream.write_u16(u16::try_from(message.len()).map_err(io::Error::other)?).await?;
    stream.write_all(message).await
}

async fn receive(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";
    const OTHER_SECRET: &str = "0123456789abcdef0123456789abcdeF";

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Peer {
        Waiting,
        Closing,
        OtherSecret,
        /// Another node of the cluster answers at its address.
        Misdirected,
    }

    /// Runs one round of the node at position `asking`, with the two others in the given states.
    async fn round(asking: usize, states: [Peer; 2]) -> Result<Discovery, String> {
        let mut listeners = Vec::new();
        for _ in 0..3 {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let addresses: Vec<_> = listeners.iter().map(|port| port.local_addr().unwrap().to_string()).collect();
        let node =
            |index: usize, secret| Peers::new(addresses.clone(), addresses[index].clone(), secret).unwrap();
        let (mut servers, others) = (Vec::new(), listeners.into_iter().enumerate());
        for ((index, listener), state) in others.filter(|(index, _)| *index != asking).zip(states) {
            let peers = match state {
                Peer::OtherSecret => node(index, OTHER_SECRET),
                Peer::Misdirected => node((index + 1) % 3, SECRET),
                Peer::Waiting | Peer::Closing => node(index, SECRET),
            };
            servers.push(tokio::spawn(async move {
                match state {
                    Peer::Closing => drop(listener.accept().await),
                    _ => peers.accept(&listener, None).await,
                }
            }));
        }
        let outcome = node(asking, SECRET).ask_all().await;
        servers.iter().for_each(tokio::task::JoinHandle::abort);
        outcome
    }

    #[tokio::test]
    async fn only_the_first_peer_founds_and_only_if_all_others_are_waiting() {
        let all = [Peer::Waiting, Peer::Closing, Peer::OtherSecret, Peer::Misdirected];
        for asking in 0..3 {
            for states in all.into_iter().flat_map(|first| all.map(|second| [first, second])) {
                let founds = asking == 0 && states == [Peer::Waiting; 2];
                let outcome = round(asking, states).await;
                assert_eq!(outcome.ok(), founds.then_some(Discovery::NewCluster), "{asking}: {states:?}");
            }
        }
    }

    #[test]
    fn a_message_opens_only_unchanged_and_in_its_own_exchange() {
        let peers = Peers::new(vec!["a:1".to_owned(), "b:1".to_owned()], "a:1".to_owned(), SECRET).unwrap();
        let sealed = peers.seal(b"question", b"token").unwrap();
        assert_eq!(peers.open(b"question", &sealed).unwrap(), b"token");
        assert!(peers.open(b"another question", &sealed).is_err());
        for index in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[index] ^= 1;
            assert!(peers.open(b"question", &changed).is_err());
            assert!(peers.open(b"question", &sealed[..index]).is_err());
        }
    }

    #[test]
    fn short_secrets_and_incomplete_lists_are_refused() {
        for (list, secret) in
            [("a:1,b:1", "short"), ("a:1", SECRET), ("b:1,c:1", SECRET), ("a:1,a:1", SECRET)]
        {
            let addresses = list.split(',').map(str::to_owned).collect();
            assert!(Peers::new(addresses, "a:1".to_owned(), secret).is_err(), "{list}");
        }
    }
}
