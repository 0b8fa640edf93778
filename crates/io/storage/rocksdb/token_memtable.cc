// A memtable for keys that begin with a token. token_memtable.rs wraps it, and decision 93 gives the reasons.
//
// It is a skip list with a directory. The first bits of a key select a bucket of the directory, and a search starts at
// that bucket's own head links. Tokens are hashes, so a bucket holds few partitions. Keys with a common prefix, such as
// index entries, share a bucket, in which a search costs as much as in any skip list.
//
// Level 0 links all entries in both directions, so a step of an iterator needs no directory. An upper level is complete
// only within each bucket: its last link there is null, or leads to a later bucket.
//
// A new memtable has one bucket. As partitions are added, the writer builds larger directories over the same nodes.
//
// One thread writes at a time, and readers take no lock. Nothing is ever unlinked or freed, every link leads to a later
// key (or an earlier one, for `previous`), and everything is initialized before a release store makes it reachable. A
// reader therefore finds all entries that were inserted before its operation began, in order. It may find or miss a
// concurrent one, which RocksDB hides by its sequence number. That includes all entries that an outdated directory lacks.

#include <rocksdb/memtablerep.h>
#include <rocksdb/utilities/object_registry.h>

// RocksDB does not install these two headers, although a memtable needs them. They come from its source.
#include <rocksdb/db/lookup_key.h>
#include <rocksdb/memory/allocator.h>

#include <algorithm>
#include <atomic>
#include <bit>
#include <cstring>
#include <memory>

using namespace rocksdb;

namespace {

static_assert(std::endian::native == std::endian::little);

constexpr auto relaxed = std::memory_order_relaxed;
constexpr auto acquire = std::memory_order_acquire;
constexpr auto release = std::memory_order_release;

// Each level has a quarter of the nodes of the one below, so these levels suffice for 16 million entries in a bucket.
constexpr int LEVELS = 12;
// The levels whose head links are in the bucket itself. Most buckets need no others.
constexpr int LOW_LEVELS = 3;
// The sizes of the directories after the first, as the number of key bits that select a bucket.
constexpr int BITS_MIN = 5, BITS_STEP = 3, BITS_MAX = 14;
// A directory is built when it would have this many tokens for each bucket. It then takes 16 bytes for each token.
constexpr size_t TOKENS_PER_BUCKET = 2;
// A memtable with this many entries remembers the last node of each of these many tokens, in 64 KiB.
constexpr size_t RECENT_FROM_ENTRIES = 16384, RECENT_TOKENS = 4096;
// An internal key is a user key, followed by a sequence number and a type.
constexpr size_t TRAILER_BYTES = 8;

uint64_t load_word(const char* bytes) {
    uint64_t word;
    std::memcpy(&word, bytes, sizeof word);
    return word;
}

// Returns the internal key of an entry, which begins with the key's length as a varint.
Slice key_of(const char* entry) {
    uint32_t length = 0;
    for (int shift = 0;; shift += 7) {
        const uint8_t byte = *entry++;
        length |= uint32_t(byte & 0x7f) << shift;
        if (byte < 0x80) {
            return Slice(entry, length);
        }
    }
}

// Returns the first eight bytes of the user key, padded with zeros. A later key never has a smaller token.
uint64_t token_of(Slice key) {
    const size_t length = key.size() - TRAILER_BYTES;
    // The trailer makes eight bytes readable even in a shorter key.
    const uint64_t token = __builtin_bswap64(load_word(key.data()));
    return length >= sizeof token ? token : token & ~(~uint64_t(0) >> 8 * length);
}

// The order of RocksDB's default comparator: by the bytes of the user key, and then by descending sequence number.
bool is_less(Slice left, Slice right) {
    const size_t left_length = left.size() - TRAILER_BYTES;
    const size_t right_length = right.size() - TRAILER_BYTES;
    const size_t common = std::min(left_length, right_length);
    for (size_t at = 0; at < common; at += sizeof(uint64_t)) {
        // The last word may reach into the trailers, so a difference there does not count.
        const uint64_t difference = load_word(left.data() + at) ^ load_word(right.data() + at);
        if (difference != 0) {
            const size_t first = at + std::countr_zero(difference) / 8;
            if (first < common) {
                return uint8_t(left[first]) < uint8_t(right[first]);
            }
        }
    }
    if (left_length != right_length) {
        return left_length < right_length;
    }
    return load_word(left.data() + common) >> 8 > load_word(right.data() + common) >> 8;
}

struct Node;
using Link = std::atomic<Node*>;

// The links of the upper levels precede a node in memory, and its entry follows it.
struct Node {
    Link next;
    Link previous;

