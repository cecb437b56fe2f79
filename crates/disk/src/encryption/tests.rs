//! Encrypted files and keyrings, compared with plain byte vectors and with an independent reader of the formats.

use std::collections::HashSet;
use std::io::{ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use aes::cipher::{BlockEncrypt, KeyInit};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use tempfile::TempDir;

use super::file::{File, read, write_atomically};
use super::keyring::HEADER_BYTES;
use super::keyring_file::{KEYRING, status};
use super::log_cipher::LogCipher;
use super::master_key::{self, MasterKey};
use super::{Unlocked, unlock, unlock_existing};

struct Site {
    root: TempDir,
    data: PathBuf,
}

impl Site {
    fn new() -> Self {
        let root = TempDir::new().unwrap();
        Self { data: root.path().join("data"), root }
    }

    /// Writes a key file whose keys each repeat one byte.
    fn key(&self, bytes: &[u8]) -> MasterKey {
        let path = self.root.path().join("master.key");
        fs::write(&path, bytes.iter().map(|byte| hex::encode([*byte; 32]) + "\n").collect::<String>())
            .unwrap();
        MasterKey::File(path)
    }

    fn unlock(&self, keys: &[u8]) -> io::Result<Unlocked> {
        unlock(&self.data, Some(&self.key(keys)))
    }

    fn file(&self) -> PathBuf {
        self.data.join("file")
    }
}

fn noise(random: &mut SmallRng, length_max: usize) -> Vec<u8> {
    let length = random.random_range(0..=length_max);
    (0..length).map(|_| random.random::<u8>()).collect()
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: io::Result<T>, text: &str) {
    let error = result.unwrap_err();
    assert!(error.kind() != ErrorKind::InvalidData && error.to_string().contains(text), "{error:?}");
}

/// Follows the documented formats, with the primitives only.
fn decrypt_independently(master: [u8; 32], directory: &Path, stored: &[u8]) -> Vec<u8> {
    let open = |key: &[u8], bytes: &[u8], prefix: usize| {
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).unwrap());
        let nonce = Nonce::try_assume_unique_for_key(&bytes[prefix..prefix + 12]).unwrap();
        let mut sealed = bytes[prefix + 12..bytes.len() - 4].to_vec();
        key.open_in_place(nonce, Aad::from(&bytes[..prefix]), &mut sealed).unwrap().to_vec()
    };
    let store_keys = open(&master, &fs::read(directory.join("KEYRING")).unwrap(), 16);
    let store_key = store_keys.chunks(68).find(|key| key[..4] == stored[4..8]).unwrap();
    let cipher = aes::Aes256::new_from_slice(&open(&store_key[4..36], &stored[..72], 8)).unwrap();
    let mut content = stored[72..].to_vec();
    for (counter, chunk) in (0_u128..).zip(content.chunks_mut(16)) {
        let mut block = aes::Block::from(counter.to_be_bytes());
        cipher.encrypt_block(&mut block);
        chunk.iter_mut().zip(block).for_each(|(byte, mask)| *byte ^= mask);
    }
    content
}

#[test]
fn a_file_behaves_like_a_vector_and_has_the_documented_format() {
    let site = Site::new();
    let _unlocked = site.unlock(&[1]).unwrap();
    for seed in 0..20 {
        let mut random = SmallRng::seed_from_u64(seed);
        let (mut file, mut model) = (File::create(&site.file()).unwrap(), Vec::new());
        for step in 0..30 {
            let bytes = noise(&mut random, if step == seed { 600_000 } else { 300 });
            assert_eq!(file.seek(SeekFrom::End(0)).unwrap(), model.len() as u64);
            file.write_all(&bytes).unwrap();
            model.extend(bytes);

            let start = random.random_range(0..=model.len());
            let mut found = vec![0; random.random_range(0..300)];
            let expected = model.get(start..start + found.len());
            assert_eq!(file.read_exact_at(&mut found, start as u64).ok().map(|()| &found[..]), expected);
            file.seek(SeekFrom::Start(start as u64)).unwrap();
            if start < model.len() {
                assert_eq!(file.write(b"x").unwrap_err().kind(), ErrorKind::Unsupported);
            }
            let count = file.read(&mut found).unwrap();
            assert_eq!(found[..count], model[start..model.len().min(start + found.len())]);
        }
        assert!(read(&site.file()).unwrap() == model, "seed {seed}");
        if seed < 2 {
            let stored = fs::read(site.file()).unwrap();
            assert!(decrypt_independently([1; 32], &site.data, &stored) == model, "seed {seed}");
        }
        assert!(File::open(&site.file()).unwrap().write(b"x").is_err());
    }
}

