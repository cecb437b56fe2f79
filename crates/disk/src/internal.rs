//! Items that only Tidewater's crates use. They are not part of the stable API.

pub use crate::directory::sync_output_name;

pub mod encryption {
    //! Encryption at rest, for whole directories.

    pub use crate::encryption::cipher::Cipher;
    pub use crate::encryption::convert::{INCOMPLETE, copy_file, copy_plain_file, copy_rocks_directory};
    pub use crate::encryption::file::{File, read, write_atomically};
    pub use crate::encryption::keyring::{HEADER_BYTES, Keyring, RECORD_OVERHEAD, is_encrypted};
    pub use crate::encryption::keyring_file::{KEYRING, Status, status};
    pub use crate::encryption::log_cipher::LogCipher;
    pub use crate::encryption::master_key::{Fingerprint, MasterKey};
    pub use crate::encryption::sealed_log::{SEALED_LINE_START, log_keyring, seal_line, unseal_line};
    pub use crate::encryption::temporary::{FileCursor, TemporaryFile};
    pub use crate::encryption::{
        Unlocked, activate, is_active, key_source, keyring, missing_keyring, process_keyring,
        rotate_master_key, unlock, unlock_existing,
    };
}