    Link& link(int level) { return *reinterpret_cast<Link*>(reinterpret_cast<char*>(this) - level * sizeof(Link)); }
    char* entry() { return reinterpret_cast<char*>(this + 1); }
    Slice key() { return key_of(entry()); }
};

// For each level, the last node of a bucket before some key, or null if there is none.
using Path = Node* [LEVELS];

// The head links of one range of tokens. Each is null, or leads to a node of this bucket.
struct Bucket {
    Link low[LOW_LEVELS] = {};
    std::atomic<Link*> high = nullptr;

    int levels() const { return high.load(acquire) ? LEVELS : LOW_LEVELS; }

    // Returns a link of a node, or the head link if the node is null.
    Link& link(Node* node, int level) {
        if (node) {
            return node->link(level);
        }
        return level < LOW_LEVELS ? low[level] : high.load(acquire)[level - LOW_LEVELS];
    }

    // Returns the first node that is not before `key`, which may be in a later bucket, or null if this bucket is empty or
    // no such node exists. Starts at `node`, on the highest of the lowest `levels` levels, and records those in `path`.
    Node* search(Slice key, Node* node, int levels, Node** path) {
        Node* bound = nullptr;
        for (int level = levels - 1; level >= 0; level--) {
            Node* next = link(node, level).load(acquire);
            while (next && next != bound && is_less(next->key(), key)) {
                node = next;
                next = node->link(level).load(acquire);
            }
            bound = next;
            if (path) {
                path[level] = node;
            }
        }
        return bound;
    }
};

struct Directory {
    int bits;
    Bucket* buckets;
    // A bit for each bucket, which is set after its first node was linked.
    std::atomic<uint64_t>* occupied;

    size_t size() const { return size_t(1) << bits; }
    size_t words() const { return (size() + 63) / 64; }
    // Shifts twice, because a shift by 64 is undefined.
    size_t index_of(Slice key) const { return token_of(key) >> 1 >> (63 - bits); }

    void mark_occupied(size_t index) const {
        std::atomic<uint64_t>& word = occupied[index / 64];
        word.store(word.load(relaxed) | uint64_t(1) << index % 64, release);
    }

    // Returns the first node of the buckets from `index` on.
    Node* first_from(size_t index) const {
        uint64_t mask = ~uint64_t(0) << index % 64;
        for (size_t word = index / 64; word < words(); word++, mask = ~uint64_t(0)) {
            if (const uint64_t candidates = occupied[word].load(acquire) & mask) {
                return buckets[word * 64 + std::countr_zero(candidates)].low[0].load(acquire);
            }
        }
        return nullptr;
    }

    // Returns the first node that is not before `key`.
    Node* seek(Slice key) const {
        const size_t index = index_of(key);
        Bucket& bucket = buckets[index];
        if (!bucket.low[0].load(acquire)) {
            return first_from(index + 1);
        }
        return bucket.search(key, nullptr, bucket.levels(), nullptr);
    }
};

// The node that was last inserted with a token.
struct Recent {
    uint64_t token = 0;
    Node* node = nullptr;

    // Returns the last node before `key`, if `key` is next to this node and the result is in the same bucket.
    Node* predecessor_of(Slice key, const Directory& directory) const {
        if (!node || token != token_of(key)) {
            return nullptr;
        }
        if (is_less(node->key(), key)) {
            Node* next = node->next.load(relaxed);
            return next && is_less(next->key(), key) ? nullptr : node;
        }
        Node* previous = node->previous.load(relaxed);
        const bool is_near = previous && directory.index_of(previous->key()) == directory.index_of(key);
        return is_near && is_less(previous->key(), key) ? previous : nullptr;
    }
};

class TokenMemtable final : public MemTableRep {
public:
    explicit TokenMemtable(Allocator* allocator) : MemTableRep(allocator) {}

    KeyHandle Allocate(size_t bytes, char** entry) override {
        // Xorshift. Two zero bits for each further level.
        random_ ^= random_ << 13;
        random_ ^= random_ >> 7;
        random_ ^= random_ << 17;
        const int upper_levels = std::min(std::countr_zero(random_) / 2, LEVELS - 1);
        char* memory = allocator_->AllocateAligned(upper_levels * sizeof(Link) + sizeof(Node) + bytes);
        std::uninitialized_value_construct_n(reinterpret_cast<Link*>(memory), upper_levels);
        Node* node = new (memory + upper_levels * sizeof(Link)) Node;
        // Until the node is linked, this field holds its height.
        node->previous.store(reinterpret_cast<Node*>(uintptr_t(upper_levels + 1)), relaxed);
        *entry = node->entry();
        return node;
    }

