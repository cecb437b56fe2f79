//! Writes a value to an encrypted RocksDB database, and shows that no file contains it.

use std::fs;

use tidewater_disk::internal::encryption::{self, MasterKey};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = tempfile::tempdir()?;
    let (key, directory) = (root.path().join("master.key"), root.path().join("data"));
    fs::write(&key, "5e".repeat(32))?;
    let _unlocked = encryption::unlock(&directory, Some(&MasterKey::File(key)))?;

    let mut options = rocksdb::Options::default();
    options.create_if_missing(true);
    tidewater_rocks_env::internal::configure(&mut options, &directory)?;
    rocksdb::DB::open(&options, &directory)?.put("card", "4111-1111")?;

    for entry in fs::read_dir(&directory)? {
        let path = entry?.path();
        let is_visible = fs::read(&path)?.windows(9).any(|window| window == b"4111-1111");
        println!(
            "{}: {}",
            path.display(),
            if is_visible { "contains the value" } else { "does not contain it" }
        );
    }
    Ok(())
}
