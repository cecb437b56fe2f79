// Connects RocksDB's encrypted file system to the callbacks in env.rs. It contains no cryptography.

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <memory>
#include <string>
#include <vector>

#include "cached_tables.h"
#include "log_guard.h"
#include "rocksdb/env.h"
#include "rocksdb/env_encryption.h"
#include "rocksdb/file_system.h"
#include "yielding_reads.h"

// A copy of the private definition in RocksDB's db/c.cc.
struct rocksdb_env_t {
  rocksdb::Env* rep;
  bool is_default;
};

// `Callbacks` in env.rs.
struct TidewaterCallbacks {
  const void* keyring;
  size_t header_bytes;
  bool (*new_header)(const void* keyring, char* header);
  int (*open_header)(const void* keyring, const char* header, size_t length, void** cipher);
  void (*apply)(const void* cipher, uint64_t offset, char* data, size_t length);
  void (*drop_cipher)(void* cipher);
  void (*drop_keyring)(const void* keyring);
};

namespace {

using namespace rocksdb;

// `Opened` in env.rs.
enum Opened { kOk = 0, kDamaged = 1, kUnknownKey = 2 };

// The key stream of one open file. RocksDB passes offsets that include the header.
class Stream : public BlockAccessCipherStream {
 public:
  // `cipher` is null if a crash left the header incomplete.
  Stream(const TidewaterCallbacks& callbacks, void* cipher) : callbacks_(callbacks), cipher_(cipher) {}

  ~Stream() override {
    if (cipher_ != nullptr) callbacks_.drop_cipher(cipher_);
  }

  size_t BlockSize() override { return 16; }

  Status Encrypt(uint64_t offset, char* data, size_t length) override {
    // RocksDB repeats an offset after a failed write, of which a part may have reached the disk.
    if (cipher_ == nullptr || offset < written_) return Status::IOError("an earlier write to this file failed");
    written_ = offset + length;
    return Decrypt(offset, data, length);
  }

  // Called concurrently.
  Status Decrypt(uint64_t offset, char* data, size_t length) override {
    if (length == 0) return Status::OK();
    if (cipher_ == nullptr) {
      // Nothing in the file was synced. RocksDB treats zeros as space that was never written.
      std::memset(data, 0, length);
    } else {
      callbacks_.apply(cipher_, offset - callbacks_.header_bytes, data, length);
    }
    return Status::OK();
  }

 protected:
  // Only the default implementations of Encrypt and Decrypt use these.
  void AllocateScratch(std::string&) override {}
  Status EncryptBlock(uint64_t, char*, char*) override { return Status::NotSupported(); }
  Status DecryptBlock(uint64_t, char*, char*) override { return Status::NotSupported(); }

 private:
  const TidewaterCallbacks callbacks_;
  void* const cipher_;
  uint64_t written_ = 0;
};

class Provider : public EncryptionProvider {
 public:
  explicit Provider(const TidewaterCallbacks& callbacks) : callbacks_(callbacks) {}

  ~Provider() override { callbacks_.drop_keyring(callbacks_.keyring); }

  const char* Name() const override { return "Tidewater"; }

  size_t GetPrefixLength() const override { return callbacks_.header_bytes; }

  Status CreateNewPrefix(const std::string& name, char* prefix, size_t length) const override {
    bool is_created = length == callbacks_.header_bytes && callbacks_.new_header(callbacks_.keyring, prefix);
    return is_created ? Status::OK() : Status::IOError("cannot generate a file key", name);
  }

  Status AddCipher(const std::string&, const char*, size_t, bool) override { return Status::NotSupported(); }

  Status CreateCipherStream(const std::string& name, const EnvOptions&, Slice& prefix,
                            std::unique_ptr<BlockAccessCipherStream>* result) override {
    void* cipher = nullptr;
    switch (callbacks_.open_header(callbacks_.keyring, prefix.data(), prefix.size(), &cipher)) {
      case kOk:
        *result = std::make_unique<Stream>(callbacks_, cipher);
        return Status::OK();
      case kDamaged:
        return Status::Corruption("the encryption header is damaged or missing", name);
      default:
        return Status::IOError("the KEYRING is outdated or belongs to another directory, and lacks the key of", name);
    }
  }

 private:
  const TidewaterCallbacks callbacks_;
};

// Corrects the encrypted file system, whose sizes underflow for a torn header and whose LOG is not encrypted.
class Files : public FileSystemWrapper {
 public:
  Files(const std::shared_ptr<FileSystem>& base, const TidewaterCallbacks& callbacks)
      : FileSystemWrapper(NewEncryptedFS(base, std::make_shared<Provider>(callbacks))),
        header_bytes_(callbacks.header_bytes) {}

  const char* Name() const override { return "TidewaterEncryptedFiles"; }

  IOStatus GetFileSize(const std::string& name, const IOOptions& options, uint64_t* size,
                       IODebugContext* debug) override {
    IOStatus status = FileSystem::Default()->GetFileSize(name, options, size, debug);
    if (status.ok()) *size -= std::min(*size, header_bytes_);
    return status;
  }

  // Recovery reopens the last log to truncate it, which would pad a torn header into a damaged one.
  IOStatus ReopenWritableFile(const std::string& name, const FileOptions& options,
                              std::unique_ptr<FSWritableFile>* result, IODebugContext* debug) override {
    uint64_t size = 0;
    if (FileSystem::Default()->GetFileSize(name, options.io_options, &size, debug).ok() && size < header_bytes_) {
      return NewWritableFile(name, options, result, debug);
    }
    return FileSystemWrapper::ReopenWritableFile(name, options, result, debug);
  }

  // The base class implements these two with the other methods of this one.
  IOStatus GetChildrenFileAttributes(const std::string& directory, const IOOptions& options,
                                     std::vector<FileAttributes>* result, IODebugContext* debug) override {
    return FileSystem::GetChildrenFileAttributes(directory, options, result, debug);
  }

  IOStatus NewLogger(const std::string& name, const IOOptions& options, std::shared_ptr<Logger>* result,
                     IODebugContext* debug) override {
    return FileSystem::NewLogger(name, options, result, debug);
  }

 private:
  const uint64_t header_bytes_;
};

}  // namespace

// Takes ownership of the keyring. Without callbacks, files are not encrypted. `rocksdb_env_destroy` frees the result.
extern "C" rocksdb_env_t* tidewater_rocks_env_create(const TidewaterCallbacks* callbacks,
                                                     TidewaterRuntime runtime) noexcept {
  std::shared_ptr<FileSystem> files = std::make_shared<tidewater::CachedTables>(tidewater::NewYieldingFiles(runtime));
  if (callbacks != nullptr) files = std::make_shared<Files>(files, *callbacks);
  return new rocksdb_env_t{NewCompositeEnv(std::make_shared<tidewater::GuardedLogs>(files)).release(), false};
}