#[test]
fn a_cut_file_is_a_prefix_and_a_changed_header_is_damage() {
    let (site, content) = (Site::new(), [7; 50]);
    let _unlocked = site.unlock(&[1]).unwrap();
    write_atomically(&site.file(), &content).unwrap();
    let stored = fs::read(site.file()).unwrap();
    for cut in 0..=stored.len() {
        fs::write(site.file(), &stored[..cut]).unwrap();
        let length = cut.saturating_sub(HEADER_BYTES);
        assert_eq!(read(&site.file()).unwrap(), content[..length]);
        assert_eq!(File::open(&site.file()).unwrap().len().unwrap(), length as u64);
    }
    fs::write(site.file(), vec![0; stored.len()]).unwrap();
    assert!(read(&site.file()).unwrap().is_empty());
    for at in 0..HEADER_BYTES {
        let mut changed = stored.clone();
        changed[at] ^= 4;
        fs::write(site.file(), changed).unwrap();
        assert_eq!(read(&site.file()).unwrap_err().kind(), ErrorKind::InvalidData, "{at}");
    }
}

#[test]
fn no_key_stream_is_used_twice() {
    let (site, mut blocks) = (Site::new(), HashSet::new());
    for _ in 0..3 {
        let _unlocked = site.unlock(&[1]).unwrap();
        let cipher = LogCipher::of(&site.data).unwrap();
        for _ in 0..20 {
            File::create(&site.file()).unwrap().write_all(&[0; 64]).unwrap();
            let (file, record) = (fs::read(site.file()).unwrap(), cipher.seal(&[0; 64]).unwrap());
            assert_eq!(cipher.unseal(&record).unwrap()[..], [0; 64]);
            for block in file[HEADER_BYTES..].chunks(16).chain(record[cipher.overhead()..].chunks(16)) {
                assert!(blocks.insert(block.to_vec()));
            }
        }
    }
}

#[test]
fn a_missing_or_wrong_key_is_not_damage() {
    let (site, other) = (Site::new(), Site::new());
    assert_refused(unlock_existing(&site.data, Some(&site.key(&[1]))), "not encrypted");
    assert!(!site.data.exists());
    let unlocked = site.unlock(&[1]).unwrap();
    let file = site.data.join("node.json");
    write_atomically(&file, b"secret").unwrap();
    let keyring = std::sync::Arc::downgrade(unlocked.keyring.as_ref().unwrap());
    drop(unlocked);
    // A lookup by a concurrent test briefly holds every keyring of the process.
    for _ in (0..60_000).take_while(|_| keyring.strong_count() > 0) {
        std::thread::park_timeout(Duration::from_millis(1));
    }
    assert_refused(unlock(&site.data, None), "no encryption key");
    assert_refused(read(&file), "no encryption key");
    assert_refused(File::create(&site.data.join("kv/../new")), "no encryption key");
    assert_refused(site.unlock(&[2, 3]), "wrong encryption key");
    File::create(&site.data.join("../outside")).unwrap();

    let intact = fs::read(site.data.join(KEYRING)).unwrap();
    for at in 0..intact.len() {
        let mut changed = intact.clone();
        changed[at] ^= 1;
        for bytes in [&changed[..], &intact[..at]] {
            fs::write(site.data.join(KEYRING), bytes).unwrap();
            assert_refused(site.unlock(&[1]), "KEYRING is damaged");
        }
    }
    drop(other.unlock(&[1]).unwrap());
    fs::copy(other.data.join(KEYRING), site.data.join(KEYRING)).unwrap();
    assert_refused(site.unlock(&[1]).and_then(|_unlocked| read(&file)), "another directory");
    fs::remove_file(site.data.join(KEYRING)).unwrap();
    for result in [site.unlock(&[1]).map(drop), unlock(&site.data, None).map(drop), read(&file).map(drop)] {
        assert_refused(result, "KEYRING file of its data directory is missing");
    }
}

#[test]
fn an_unlocked_directory_gets_no_plain_text_while_its_keyring_is_unreadable() {
    let site = Site::new();
    let _unlocked = site.unlock(&[1]).unwrap();
    fs::write(site.data.join(KEYRING), b"").unwrap();
    assert!(File::create(&site.file()).unwrap().is_encrypted());
    fs::remove_file(site.data.join(KEYRING)).unwrap();
    assert_refused(File::create(&site.file()), "KEYRING file of its data directory is missing");
}