    void Insert(KeyHandle handle) override {
        Node* node = static_cast<Node*>(handle);
        const int height = int(reinterpret_cast<uintptr_t>(node->previous.load(relaxed)));
        const Slice key = node->key();
        const Directory& directory = *directory_.load(relaxed);
        const size_t index = directory.index_of(key);
        Bucket& bucket = directory.buckets[index];
        const bool was_empty = !bucket.low[0].load(relaxed);

        // Many partitions may each get rows at one end, in turn. A node of one level then needs no search.
        Recent* recent = recent_for(bucket, key);
        const bool may_be_near = recent && height == 1 && &bucket != path_bucket_;
        Node* near = may_be_near ? recent->predecessor_of(key, directory) : nullptr;
        Node** path = near ? &near : move_path(bucket, key);
        if (recent) {
            *recent = {token_of(key), node};
        }
        Node* next = was_empty ? directory.first_from(index + 1) : bucket.link(path[0], 0).load(relaxed);
        Link& backward = next ? next->previous : last_;
        Node* previous = path[0] ? path[0] : backward.load(relaxed);
        node->next.store(next, relaxed);
        node->previous.store(previous, relaxed);
        if (height > LOW_LEVELS) {
            add_high_links(bucket);
        }
        for (int level = 1; level < height; level++) {
            node->link(level).store(bucket.link(path[level], level).load(relaxed), relaxed);
        }

        // The node is complete, and each of these stores may make it reachable.
        if (previous && !path[0]) {
            previous->next.store(node, release);
        }
        for (int level = 0; level < height; level++) {
            bucket.link(path[level], level).store(node, release);
            path[level] = node;
        }
        backward.store(node, release);
        if (was_empty) {
            directory.mark_occupied(index);
        }

        if (directory.bits < BITS_MAX) {
            const auto has_same_token = [&](Node* other) { return other && token_of(other->key()) == token_of(key); };
            tokens_ += !has_same_token(previous) && !has_same_token(next);
            const int bits = std::max(directory.bits + BITS_STEP, BITS_MIN);
            if (tokens_ >= TOKENS_PER_BUCKET << bits) {
                grow(directory, bits);
            }
        }
    }

    bool Contains(const char* entry) const override {
        Node* node = directory().seek(key_of(entry));
        return node && !is_less(key_of(entry), node->key());
    }

    void Get(const LookupKey& lookup, void* argument, bool (*visit)(void*, const char*)) override {
        const Slice key = lookup.internal_key();
        const Directory& current = directory();
        Bucket& bucket = current.buckets[current.index_of(key)];
        Node* node = bucket.search(key, nullptr, bucket.levels(), nullptr);
        while (node && visit(argument, node->entry())) {
            node = node->next.load(acquire);
        }
    }

    // RocksDB counts the memory of the allocator, which holds all nodes and directories.
    size_t ApproximateMemoryUsage() override { return 0; }

    Iterator* GetIterator(Arena* arena) override {
        if (!arena) {
            return new Cursor(*this);
        }
        // Allocator is the only base class of Arena, whose header depends on the flags of RocksDB's build.
        return new (reinterpret_cast<Allocator*>(arena)->AllocateAligned(sizeof(Cursor))) Cursor(*this);
    }

private:
    // Each seek loads the directory again, because RocksDB may refresh an iterator to see later writes.
    class Cursor final : public Iterator {
    public:
        explicit Cursor(const TokenMemtable& table) : table_(table) {}

        bool Valid() const override { return node_; }
        const char* key() const override { return node_->entry(); }
        void Next() override { step(&Node::next); }
        void Prev() override { step(&Node::previous); }
        void SeekToFirst() override { node_ = table_.directory().first_from(0); }
        void SeekToLast() override { node_ = table_.last_.load(acquire); }

        void Seek(const Slice& key, const char* entry) override {
            node_ = table_.directory().seek(entry ? key_of(entry) : key);
        }

        void SeekForPrev(const Slice& key, const char* entry) override {
            const Slice target = entry ? key_of(entry) : key;
            Seek(target, nullptr);
            if (!node_) {
                SeekToLast();
            }
            while (node_ && is_less(target, node_->key())) {
                Prev();
            }
        }

    private:
        void step(Link Node::* direction) {
            node_ = (node_->*direction).load(acquire);
            if (node_) {
                // Neighbors are far apart in memory.
                __builtin_prefetch((node_->*direction).load(relaxed));
            }
        }

        const TokenMemtable& table_;
        Node* node_ = nullptr;
    };

    const Directory& directory() const { return *directory_.load(acquire); }

