//! Publishes a workspace of three crates with the real Cargo, to a registry on 127.0.0.1.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use super::*;
use crate::command;

#[derive(Default)]
struct Mock {
    files: BTreeMap<String, Vec<u8>>,
    uploads: Vec<String>,
    /// The statuses of the next uploads. With 502, the crate is stored although the client sees an error.
    statuses: VecDeque<u16>,
}

impl Mock {
    fn start() -> (Arc<Mutex<Self>>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let config = json!({"dl": format!("{address}/files"), "api": address}).to_string();
        let files = [("/config.json".to_owned(), config.into_bytes())].into();
        let mock = Arc::new(Mutex::new(Self { files, ..Self::default() }));
        let served = mock.clone();
        std::thread::spawn(move || {
            listener.incoming().for_each(|peer| served.lock().unwrap().serve(&peer.unwrap()))
        });
        (mock, address)
    }

    fn serve(&mut self, mut peer: &TcpStream) {
        let mut reader = BufReader::new(peer);
        let head: Vec<_> =
            (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let header =
            |name| head.iter().find_map(|line| Some(line.to_lowercase().strip_prefix(name)?.to_owned()));
        if header("expect: ").is_some() {
            peer.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").unwrap();
        }
        let mut body = vec![0; header("content-length: ").map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body).unwrap();
        let (status, response) = match head[0].split(' ').nth(1).unwrap() {
            "/api/v1/crates/new" => match self.upload(&body) {
                200 => (200, b"{}".to_vec()),
                status => (status, br#"{"errors": [{"detail": "try again later"}]}"#.to_vec()),
            },
            path => self.files.get(path).map_or((404, Vec::new()), |file| (200, file.clone())),
        };
        let head =
            format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", response.len());
        peer.write_all(&[head.into_bytes(), response].concat()).unwrap();
    }

    fn upload(&mut self, body: &[u8]) -> u16 {
        let status = self.statuses.pop_front().unwrap_or(200);
        if status != 429 {
            let (length, rest) = body.split_first_chunk().unwrap();
            let (metadata, rest) = rest.split_at(u32::from_le_bytes(*length) as usize);
            let metadata: Value = serde_json::from_slice(metadata).unwrap();
            let (name, version) = (metadata["name"].as_str().unwrap(), metadata["vers"].as_str().unwrap());
            let entry = json!({"name": name, "vers": version, "deps": [], "features": {}, "cksum": "0".repeat(64), "yanked": false});
            writeln!(self.files.entry(format!("/to/y-/{name}")).or_default(), "{entry}").unwrap();
            self.files.insert(format!("/files/{name}/{version}/download"), rest[4..].to_vec());
            self.uploads.push(format!("{name} {version}"));
        }
        status
    }
}

fn write_crate(workspace: &Workspace, name: &str, version: &str, dependencies: &str) {
    let directory = workspace.root.join(name);
    fs::create_dir_all(directory.join("src")).unwrap();
    for file in ["src/lib.rs", "README.md", "LICENSE-MIT", "LICENSE-APACHE"] {
        fs::write(directory.join(file), "\n").unwrap();
    }
    let common = "description = 'A test'\nlicense = 'MIT'\nedition = '2024'\nrust-version = '1.90'";
    let manifest = format!("[package]\nname = 'toy-{name}'\nversion = '{version}'\n{common}\n{dependencies}");
    fs::write(directory.join("Cargo.toml"), manifest).unwrap();
}

fn git(workspace: &Workspace, arguments: &str) {
    let mut git = Command::new("git");
    git.args(["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]);
    command::output(git.current_dir(&workspace.root).args(arguments.split(' '))).unwrap();
}

#[test]
fn publishing_is_ordered_and_resumable_and_refuses_changed_versions() {
    let directory = std::env::temp_dir().join(format!("tidewater-publish-{}", std::process::id()));
    let (mock, address) = Mock::start();
    let environment = vec![
        ("CARGO_HOME", directory.join("home").into()),
        ("CARGO_REGISTRIES_REHEARSAL_TOKEN", "token".into()),
    ];
    let workspace = Workspace { root: directory.join("source"), work: directory.join("work"), environment };
    write_crate(&workspace, "a", "1.0.0", "[dependencies]\ntoy-b = { version = '1', path = '../b' }");
    write_crate(&workspace, "b", "1.0.0", "[dev-dependencies]\ntoy-c = { version = '1', path = '../c' }");
    write_crate(&workspace, "c", "1.0.0", "");
    fs::write(workspace.root.join("Cargo.toml"), "[workspace]\nresolver = '3'\nmembers = ['a', 'b', 'c']")
        .unwrap();
    fs::write(workspace.root.join(".gitignore"), "Cargo.lock").unwrap();
    ["init", "add .", "commit -m first"].into_iter().for_each(|step| git(&workspace, step));

    let mut pauses = Vec::new();
    let mut run = |execute| {
        let options = Options { execute, index: Some(address.clone()) };
        let result = publish(&workspace, &options, &mut |pause| pauses.push(pause.as_secs()));
        (
            result.err().map(|error| format!("{error:#}")).unwrap_or_default(),
            std::mem::take(&mut mock.lock().unwrap().uploads).join(", "),
        )
    };
    let expect = |(error, uploads): (String, String), expected_error: &str, expected_uploads: &str| {
        assert!(error.contains(expected_error) && error.is_empty() == expected_error.is_empty(), "{error}");
        assert_eq!(uploads, expected_uploads);
    };
    expect(run(false), "", "");

    mock.lock().unwrap().statuses = [200, 429, 429, 429, 502].into();
    expect(run(true), "cannot upload toy-b", "toy-c 1.0.0, toy-b 1.0.0");
    // Another commit changes every archive, but not its sources.
    git(&workspace, "commit --allow-empty -m second");
    expect(run(true), "", "toy-a 1.0.0");
    expect(run(true), "", "");

    write_crate(&workspace, "c", "1.0.1", "");
    fs::write(workspace.root.join("a/src/lib.rs"), "// Changed.\n").unwrap();
    expect(run(true), "not yet committed", "");
    git(&workspace, "commit -am third");
    expect(run(true), r#"toy-a 1.0.0 was published with different contents: {"src/lib.rs"}"#, "");
    git(&workspace, "checkout HEAD~ -- a");
    git(&workspace, "commit -am fourth");
    expect(run(true), "", "toy-c 1.0.1");

    mock.lock()
        .unwrap()
        .files
        .insert("/to/y-/toy-c".to_owned(), br#"{"vers": "1.0.1", "yanked": true}"#.to_vec());
    expect(run(false), "toy-c 1.0.1 was yanked", "");
    assert_eq!(pauses, [1, 1, 2]);
    fs::remove_dir_all(directory).unwrap();
}