#[test]
fn unencrypted_data_is_refused_with_a_key_and_unchanged_without() {
    let site = Site::new();
    fs::create_dir_all(site.data.join("kv")).unwrap();
    fs::write(site.root.path().join(KEYRING), "an unrelated file").unwrap();
    write_atomically(&site.data.join("kv/CURRENT"), b"plain").unwrap();
    assert_eq!(fs::read(site.data.join("kv/CURRENT")).unwrap(), b"plain");
    assert!(unlock(&site.data, None).unwrap().keyring().is_none());
    assert_refused(site.unlock(&[1]), "tidewater encryption convert");
    assert_eq!(fs::read_dir(&site.data).unwrap().count(), 1);
}

#[test]
fn data_survives_any_sequence_of_rotations_and_restarts() {
    for seed in 0..5 {
        let (site, mut random) = (Site::new(), SmallRng::seed_from_u64(seed));
        let (mut master, mut files) = (1, Vec::new());
        let mut running = site.unlock(&[master]).unwrap();
        for step in 0..12 {
            // What a kill during a rotation leaves.
            fs::write(site.data.join("KEYRING.new"), noise(&mut random, 3000)).unwrap();
            match random.random_range(0..3) {
                // The previous key is gone, but the running process does not need it.
                0 => {
                    master += 1;
                    site.key(&[master]);
                    assert!(running.keyring().unwrap().rotate().unwrap());
                }
                // A restart between the change of the key file and the rotation.
                1 => {
                    drop(running);
                    master += 1;
                    running = site.unlock(&[master, master - 1]).unwrap();
                    assert!(running.keyring().unwrap().rotate().unwrap());
                }
                _ => assert!(!running.keyring().unwrap().rotate().unwrap()),
            }
            let (path, content) = (site.data.join(step.to_string()), noise(&mut random, 100));
            write_atomically(&path, &content).unwrap();
            files.push((path, content));
        }
        drop(running);
        assert_refused(site.unlock(&[master - 1]), "wrong encryption key");
        let _unlocked = site.unlock(&[master]).unwrap();
        assert_eq!(status(&site.data).unwrap().unwrap().store_keys, usize::from(master));
        files.iter().for_each(|(path, content)| assert_eq!(read(path).unwrap(), *content));
    }
}

#[test]
fn a_running_process_keeps_the_store_keys_that_another_one_adds() {
    let site = Site::new();
    let server = site.unlock(&[1]).unwrap();
    site.key(&[2, 1]);
    let source = MasterKey::Command(format!("cat '{}'", site.root.path().join("master.key").display()));
    let tool = unlock(&site.data, Some(&source)).unwrap();
    let (server, tool) = (server.keyring().unwrap(), tool.keyring().unwrap());
    assert!(tool.rotate().unwrap());
    let record = tool.seal(b"new").unwrap();
    site.key(&[3]);
    assert_refused(server.rotate(), "wrong encryption key");
    site.key(&[3, 2]);
    assert!(server.rotate().unwrap());
    assert_eq!(server.unseal(&record).unwrap(), b"new");
    assert_eq!(tool.unseal(&server.seal(b"newer").unwrap()).unwrap(), b"newer");
}

#[test]
fn bad_key_sources_are_errors_that_reveal_no_key() {
    let keys = |command: &str| MasterKey::Command(command.to_owned()).fingerprints();
    let key = "aB".repeat(32);
    assert_eq!(keys(&format!("printf '# comment\\n\\n %s\\r\\n%s' {key} {key}")).unwrap().len(), 2);
    for (command, text) in [
        ("true", "no key"),
        (format!("echo {key}0").as_str(), "line 1 is not a key"),
        (format!("echo {key}; exit 3").as_str(), "it failed"),
        ("yes", "more than 65536 bytes"),
    ] {
        let error = keys(command).unwrap_err().to_string();
        assert!(error.contains(text) && !error.contains(&key), "{error}");
    }
    assert_refused(master_key::run("sleep 600", Duration::from_millis(10)).map(drop), "did not finish");
    assert_refused(MasterKey::File("/dev/zero".into()).fingerprints(), "more than 65536 bytes");
    assert_eq!(rustix::process::getrlimit(rustix::process::Resource::Core).maximum, Some(0));
}
