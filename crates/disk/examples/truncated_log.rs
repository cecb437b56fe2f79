//! Detects that a log lost bytes after they were synced.

use std::fs::File;
use std::io::Write;

use tidewater_disk::{DirectoryLock, Watermark};

fn main() -> std::io::Result<()> {
    let directory = tempfile::tempdir()?;
    let _lock = DirectoryLock::acquire(directory.path())?;
    let path = directory.path().join("log.mark");
    let watermark = Watermark::create(&path, [0])?;
    let mut log = File::create(directory.path().join("log"))?;
    log.write_all(b"a commit")?;
    log.sync_data()?;
    watermark.advance([log.metadata()?.len()]);

    log.set_len(3)?;
    let [synced] = Watermark::read(&path)?.unwrap_or_default();
    println!("{synced} bytes were synced, {} are left", log.metadata()?.len());
    Ok(())
}
