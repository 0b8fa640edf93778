// The operations on SST files that RocksDB's C interface lacks. sst.rs wraps them.

#include <rocksdb/cache.h>
#include <rocksdb/env.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/sst_file_reader.h>
#include <rocksdb/table.h>
#include <rocksdb/table_properties.h>
#include <rocksdb/utilities/object_registry.h>

using namespace rocksdb;

// Copies bytes to a buffer of the side that supplied the function.
using Output = void (*)(void* buffer, const char* bytes, size_t length);

struct CollectorCallbacks {
    const char* name;
    void* (*create)();
    void (*add)(void* state, const char* key, size_t key_length, const char* value, size_t value_length, bool is_delete);
    void (*finish)(void* state, Output output, void* buffer);
    void (*destroy)(void* state);
};

namespace {

class Collector final : public TablePropertiesCollector {
public:
    explicit Collector(CollectorCallbacks callbacks) : callbacks_(callbacks), state_(callbacks.create()) {}
    ~Collector() override { callbacks_.destroy(state_); }

    Status AddUserKey(const Slice& key, const Slice& value, EntryType type, SequenceNumber, uint64_t) override {
        if (type == kEntryPut || type == kEntryMerge || type == kEntryDelete) {
            callbacks_.add(state_, key.data(), key.size(), value.data(), value.size(), type == kEntryDelete);
        }
        return Status::OK();
    }

    Status Finish(UserCollectedProperties* properties) override {
        const Output assign = [](void* buffer, const char* bytes, size_t length) {
            static_cast<std::string*>(buffer)->assign(bytes, length);
        };
        callbacks_.finish(state_, assign, &(*properties)[Name()]);
        return Status::OK();
    }

    // RocksDB would log these.
    UserCollectedProperties GetReadableProperties() const override { return {}; }
    const char* Name() const override { return callbacks_.name; }

private:
    CollectorCallbacks callbacks_;
    void* state_;
};

class Factory final : public TablePropertiesCollectorFactory {
public:
    explicit Factory(CollectorCallbacks callbacks) : callbacks_(callbacks) {}
    TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new Collector(callbacks_); }
    const char* Name() const override { return callbacks_.name; }

private:
    CollectorCallbacks callbacks_;
};

// A reader has a cache of its own, so a cached block cannot hide a corrupt one.
Options reader_options(Env* environment, bool reads_filter) {
    BlockBasedTableOptions table;
    table.block_cache = NewLRUCache(1 << 20, 0);
    if (reads_filter) {
        table.filter_policy.reset(NewBloomFilterPolicy(10));
    }
    Options options;
    options.env = environment ? environment : Env::Default();
    options.table_factory.reset(NewBlockBasedTableFactory(table));
    return options;
}

bool report(const Status& status, Output output, void* buffer) {
    if (!status.ok()) {
        const std::string message = status.ToString();
        output(buffer, message.data(), message.size());
    }
    return status.ok();
}

}  // namespace

extern "C" void quorate_register_collector(CollectorCallbacks callbacks) noexcept {
    ObjectLibrary::Default()->AddFactory<TablePropertiesCollectorFactory>(
        callbacks.name,
        [callbacks](const std::string&, std::unique_ptr<TablePropertiesCollectorFactory>* owner, std::string*) {
            owner->reset(new Factory(callbacks));
            return owner->get();
        });
}

extern "C" bool quorate_read_property(const char* path, Env* environment, const char* name, Output output,
                                      void* buffer) noexcept {
    SstFileReader reader(reader_options(environment, false));
    const Status status = reader.Open(path);
    if (status.ok()) {
        const auto properties = reader.GetTableProperties();
        const auto found = properties->user_collected_properties.find(name);
        if (found != properties->user_collected_properties.end()) {
            output(buffer, found->second.data(), found->second.size());
        }
    }
    return report(status, output, buffer);
}

extern "C" bool quorate_verify_file(const char* path, Env* environment, Output output, void* buffer) noexcept {
    // VerifyChecksum skips the partitions of the filter, but opening reads them.
    SstFileReader reader(reader_options(environment, true));
    const Status status = reader.Open(path);
    return report(status.ok() ? reader.VerifyChecksum() : status, output, buffer);
}
