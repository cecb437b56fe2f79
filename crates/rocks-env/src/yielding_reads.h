// Reads table files so that a wait for the disk does not hold a worker thread of the asynchronous runtime.
//
// A read first takes only what is in the page cache. If that is not all, the runtime is told that the thread blocks.
// RocksDB does not reveal the descriptors of its own files, so this replaces them. Only Linux has such a read.

#pragma once

#include <memory>

#include "rocksdb/file_system.h"

// `Runtime` in runtime.rs.
struct TidewaterRuntime {
  bool (*is_in_task)();
  void (*run_blocking)(void (*work)(void*), void* argument);
};

#if defined(__linux__) && defined(__LP64__)

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdint>
#include <string>
#include <system_error>

namespace tidewater {

using namespace rocksdb;

class YieldingFile : public FSRandomAccessFile {
 public:
  YieldingFile(int descriptor, std::string name, TidewaterRuntime runtime)
      : descriptor_(descriptor), name_(std::move(name)), runtime_(runtime) {}

  ~YieldingFile() override { close(descriptor_); }

  IOStatus Read(uint64_t offset, size_t length, const IOOptions&, Slice* result, char* scratch,
                IODebugContext*) const override {
    Request request{descriptor_, offset, length, scratch};
    if (can_probe_.load(std::memory_order_relaxed) && runtime_.is_in_task() && Probe(request)) {
      runtime_.run_blocking(Finish, &request);
    } else {
      Finish(&request);
    }
    *result = Slice(scratch, request.error == 0 ? request.done : 0);
    return request.error == 0 ? IOStatus::OK() : Failure("cannot read", request.error);
  }

  IOStatus Prefetch(uint64_t offset, size_t length, const IOOptions&, IODebugContext*) override {
    return readahead(descriptor_, offset, length) == 0 ? IOStatus::OK() : Failure("cannot read ahead in", errno);
  }

  void Hint(AccessPattern pattern) override {
    static constexpr int kAdvice[] = {POSIX_FADV_NORMAL, POSIX_FADV_RANDOM, POSIX_FADV_SEQUENTIAL, POSIX_FADV_WILLNEED,
                                      POSIX_FADV_DONTNEED};
    posix_fadvise(descriptor_, 0, 0, kAdvice[pattern]);
  }

  IOStatus GetFileSize(uint64_t* size) override {
    struct stat status;
    if (fstat(descriptor_, &status) != 0) return Failure("cannot get the size of", errno);
    *size = status.st_size;
    return IOStatus::OK();
  }

 private:
  // RWF_NOWAIT. Older C libraries have neither this constant nor `preadv2`.
  static constexpr long kNoWait = 8;

  struct Request {
    int descriptor;
    uint64_t offset;
    size_t length;
    char* buffer;
    size_t done = 0;
    int error = 0;
  };

  // Reads what is in the page cache. Returns whether the rest may have to come from the disk.
  bool Probe(Request& request) const {
    iovec buffer{request.buffer, request.length};
    long count = syscall(SYS_preadv2, long{descriptor_}, &buffer, 1L, request.offset, 0L, kNoWait);
    if (count >= 0) {
      request.done = count;
      return request.done < request.length;
    }
    if (errno == EAGAIN) return true;
    // The file system or the kernel lacks the flag. A real error recurs in the ordinary read.
    can_probe_.store(false, std::memory_order_relaxed);
    return false;
  }

  // Reads the rest of a request, or up to the end of the file.
  static void Finish(void* argument) {
    Request& request = *static_cast<Request*>(argument);
    while (request.done < request.length && request.error == 0) {
      size_t done = request.done;
      ssize_t count = pread(request.descriptor, request.buffer + done, request.length - done, request.offset + done);
      if (count == 0) return;
      if (count > 0) {
        request.done += count;
      } else if (errno != EINTR) {
        request.error = errno;
      }
    }
  }

  IOStatus Failure(const char* action, int error) const {
    return IOStatus::IOError(std::string(action) + " " + name_, std::generic_category().message(error));
  }

  const int descriptor_;
  const std::string name_;
  const TidewaterRuntime runtime_;
  mutable std::atomic<bool> can_probe_{true};
};

class YieldingFiles : public FileSystemWrapper {
 public:
  explicit YieldingFiles(TidewaterRuntime runtime) : FileSystemWrapper(FileSystem::Default()), runtime_(runtime) {}

  const char* Name() const override { return "TidewaterYieldingFiles"; }

  IOStatus NewRandomAccessFile(const std::string& name, const FileOptions& options,
                               std::unique_ptr<FSRandomAccessFile>* result, IODebugContext* debug) override {
    int descriptor = options.use_direct_reads || options.use_mmap_reads ? -1 : open(name.c_str(), O_RDONLY | O_CLOEXEC);
    // After a failure too, because RocksDB distinguishes the errors of its own file system.
    if (descriptor < 0) return target()->NewRandomAccessFile(name, options, result, debug);
    *result = std::make_unique<YieldingFile>(descriptor, name, runtime_);
    return IOStatus::OK();
  }

 private:
  const TidewaterRuntime runtime_;
};

inline std::shared_ptr<FileSystem> NewYieldingFiles(TidewaterRuntime runtime) {
  return std::make_shared<YieldingFiles>(runtime);
}

}  // namespace tidewater

#else

namespace tidewater {

inline std::shared_ptr<rocksdb::FileSystem> NewYieldingFiles(TidewaterRuntime) {
  return rocksdb::FileSystem::Default();
}

}  // namespace tidewater

#endif
