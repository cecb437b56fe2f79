// Keeps a damaged record header from hanging RocksDB's log reader.
//
// If a header in an ordinary log has one of the types of recycled logs, `log::Reader::ReadPhysicalRecord` reports a bad
// record without consuming it, and its caller retries forever. Tidewater never recycles logs, so such a header is
// garbage. The guard gives it an unused type while it is read, and RocksDB then finds the checksum mismatch.

#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "rocksdb/file_system.h"

namespace tidewater {

using namespace rocksdb;

class GuardedLog : public FSSequentialFileOwnerWrapper {
 public:
  using FSSequentialFileOwnerWrapper::FSSequentialFileOwnerWrapper;

  IOStatus Read(size_t length, const IOOptions& options, Slice* result, char* scratch, IODebugContext* debug) override {
    IOStatus status = target()->Read(length, options, result, scratch, debug);
    // Only the log reader reads block by block. Copies of the file must remain exact.
    is_log_reader_ &= length == kBlockBytes;
    if (status.ok() && is_log_reader_ && result->data() == scratch) {
      Guard(reinterpret_cast<uint8_t*>(scratch), result->size());
    }
    return status;
  }

 private:
  // These follow RocksDB's db/log_format.h, which is not a public header.
  static constexpr size_t kBlockBytes = 32768;
  static constexpr size_t kHeaderBytes = 7;
  static constexpr uint8_t kUnusedType = 0x7f;

  static bool IsRecyclable(uint8_t type) { return (type >= 5 && type <= 8) || type == 11 || type == 131; }

  // A header is a checksum of four bytes, a length of two, and the type. No record crosses the end of a block.
  static void Guard(uint8_t* block, size_t size) {
    for (size_t at = 0; at + kHeaderBytes <= size; at += kHeaderBytes + (block[at + 4] | block[at + 5] << 8)) {
      if (IsRecyclable(block[at + 6])) block[at + 6] = kUnusedType;
    }
  }

  bool is_log_reader_ = true;
};

// Guards write-ahead logs and manifests, which have the same format.
class GuardedLogs : public FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;

  const char* Name() const override { return "TidewaterGuardedLogs"; }

  IOStatus NewSequentialFile(const std::string& path, const FileOptions& options,
                             std::unique_ptr<FSSequentialFile>* result, IODebugContext* debug) override {
    IOStatus status = target()->NewSequentialFile(path, options, result, debug);
    const std::string name = path.substr(path.find_last_of('/') + 1);
    if (status.ok() && (name.ends_with(".log") || name.starts_with("MANIFEST-"))) {
      *result = std::make_unique<GuardedLog>(std::move(*result));
    }
    return status;
  }
};

}  // namespace tidewater
