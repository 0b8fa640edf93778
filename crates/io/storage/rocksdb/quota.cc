// An environment in which an exceeded disk quota is a full disk. quota.rs wraps it.
//
// RocksDB reports only ENOSPC as NoSpace, from which it recovers by itself. After any other failure of a flush or
// a compaction, including EDQUOT, it rejects writes until it is reopened.

#include <rocksdb/env.h>
#include <rocksdb/file_system.h>
#include <rocksdb/utilities/object_registry.h>

#include <cerrno>
#include <cstring>

using namespace rocksdb;

namespace {

// A status has no error number, but its message ends with that number's text.
IOStatus translate(IOStatus status) {
    if (!status.IsIOError() || !status.getState() || !Slice(status.getState()).ends_with(strerror(EDQUOT))) {
        return status;
    }
    IOStatus full = IOStatus::NoSpace(status.getState());
    full.SetRetryable(true); // as for ENOSPC in env/io_posix.cc
    return full;
}

class QuotaFile final : public FSWritableFileOwnerWrapper {
public:
    using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;

    IOStatus Append(const Slice& data, const IOOptions& options, IODebugContext* debug) override {
        return translate(target()->Append(data, options, debug));
    }
    IOStatus Append(const Slice& data, const IOOptions& options, const DataVerificationInfo& checksum,
                    IODebugContext* debug) override {
        return translate(target()->Append(data, options, checksum, debug));
    }
    // A network file system may report the quota only when the data is synced or the file is closed.
    IOStatus RangeSync(uint64_t offset, uint64_t length, const IOOptions& options, IODebugContext* debug) override {
        return translate(target()->RangeSync(offset, length, options, debug));
    }
    IOStatus Sync(const IOOptions& options, IODebugContext* debug) override {
        return translate(target()->Sync(options, debug));
    }
    IOStatus Fsync(const IOOptions& options, IODebugContext* debug) override {
        return translate(target()->Fsync(options, debug));
    }
    IOStatus Close(const IOOptions& options, IODebugContext* debug) override {
        return translate(target()->Close(options, debug));
    }
};

class QuotaDirectory final : public FSDirectoryWrapper {
public:
    using FSDirectoryWrapper::FSDirectoryWrapper;

    IOStatus Fsync(const IOOptions& options, IODebugContext* debug) override {
        return translate(FSDirectoryWrapper::Fsync(options, debug));
    }
    IOStatus FsyncWithDirOptions(const IOOptions& options, IODebugContext* debug, const DirFsyncOptions& reason) override {
        return translate(FSDirectoryWrapper::FsyncWithDirOptions(options, debug, reason));
    }
};

// Replaces the object that an operation has opened with its wrapper.
template <typename Wrapper, typename Opened>
IOStatus wrap(IOStatus status, std::unique_ptr<Opened>* opened) {
    if (status.ok()) {
        *opened = std::make_unique<Wrapper>(std::move(*opened));
    }
    return translate(std::move(status));
}

// Covers the operations that need space, except those for direct I/O and the WAL, which Quorate does not use.
class QuotaFileSystem final : public FileSystemWrapper {
public:
    QuotaFileSystem() : FileSystemWrapper(FileSystem::Default()) {}
    const char* Name() const override { return "QuotaFileSystem"; }

    IOStatus NewWritableFile(const std::string& path, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                             IODebugContext* debug) override {
        return wrap<QuotaFile>(target()->NewWritableFile(path, options, file, debug), file);
    }
    IOStatus ReopenWritableFile(const std::string& path, const FileOptions& options,
                                std::unique_ptr<FSWritableFile>* file, IODebugContext* debug) override {
        return wrap<QuotaFile>(target()->ReopenWritableFile(path, options, file, debug), file);
    }
    IOStatus NewDirectory(const std::string& path, const IOOptions& options, std::unique_ptr<FSDirectory>* directory,
                          IODebugContext* debug) override {
        return wrap<QuotaDirectory>(target()->NewDirectory(path, options, directory, debug), directory);
    }
    IOStatus NewLogger(const std::string& path, const IOOptions& options, std::shared_ptr<Logger>* logger,
                       IODebugContext* debug) override {
        return translate(target()->NewLogger(path, options, logger, debug));
    }
    IOStatus CreateDir(const std::string& path, const IOOptions& options, IODebugContext* debug) override {
        return translate(target()->CreateDir(path, options, debug));
    }
    IOStatus CreateDirIfMissing(const std::string& path, const IOOptions& options, IODebugContext* debug) override {
        return translate(target()->CreateDirIfMissing(path, options, debug));
    }
    IOStatus RenameFile(const std::string& from, const std::string& to, const IOOptions& options,
                        IODebugContext* debug) override {
        return translate(target()->RenameFile(from, to, options, debug));
    }
    IOStatus LinkFile(const std::string& from, const std::string& to, const IOOptions& options,
                      IODebugContext* debug) override {
        return translate(target()->LinkFile(from, to, options, debug));
    }
};

} // namespace

// encryption.cc builds on this file system.
std::shared_ptr<FileSystem> quorate_quota_file_system() {
    return std::make_shared<QuotaFileSystem>();
}

extern "C" void quorate_register_quota_environment(const char* name) noexcept {
    // Never destroyed, because background threads may use it until the process ends.
    static Env* const environment = NewCompositeEnv(quorate_quota_file_system()).release();
    ObjectLibrary::Default()->AddFactory<Env>(
        name, [](const std::string&, std::unique_ptr<Env>*, std::string*) { return environment; });
}
