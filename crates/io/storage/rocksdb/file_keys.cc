// Lists the keys of one SST file, including those of deletions. RocksDB's C interface cannot read a single file.

#include <rocksdb/env.h>
#include <rocksdb/iterator.h>
#include <rocksdb/sst_file_reader.h>
#include <rocksdb/table.h>

using namespace rocksdb;

// The end of the first internal key of a user key: the type of a value and the largest sequence number.
static const char TRAILER[8] = {1, '\xff', '\xff', '\xff', '\xff', '\xff', '\xff', '\xff'};

struct FileKeys {
    SstFileReader reader;
    std::unique_ptr<Iterator> cursor;
    bool has_yielded = false;

    explicit FileKeys(const Options& options) : reader(options) {}
};

extern "C" {

FileKeys* quorate_file_keys_open(const char* path, size_t length, Env* environment) {
    BlockBasedTableOptions blocks;
    blocks.no_block_cache = true;
    Options options;
    options.env = environment ? environment : Env::Default();
    options.table_factory.reset(NewBlockBasedTableFactory(blocks));
    auto file = std::make_unique<FileKeys>(options);
    const bool is_open = file->reader.Open(std::string(path, length)).ok() && file->reader.GetTableProperties();
    return is_open ? file.release() : nullptr;
}

void quorate_file_keys_close(FileKeys* file) {
    delete file;
}

bool quorate_file_keys_has_range_deletions(const FileKeys* file) {
    return file->reader.GetTableProperties()->num_range_deletions > 0;
}

bool quorate_file_keys_failed(const FileKeys* file) {
    return !file->cursor || !file->cursor->status().ok();
}

void quorate_file_keys_seek(FileKeys* file, const char* key, size_t length) {
    // An iterator may keep the error of its last block.
    file->cursor = file->reader.NewTableIterator();
    file->has_yielded = false;
    if (file->cursor) {
        file->cursor->Seek(std::string(key, length).append(TRAILER, sizeof TRAILER));
    }
}

const char* quorate_file_keys_next(FileKeys* file, size_t* key_length, size_t* value_length) {
    Iterator* cursor = file->cursor.get();
    if (cursor && cursor->Valid() && file->has_yielded) {
        cursor->Next();
    }
    if (!cursor || !cursor->Valid()) {
        return nullptr;
    }
    if (cursor->key().size() < sizeof TRAILER) {
        file->cursor.reset();
        return nullptr;
    }
    file->has_yielded = true;
    *key_length = cursor->key().size() - sizeof TRAILER;
    *value_length = cursor->value().size();
    return cursor->key().data();
}
}
