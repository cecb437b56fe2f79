//! Objects as files that are synced and that only their owner can read.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;

use async_trait::async_trait;
use tidewater_disk::{create_private_directory, create_private_file};
use tokio::task::spawn_blocking;

use super::Storage;
use crate::seal::random_id;

pub(super) struct Directory(pub PathBuf);

#[async_trait]
impl Storage for Directory {
    async fn create(&self, name: &str, content: Vec<u8>) -> io::Result<()> {
        let (directory, path) = (self.0.clone(), self.0.join(name));
        let draft = directory.join(format!("{name}.{}.draft", random_id()));
        let write = move || {
            create_private_directory(&directory)?;
            let mut file = create_private_file(&draft)?;
            // Unlike a rename, a link does not replace an existing file.
            let linked = file
                .write_all(&content)
                .and_then(|()| file.sync_all())
                .and_then(|()| fs::hard_link(&draft, path));
            linked.and(fs::remove_file(draft))?;
            File::open(directory)?.sync_all()
        };
        spawn_blocking(write).await?
    }

    async fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.0.join(name);
        if_found(spawn_blocking(move || fs::read(path)).await?)
    }

    async fn delete(&self, name: &str) -> io::Result<()> {
        let path = self.0.join(name);
        if_found(spawn_blocking(move || fs::remove_file(path)).await?).map(drop)
    }

    async fn sync_deletes(&self) -> io::Result<()> {
        let directory = self.0.clone();
        spawn_blocking(move || File::open(directory)?.sync_all()).await?
    }

    async fn list(&self) -> io::Result<Vec<String>> {
        let directory = self.0.clone();
        let list = move || -> io::Result<Vec<String>> {
            let entries = if_found(fs::read_dir(directory))?.into_iter().flatten();
            entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        };
        spawn_blocking(list).await?
    }
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
