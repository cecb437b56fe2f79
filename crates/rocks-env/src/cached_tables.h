// Keeps the tables that are written for ingestion in the page cache.
//
// `SstFileWriter` evicts its file after each megabyte, and the C API cannot turn that off. A large commit reads its
// files of locks again within seconds, and the next statement reads the versions.

#pragma once

#include <memory>
#include <string>

#include "rocksdb/file_system.h"

namespace tidewater {

using namespace rocksdb;

class CachedTable : public FSWritableFileOwnerWrapper {
 public:
  using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;

  // Like the eviction, this starts writing the pages, so that little is left for the final sync.
  IOStatus InvalidateCache(size_t offset, size_t length) override {
    return target()->RangeSync(offset, length, IOOptions(), nullptr);
  }
};

class CachedTables : public FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;

  const char* Name() const override { return "TidewaterCachedTables"; }

  IOStatus NewWritableFile(const std::string& path, const FileOptions& options, std::unique_ptr<FSWritableFile>* result,
                           IODebugContext* debug) override {
    IOStatus status = target()->NewWritableFile(path, options, result, debug);
    if (status.ok() && path.ends_with(".sst")) *result = std::make_unique<CachedTable>(std::move(*result));
    return status;
  }
};

}  // namespace tidewater