    template <typename T>
    T* allocate(size_t count) {
        T* items = reinterpret_cast<T*>(allocator_->AllocateAligned(count * sizeof(T)));
        std::uninitialized_value_construct_n(items, count);
        return items;
    }

    void add_high_links(Bucket& bucket) {
        if (!bucket.high.load(relaxed)) {
            bucket.high.store(allocate<Link>(LEVELS - LOW_LEVELS), release);
        }
    }

    // Counts an insert. Returns the slot for the key's token, if a search of the bucket can take long.
    Recent* recent_for(const Bucket& bucket, Slice key) {
        if (!recent_ && ++entries_ == RECENT_FROM_ENTRIES) {
            recent_ = allocate<Recent>(RECENT_TOKENS);
        }
        return recent_ && bucket.high.load(relaxed) ? &recent_[token_of(key) % RECENT_TOKENS] : nullptr;
    }

    // Moves `path_` to `key`, and returns it. The rows of a batch are often neighbors, so it tries to keep the upper levels.
    Node** move_path(Bucket& bucket, Slice key) {
        for (int level = 0; &bucket == path_bucket_ && level < LOW_LEVELS; level++) {
            Node* node = path_[level];
            Node* next = bucket.link(node, level).load(relaxed);
            if ((!node || is_less(node->key(), key)) && !(next && is_less(next->key(), key))) {
                bucket.search(key, node, level, path_);
                return path_;
            }
        }
        std::fill_n(path_, LEVELS, nullptr);
        bucket.search(key, nullptr, bucket.levels(), path_);
        path_bucket_ = &bucket;
        return path_;
    }

    // Replaces the directory. It takes one search for each new bucket, however many rows the partitions have.
    void grow(const Directory& old, int bits) {
        Directory* grown = allocate<Directory>(1);
        grown->bits = bits;
        grown->buckets = allocate<Bucket>(grown->size());
        grown->occupied = allocate<std::atomic<uint64_t>>(grown->words());
        for (size_t index = 0; index < grown->size(); index++) {
            // The first possible key of the bucket: its first token without final zeros, and the last sequence number.
            const uint64_t token = uint64_t(index) << (64 - bits);
            const size_t length = sizeof token - std::countr_zero(token) / 8;
            const uint64_t big_endian = __builtin_bswap64(token);
            char bytes[sizeof token + TRAILER_BYTES];
            std::memset(bytes, 0xff, sizeof bytes);
            std::memcpy(bytes, &big_endian, length);

            Bucket& source = old.buckets[index >> (bits - old.bits)];
            Bucket& bucket = grown->buckets[index];
            Path path;
            source.search(Slice(bytes, length + TRAILER_BYTES), nullptr, source.levels(), path);
            for (int level = 0; level < source.levels(); level++) {
                Node* first = source.link(path[level], level).load(relaxed);
                if (!first || grown->index_of(first->key()) != index) {
                    break;
                }
                if (level >= LOW_LEVELS) {
                    add_high_links(bucket);
                }
                bucket.link(nullptr, level).store(first, relaxed);
                grown->mark_occupied(index);
            }
        }
        directory_.store(grown, release);
        path_bucket_ = nullptr;
    }

    Bucket first_bucket_;
    std::atomic<uint64_t> first_occupied_ = 0;
    const Directory first_directory_{0, &first_bucket_, &first_occupied_};
    std::atomic<const Directory*> directory_ = &first_directory_;
    Link last_ = nullptr;

    // Only the writer uses the other fields. They start a new cache line, which readers need not reload.
    // The path to the position after the last inserted node, if `path_bucket_` is not null.
    alignas(64) Path path_ = {};
    Bucket* path_bucket_ = nullptr;
    Recent* recent_ = nullptr;
    // The number of entries, until `recent_` exists.
    size_t entries_ = 0;
    // The number of distinct tokens, until the directory has its final size.
    size_t tokens_ = 0;
    uint64_t random_ = 0x9E3779B97F4A7C15;
};

class Factory final : public MemTableRepFactory {
public:
    explicit Factory(const char* name) : name_(name) {}
    const char* Name() const override { return name_; }

    using MemTableRepFactory::CreateMemTableRep;
    MemTableRep* CreateMemTableRep(const MemTableRep::KeyComparator&, Allocator* allocator, const SliceTransform*,
                                   Logger*) override {
        return new TokenMemtable(allocator);
    }

private:
    const char* name_;
};

} // namespace

extern "C" void quorate_register_token_memtable(const char* name) noexcept {
    ObjectLibrary::Default()->AddFactory<MemTableRepFactory>(
        name, [name](const std::string&, std::unique_ptr<MemTableRepFactory>* owner, std::string*) {
            owner->reset(new Factory(name));
            return owner->get();
        });
}
