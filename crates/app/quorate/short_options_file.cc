// Leaves the tables out of RocksDB's OPTIONS file. build.rs links this in with the linker's --wrap.
//
// RocksDB rewrites and parses that file whenever a column family is created, dropped or altered. That takes about a
// millisecond for each existing table, during which no table can be read or written. RocksDB has no setting to prevent
// it, and Quorate never reads the file: it derives all options from the schema.

#include <rocksdb/options.h>

using namespace rocksdb;
using Names = std::vector<std::string>;
using Families = std::vector<ColumnFamilyOptions>;
using Persist = Status(const WriteOptions&, const DBOptions&, const Names&, const Families&, const std::string&,
                       FileSystem*);

Persist persist_all asm("__real_" SYMBOL);
Persist persist_default asm("__wrap_" SYMBOL);

Status persist_default(const WriteOptions& write, const DBOptions& database, const Names& names,
                       const Families& families, const std::string& path, FileSystem* files) {
    // A valid file needs the default column family, which is always the first.
    return persist_all(write, database, Names(1, names.front()), Families(1, families.front()), path, files);
}
