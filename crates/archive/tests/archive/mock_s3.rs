//! An S3 service with one bucket, whose failures a test can script. It does not verify signatures.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

pub const SECRET: &str = "hunter2";
/// In place of a status: carries out the request, and closes the connection without a response.
pub const LOST: u16 = 0;

#[derive(Default)]
pub struct State {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The method, status and error code of the next failures.
    pub failures: VecDeque<(&'static str, u16, &'static str)>,
    pub lacks_conditional_writes: bool,
    pub connections: usize,
    pub requests: usize,
}

pub struct MockS3 {
    pub state: Arc<Mutex<State>>,
    port: u16,
}

impl MockS3 {
    pub async fn start() -> Self {
        let (listener, state) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::default());
        let mock = Self { state: Arc::clone(&state), port: listener.local_addr().unwrap().port() };
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                state.lock().connections += 1;
                tokio::spawn(serve(BufReader::new(socket), Arc::clone(&state)));
            }
        });
        mock
    }

    pub fn url(&self, prefix: &str) -> String {
        format!(
            "s3://b/{prefix}?endpoint=http://127.0.0.1:{}&access-key=AKID&secret-access-key={SECRET}",
            self.port
        )
    }

    pub fn keys(&self) -> Vec<String> {
        self.state.lock().objects.keys().cloned().collect()
    }
}

async fn serve(mut socket: BufReader<TcpStream>, state: Arc<Mutex<State>>) -> Option<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            socket.read_line(&mut head).await.ok().filter(|count| *count > 0)?;
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        socket.read_exact(&mut body).await.ok()?;
        let (status, body) = state.lock().respond(&head, body)?;
        let head = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\netag: \"1\"\r\n\r\n", body.len());
        socket.write_all(&[head.as_bytes(), &body].concat()).await.ok()?;
    }
}

impl State {
    fn respond(&mut self, head: &str, body: Vec<u8>) -> Option<(u16, Vec<u8>)> {
        self.requests += 1;
        let is_due = self.failures.front().is_some_and(|(method, ..)| head.starts_with(method));
        match is_due.then(|| self.failures.pop_front()).flatten() {
            Some((_, LOST, _)) => {
                self.carry_out(head, body);
                None
            }
            Some((_, status, code)) => Some(error(status, code)),
            None => Some(self.carry_out(head, body)),
        }
    }

    fn carry_out(&mut self, head: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
        let words: Vec<&str> = head.split(' ').collect();
        let (path, query) = words[1].split_once('?').unwrap_or((words[1], ""));
        let (key, is_conditional) =
            (decode(path.trim_start_matches("/b/")), head.contains("if-none-match: *"));
        match words[0] {
            "GET" if query.contains("list-type") => (200, self.list(query).into()),
            "GET" => self.objects.get(&key).map_or(error(404, "NoSuchKey"), |found| (200, found.clone())),
            "PUT" if is_conditional && self.lacks_conditional_writes => error(501, "NotImplemented"),
            "PUT" if is_conditional && self.objects.contains_key(&key) => error(412, "PreconditionFailed"),
            "PUT" => {
                self.objects.insert(key, body);
                (200, Vec::new())
            }
            "DELETE" => self.objects.remove(&key).map_or(error(404, "NoSuchKey"), |_| (204, Vec::new())),
            _ => error(405, "MethodNotAllowed"),
        }
    }

    fn list(&self, query: &str) -> String {
        let prefix = query.split('&').find_map(|parameter| parameter.strip_prefix("prefix="));
        let (prefix, mut document) = (decode(&prefix.unwrap_or("").replace('+', " ")), String::new());
        for (key, content) in &self.objects {
            if key.strip_prefix(&prefix).is_some_and(|name| !name.contains('/')) {
                let (key, size) = (key.replace('&', "&amp;"), content.len());
                document += &format!(
                    "<Contents><Key>{key}</Key><Size>{size}</Size>\
                     <LastModified>2030-01-01T00:00:00Z</LastModified></Contents>"
                );
            }
        }
        format!("<ListBucketResult>{document}</ListBucketResult>")
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8().unwrap().into_owned()
}

fn error(status: u16, code: &str) -> (u16, Vec<u8>) {
    (status, format!("<Error><Code>{code}</Code><Message>No, {SECRET}</Message></Error>").into())
}
