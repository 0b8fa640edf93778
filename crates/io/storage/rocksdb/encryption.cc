// An environment that encrypts the contents of all files. encryption.rs wraps it, and supplies the cipher.
//
//   file = header (32) · contents, encrypted by their offsets
//
// RocksDB's own EncryptedEnv writes its prefix when a file is created, and does not sync it. Each database has an
// empty WAL, so a power failure could leave half a prefix that prevents the next start. Here, an empty file has no
// header.
//
// The file classes do not derive from RocksDB's wrappers. A method that a new RocksDB adds would bypass the cipher.

#include <rocksdb/env.h>
#include <rocksdb/file_system.h>
#include <rocksdb/utilities/object_registry.h>

#include <algorithm>
#include <cstring>

using namespace rocksdb;

// Defined in quota.cc.
std::shared_ptr<FileSystem> quorate_quota_file_system();

struct CipherCallbacks {
    const void* cipher;
    // Fills the header of a new file, and returns its key stream.
    void* (*create)(const void* cipher, char* header);
    // Returns the key stream of an existing file, or null if its header is invalid.
    void* (*open)(const void* cipher, const char* header);
    void (*apply)(const void* stream, uint64_t offset, char* bytes, size_t length);
    void (*destroy)(void* stream);
};

namespace {

constexpr size_t HEADER_BYTES = 32;
// The most that a write copies at a time.
constexpr size_t PIECE_BYTES = 256 << 10;
// A record of a MANIFEST begins with a checksum (4), its length (2, little-endian) and a type (1).
constexpr size_t RECORD_HEADER_BYTES = 7;

class KeyStream {
public:
    KeyStream(const CipherCallbacks& callbacks, void* stream) : apply_(callbacks.apply), stream_(stream, callbacks.destroy) {}
    explicit operator bool() const { return stream_ != nullptr; }

    void apply(uint64_t offset, char* bytes, size_t length) const {
        if (length > 0) {
            apply_(stream_.get(), offset, bytes, length);
        }
    }

private:
    decltype(CipherCallbacks::apply) apply_;
    std::unique_ptr<void, decltype(CipherCallbacks::destroy)> stream_;
};

// A file may return its own memory, which must not be decrypted in place.
void move_to_scratch(Slice* result, char* scratch) {
    if (result->data() != scratch && !result->empty()) {
        std::memmove(scratch, result->data(), result->size());
        *result = Slice(scratch, result->size());
    }
}

// A power failure can leave zeros in place of an unsynced append. RocksDB skips them at the end of a MANIFEST, but would
// take their decryption for a corrupt record. It reads that file in blocks, each of which begins with a record.
void decrypt_keeping_unwritten_zeros(const KeyStream& stream, uint64_t offset, char* bytes, size_t length) {
    size_t zeros_start = length;
    while (zeros_start > 0 && bytes[zeros_start - 1] == 0) {
        zeros_start--;
    }
    stream.apply(offset, bytes, length);
    // Ciphertext does not have so many zeros in a row, and RocksDB ignores less than a header at the end.
    if (length - zeros_start < RECORD_HEADER_BYTES) {
        return;
    }
    // The ciphertext of the last record may itself end in a zero, so only the lengths tell where it ends.
    size_t end = 0;
    while (end < zeros_start) {
        end += RECORD_HEADER_BYTES + uint8_t(bytes[end + 4]) + 256 * uint8_t(bytes[end + 5]);
    }
    if (end < length) {
        std::memset(bytes + end, 0, length - end);
    }
}

class SequentialReader final : public FSSequentialFile {
public:
    // Without a key stream, the file reads as empty.
    SequentialReader(std::unique_ptr<FSSequentialFile> file, KeyStream stream)
        : file_(std::move(file)), stream_(std::move(stream)) {}

    IOStatus Read(size_t length, const IOOptions& options, Slice* result, char* scratch, IODebugContext* debug) override {
        *result = Slice();
        if (!stream_) {
            return IOStatus::OK();
        }
        IOStatus status = file_->Read(length, options, result, scratch, debug);
        if (!status.ok()) {
            *result = Slice();
            return status;
        }
        move_to_scratch(result, scratch);
        decrypt_keeping_unwritten_zeros(stream_, offset_, scratch, result->size());
        offset_ += result->size();
        return status;
    }

    IOStatus Skip(uint64_t length) override {
        offset_ += length;
        return file_->Skip(length);
    }

private:
    std::unique_ptr<FSSequentialFile> file_;
    KeyStream stream_;
    uint64_t offset_ = 0;
};

class RandomReader final : public FSRandomAccessFile {
public:
    RandomReader(std::unique_ptr<FSRandomAccessFile> file, KeyStream stream)
        : file_(std::move(file)), stream_(std::move(stream)) {}

