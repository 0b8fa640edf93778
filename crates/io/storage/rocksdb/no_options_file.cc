// Keeps RocksDB from writing its OPTIONS file. build.rs replaces DBImpl::WriteOptionsFile with this function.
//
// RocksDB rewrites and parses that file whenever a column family is created, dropped or altered. That takes about a
// millisecond for each existing table, during which no table can be read or written. RocksDB has no setting to prevent
// it, and Quorate never reads the file: it derives all options from the schema.

#include <rocksdb/options.h>

using namespace rocksdb;

// The first parameter stands for `this`. The original also returns with the database's mutex as it found it.
Status skip_options_file(void*, const WriteOptions&, bool) asm(WRITE_OPTIONS_FILE);

Status skip_options_file(void*, const WriteOptions&, bool) {
    return Status::OK();
}