    IOStatus Read(uint64_t offset, size_t length, const IOOptions& options, Slice* result, char* scratch,
                  IODebugContext* debug) const override {
        IOStatus status = file_->Read(HEADER_BYTES + offset, length, options, result, scratch, debug);
        if (status.ok()) {
            move_to_scratch(result, scratch);
            stream_.apply(offset, scratch, result->size());
        }
        return status;
    }

    IOStatus GetFileSize(uint64_t* size) override {
        IOStatus status = file_->GetFileSize(size);
        if (status.ok()) {
            *size -= std::min<uint64_t>(*size, HEADER_BYTES);
        }
        return status;
    }

    IOStatus Prefetch(uint64_t offset, size_t length, const IOOptions& options, IODebugContext* debug) override {
        return file_->Prefetch(HEADER_BYTES + offset, length, options, debug);
    }
    IOStatus InvalidateCache(size_t offset, size_t length) override {
        return file_->InvalidateCache(HEADER_BYTES + offset, length);
    }
    void Hint(AccessPattern pattern) override { file_->Hint(pattern); }

private:
    std::unique_ptr<FSRandomAccessFile> file_;
    KeyStream stream_;
};

// Only appends, so no offset is encrypted twice.
class Writer final : public FSWritableFile {
public:
    Writer(std::unique_ptr<FSWritableFile> file, const CipherCallbacks& callbacks)
        : file_(std::move(file)), stream_(callbacks, callbacks.create(callbacks.cipher, header_)) {}

    using FSWritableFile::Append;
    IOStatus Append(const Slice& data, const IOOptions& options, IODebugContext* debug) override {
        std::string piece;
        // After a failure, the length of the file is unknown, and so is the offset of further bytes.
        for (size_t done = 0; done < data.size() && status_.ok();) {
            const size_t start = size_ == 0 ? HEADER_BYTES : 0;
            const size_t length = std::min(data.size() - done, PIECE_BYTES);
            piece.assign(header_, start).append(data.data() + done, length);
            stream_.apply(size_, piece.data() + start, length);
            status_ = file_->Append(piece, options, debug);
            size_ += length;
            done += length;
        }
        return status_;
    }

    IOStatus Truncate(uint64_t, const IOOptions&, IODebugContext*) override {
        return IOStatus::NotSupported("an encrypted file cannot be truncated");
    }
    IOStatus RangeSync(uint64_t offset, uint64_t length, const IOOptions& options, IODebugContext* debug) override {
        // RocksDB passes whole pages, and stays well behind the end. Adding the header would sync some pages twice.
        return file_->RangeSync(offset, length, options, debug);
    }
    IOStatus InvalidateCache(size_t offset, size_t length) override { return file_->InvalidateCache(offset, length); }
    uint64_t GetFileSize(const IOOptions&, IODebugContext*) override { return size_; }
    IOStatus Flush(const IOOptions& options, IODebugContext* debug) override { return file_->Flush(options, debug); }
    IOStatus Sync(const IOOptions& options, IODebugContext* debug) override { return file_->Sync(options, debug); }
    IOStatus Fsync(const IOOptions& options, IODebugContext* debug) override { return file_->Fsync(options, debug); }
    IOStatus Close(const IOOptions& options, IODebugContext* debug) override { return file_->Close(options, debug); }
    bool IsSyncThreadSafe() const override { return file_->IsSyncThreadSafe(); }

private:
    std::unique_ptr<FSWritableFile> file_;
    char header_[HEADER_BYTES];
    KeyStream stream_;
    uint64_t size_ = 0;
    IOStatus status_;
};

// RocksDB's own logger would write keys to the file LOG, without passing through the file system's wrapper.
class SilentLogger final : public Logger {
public:
    using Logger::Logv;
    void Logv(const char*, va_list) override {}
};

// The text has the form in which RocksDB reports a corrupt file, from which the engine takes the file's name.
IOStatus invalid_header(const std::string& path) {
    return IOStatus::Corruption("the encryption header is invalid", path);
}

// RocksDB needs neither file to open a database. The WAL holds no rows, and its only record may be torn.
bool is_dispensable(const std::string& path) {
    return path.ends_with(".log") || path.ends_with("/IDENTITY");
}

class EncryptingFileSystem final : public FileSystemWrapper {
public:
    explicit EncryptingFileSystem(CipherCallbacks callbacks)
        : FileSystemWrapper(quorate_quota_file_system()), callbacks_(callbacks) {}
    const char* Name() const override { return "EncryptingFileSystem"; }

    IOStatus NewSequentialFile(const std::string& path, const FileOptions& options,
                               std::unique_ptr<FSSequentialFile>* result, IODebugContext* debug) override {
        std::unique_ptr<FSSequentialFile> file;
        char buffer[HEADER_BYTES];
        Slice header;
        IOStatus status = target()->NewSequentialFile(path, options, &file, debug);
        if (status.ok()) {
            status = file->Read(HEADER_BYTES, options.io_options, &header, buffer, debug);
        }
        if (!status.ok()) {
            return status;
        }
        KeyStream stream = open(header);
        if (!stream && !header.empty() && !is_dispensable(path)) {
            return invalid_header(path);
        }
        *result = std::make_unique<SequentialReader>(std::move(file), std::move(stream));
        return status;
    }

    IOStatus NewRandomAccessFile(const std::string& path, const FileOptions& options,
                                 std::unique_ptr<FSRandomAccessFile>* result, IODebugContext* debug) override {
        std::unique_ptr<FSRandomAccessFile> file;
        char buffer[HEADER_BYTES];
        Slice header;
        IOStatus status = target()->NewRandomAccessFile(path, options, &file, debug);
        if (status.ok()) {
            status = file->Read(0, HEADER_BYTES, options.io_options, &header, buffer, debug);
        }
        if (!status.ok()) {
            return status;
        }
        KeyStream stream = open(header);
        if (!stream) {
            return invalid_header(path);
        }
        *result = std::make_unique<RandomReader>(std::move(file), std::move(stream));
        return status;
    }

    IOStatus NewWritableFile(const std::string& path, const FileOptions& options, std::unique_ptr<FSWritableFile>* result,
                             IODebugContext* debug) override {
        std::unique_ptr<FSWritableFile> file;
        IOStatus status = target()->NewWritableFile(path, options, &file, debug);
        if (status.ok()) {
            *result = std::make_unique<Writer>(std::move(file), callbacks_);
        }
        return status;
    }

    IOStatus GetFileSize(const std::string& path, const IOOptions& options, uint64_t* size, IODebugContext* debug) override {
        IOStatus status = target()->GetFileSize(path, options, size, debug);
        if (status.ok()) {
            *size -= std::min<uint64_t>(*size, HEADER_BYTES);
        }
        return status;
    }

    IOStatus GetChildrenFileAttributes(const std::string& path, const IOOptions& options,
                                       std::vector<FileAttributes>* result, IODebugContext* debug) override {
        // The base class asks GetFileSize above.
        return FileSystem::GetChildrenFileAttributes(path, options, result, debug);
    }

    IOStatus NewLogger(const std::string&, const IOOptions&, std::shared_ptr<Logger>* result, IODebugContext*) override {
        *result = std::make_shared<SilentLogger>();
        return IOStatus::OK();
    }

    // These would bypass the cipher, or write an offset twice. With Quorate's options, RocksDB only tries to reopen the
    // last WAL in order to trim it, and accepts this answer.
    IOStatus ReopenWritableFile(const std::string& path, const FileOptions&, std::unique_ptr<FSWritableFile>*,
                                IODebugContext*) override {
        return unsupported(path);
    }
    IOStatus ReuseWritableFile(const std::string& path, const std::string&, const FileOptions&,
                               std::unique_ptr<FSWritableFile>*, IODebugContext*) override {
        return unsupported(path);
    }
    IOStatus NewRandomRWFile(const std::string& path, const FileOptions&, std::unique_ptr<FSRandomRWFile>*,
                             IODebugContext*) override {
        return unsupported(path);
    }
    IOStatus NewMemoryMappedFileBuffer(const std::string& path, std::unique_ptr<MemoryMappedFileBuffer>*) override {
        return unsupported(path);
    }
    IOStatus Truncate(const std::string& path, size_t, const IOOptions&, IODebugContext*) override {
        return unsupported(path);
    }

    // Asynchronous reads would hand their buffers to the kernel.
    void SupportedOps(int64_t& operations) override {
        target()->SupportedOps(operations);
        operations &= int64_t(1) << FSSupportedOps::kFSPrefetch;
    }

private:
    static IOStatus unsupported(const std::string& path) {
        return IOStatus::NotSupported("an encrypted file can only be written once, in order", path);
    }

    KeyStream open(const Slice& header) const {
        const bool is_whole = header.size() == HEADER_BYTES;
        return KeyStream(callbacks_, is_whole ? callbacks_.open(callbacks_.cipher, header.data()) : nullptr);
    }

    CipherCallbacks callbacks_;
};

} // namespace

extern "C" Env* quorate_register_encrypted_environment(const char* name, CipherCallbacks callbacks) noexcept {
    // Never destroyed, because background threads may use it until the process ends.
    Env* const environment = NewCompositeEnv(std::make_shared<EncryptingFileSystem>(callbacks)).release();
    ObjectLibrary::Default()->AddFactory<Env>(
        name, [environment](const std::string&, std::unique_ptr<Env>*, std::string*) { return environment; });
    return environment;
}
