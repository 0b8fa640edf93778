-- The contents of the data fixtures, one statement on each line. A heading names a section and,
-- optionally, the levels that it applies to. A line that begins with "role/password: " runs as that role.
-- A line that begins with "admin " is a command of `quorate admin`.

-- [flushed]
CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': $NODES}
CREATE KEYSPACE spread WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}
CREATE KEYSPACE resized WITH replication = {'class': 'SimpleStrategy', 'replication_factor': $NODES}
CREATE TABLE resized.rows (k int PRIMARY KEY)
CREATE TABLE spread.rows (k int PRIMARY KEY, v int) WITH $GC_GRACE
BEGIN UNLOGGED BATCH INSERT INTO spread.rows (k, v) VALUES (0, 0); INSERT INTO spread.rows (k, v) VALUES (1, 1); INSERT INTO spread.rows (k, v) VALUES (2, 2); INSERT INTO spread.rows (k, v) VALUES (3, 3); INSERT INTO spread.rows (k, v) VALUES (4, 4); INSERT INTO spread.rows (k, v) VALUES (5, 5); INSERT INTO spread.rows (k, v) VALUES (6, 6); INSERT INTO spread.rows (k, v) VALUES (7, 7); INSERT INTO spread.rows (k, v) VALUES (8, 8); INSERT INTO spread.rows (k, v) VALUES (9, 9); INSERT INTO spread.rows (k, v) VALUES (10, 10); INSERT INTO spread.rows (k, v) VALUES (11, 11); APPLY BATCH
-- Every scalar type: as a value, and as a clustering column in both orders.
CREATE TABLE shop.scalars (k int PRIMARY KEY, c_ascii ascii, c_bigint bigint, c_blob blob, c_boolean boolean, c_date date, c_decimal decimal, c_double double, c_float float, c_inet inet, c_int int, c_smallint smallint, c_text text, c_time time, c_timestamp timestamp, c_timeuuid timeuuid, c_tinyint tinyint, c_uuid uuid, c_varint varint, c_duration duration) WITH $GC_GRACE
CREATE TABLE shop.ascending (k int, l text, c_ascii ascii, c_bigint bigint, c_blob blob, c_boolean boolean, c_date date, c_decimal decimal, c_double double, c_float float, c_inet inet, c_int int, c_smallint smallint, c_text text, c_time time, c_timestamp timestamp, c_timeuuid timeuuid, c_tinyint tinyint, c_uuid uuid, c_varint varint, v int, PRIMARY KEY ((k, l), c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint)) WITH $GC_GRACE
CREATE TABLE shop.descending (k int, c_ascii ascii, c_bigint bigint, c_blob blob, c_boolean boolean, c_date date, c_decimal decimal, c_double double, c_float float, c_inet inet, c_int int, c_smallint smallint, c_text text, c_time time, c_timestamp timestamp, c_timeuuid timeuuid, c_tinyint tinyint, c_uuid uuid, c_varint varint, v int, PRIMARY KEY (k, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint)) WITH CLUSTERING ORDER BY (c_ascii DESC, c_bigint DESC, c_blob DESC, c_boolean DESC, c_date DESC, c_decimal DESC, c_double DESC, c_float DESC, c_inet DESC, c_int DESC, c_smallint DESC, c_text DESC, c_time DESC, c_timestamp DESC, c_timeuuid DESC, c_tinyint DESC, c_uuid DESC, c_varint DESC) AND $GC_GRACE
INSERT INTO shop.scalars (k, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint, c_duration) VALUES (1, 'a', -9223372036854775808, 0x00ff00, true, '1969-12-31', -12.340, -0.5, 3.25, '192.0.2.1', -1, -32768, 'grüße', '23:59:59.999999999', '2020-01-02T03:04:05.678Z', 50554d6e-29bb-11e5-b345-feff819cdc9f, -128, 123e4567-e89b-42d3-a456-426614174000, 123456789012345678901234567890, 1y2mo3d4h)
INSERT INTO shop.ascending (k, l, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint, v) VALUES (1, 'one', 'a', -9223372036854775808, 0x00ff00, true, '1969-12-31', -12.340, -0.5, 3.25, '192.0.2.1', -1, -32768, 'grüße', '23:59:59.999999999', '2020-01-02T03:04:05.678Z', 50554d6e-29bb-11e5-b345-feff819cdc9f, -128, 123e4567-e89b-42d3-a456-426614174000, 123456789012345678901234567890, 1)
INSERT INTO shop.descending (k, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint, v) VALUES (1, 'a', -9223372036854775808, 0x00ff00, true, '1969-12-31', -12.340, -0.5, 3.25, '192.0.2.1', -1, -32768, 'grüße', '23:59:59.999999999', '2020-01-02T03:04:05.678Z', 50554d6e-29bb-11e5-b345-feff819cdc9f, -128, 123e4567-e89b-42d3-a456-426614174000, 123456789012345678901234567890, 1)
-- Static columns, expiry and every kind of tombstone.
CREATE TABLE shop.events (p text, c int, s text static, v text, w int, PRIMARY KEY (p, c)) WITH $GC_GRACE AND comment = 'events' AND speculative_retry = '50ms' AND compression = {'class': 'ZstdCompressor'}
INSERT INTO shop.events (p, c, v, w) VALUES ('kept', 1, 'flushed', 1)
INSERT INTO shop.events (p, c, v, w) VALUES ('kept', 2, 'flushed', 2)
INSERT INTO shop.events (p, c, v, w) VALUES ('kept', 3, 'flushed', 3)
INSERT INTO shop.events (p, c, v, w) VALUES ('kept', 4, 'flushed', 4)
INSERT INTO shop.events (p, c, v, w) VALUES ('kept', 5, 'flushed', 5)
INSERT INTO shop.events (p, c, v, w) VALUES ('kept', 6, 'flushed', 6)
INSERT INTO shop.events (p, c, v, w) VALUES ('kept', 7, 'flushed', 7)
INSERT INTO shop.events (p, c, v, w) VALUES ('kept', 8, 'flushed', 8)
INSERT INTO shop.events (p, c, v, w) VALUES ('deleted early', 1, 'flushed', 1)
INSERT INTO shop.events (p, c, v, w) VALUES ('deleted late', 1, 'flushed', 1)
UPDATE shop.events SET s = 'static' WHERE p = 'kept'
INSERT INTO shop.events (p, c, v) VALUES ('expiring', 1, 'flushed') USING TTL 630720000
INSERT INTO shop.events (p, c, v) VALUES ('expired', 1, 'flushed') USING TTL 1
DELETE FROM shop.events WHERE p = 'deleted early'
DELETE FROM shop.events WHERE p = 'kept' AND c = 1
DELETE FROM shop.events WHERE p = 'kept' AND c > 1 AND c <= 2
DELETE v FROM shop.events WHERE p = 'kept' AND c = 3
-- Schema changes.
CREATE TABLE shop.altered (k int, c int, early int, late int, PRIMARY KEY (k, c)) WITH $GC_GRACE
INSERT INTO shop.altered (k, c, early, late) VALUES (1, 1, 1, 1)
ALTER TABLE shop.altered DROP early
ALTER TABLE shop.altered ADD early int
CREATE TABLE shop.dropped (k int PRIMARY KEY, v text) WITH $GC_GRACE
INSERT INTO shop.dropped (k, v) VALUES (1, 'before DROP')
CREATE TABLE shop.emptied (k int PRIMARY KEY, v text) WITH $GC_GRACE
INSERT INTO shop.emptied (k, v) VALUES (1, 'flushed before TRUNCATE')
CREATE TABLE shop.batched (k int PRIMARY KEY, v text) WITH $GC_GRACE
-- The tests write to this table, so no query reads it.
CREATE TABLE shop.scratch (k int PRIMARY KEY, v text) WITH $GC_GRACE
-- Roles.
CREATE ROLE readers
CREATE ROLE bob WITH PASSWORD = 'first' AND LOGIN = true
CREATE ROLE eve WITH PASSWORD = 'third' AND LOGIN = true
GRANT SELECT ON shop.emptied TO readers
GRANT SELECT ON shop.events TO readers
GRANT readers TO bob
GRANT CREATE ON KEYSPACE shop TO bob

-- [flushed] from-level 1
CREATE TYPE shop.address (street text, zip int)
CREATE TABLE shop.nested (k int PRIMARY KEY, l list<int>, s set<text>, m map<text, int>, a address, f frozen<list<frozen<address>>>, t tuple<int, text>, e vector<float, 2>) WITH $GC_GRACE
INSERT INTO shop.nested (k, l, s, m, a, f, t, e) VALUES (1, [3, 1, 2], {'a', 'b'}, {'x': 1, 'y': 2}, {street: 'High', zip: 1}, [{street: 'Low', zip: 2}], (1, 'one'), [1, 0])
CREATE TABLE shop.counters (k int PRIMARY KEY, n counter) WITH $GC_GRACE
UPDATE shop.counters SET n = n + 5 WHERE k = 1
CREATE TABLE shop.conditional (k int PRIMARY KEY, v int) WITH $GC_GRACE
INSERT INTO shop.conditional (k, v) VALUES (1, 1) IF NOT EXISTS
CREATE TABLE shop.compacted (k int, c int, v text, PRIMARY KEY (k, c)) WITH COMPACT STORAGE AND $GC_GRACE
INSERT INTO shop.compacted (k, c, v) VALUES (1, 1, 'compact')
CREATE TABLE shop.masked (k int PRIMARY KEY, v text MASKED WITH mask_inner(1, 1)) WITH $GC_GRACE
INSERT INTO shop.masked (k, v) VALUES (1, 'secret')
GRANT SELECT ON shop.masked TO readers

-- [flushed] from-level 3
CREATE TABLE shop.items (k int PRIMARY KEY, name text, price int, tags set<text>, look vector<float, 2>) WITH $GC_GRACE
CREATE INDEX ON shop.items (price) USING 'sai'
CREATE INDEX ON shop.items (tags) USING 'sai'
CREATE INDEX ON shop.items (look) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}
CREATE MATERIALIZED VIEW shop.items_by_name AS SELECT k, name, price FROM shop.items WHERE name IS NOT NULL AND k IS NOT NULL PRIMARY KEY (name, k) WITH $GC_GRACE
INSERT INTO shop.items (k, name, price, tags, look) VALUES (1, 'apple', 3, {'red'}, [1, 0])
INSERT INTO shop.items (k, name, price, tags, look) VALUES (2, 'pear', 4, {'green'}, [0, 1])
-- The module returns its first argument.
CREATE FUNCTION shop.f (a int, b int) RETURNS NULL ON NULL INPUT RETURNS int LANGUAGE wasm AS 'AGFzbQEAAAABDAJgAX8Bf2ACf38BfgMDAgABBQMBAAEHFgMGbWVtb3J5AgAFYWxsb2MAAAFmAAEKCwIEAEEACwQAQggL'
CREATE AGGREGATE shop.initial (int) SFUNC f STYPE int INITCOND 42
GRANT EXECUTE ON FUNCTION shop.f (int, int) TO readers

-- [flushed] from-level 4
CREATE TABLE shop.reviews (k int PRIMARY KEY, body text, labels text) WITH $GC_GRACE
CREATE CUSTOM INDEX ON shop.reviews (body) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.StandardAnalyzer', 'tokenization_normalize_lowercase': 'true', 'tokenization_enable_stemming': 'true'}
CREATE CUSTOM INDEX ON shop.reviews (labels) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.DelimiterAnalyzer'}
INSERT INTO shop.reviews (k, body, labels) VALUES (1, 'Brewed in two minutes.', 'tea,quick')
INSERT INTO shop.reviews (k, body, labels) VALUES (2, 'Too bitter.', 'coffee')
CREATE TABLE shop.deep (k int PRIMARY KEY, v frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<frozen<list<int>>>>>>>>>>>>>>>>>>>>>>>>>>>>>>>>>>>>) WITH $GC_GRACE
INSERT INTO shop.deep (k, v) VALUES (1, [[[[[[[[[[[[[[[[[[7]]]]]]]]]]]]]]]]]])
CREATE TABLE shop.tuned (k int PRIMARY KEY) WITH consistency = {'min_write_level': 'QUORUM', 'max_staleness': '200ms'} AND per_partition_rate_limit = {'max_reads_per_second': 1000, 'max_writes_per_second': 100} AND allow_auto_snapshot = false
admin settings set slow_query_ms 1234

-- [flushed] from-level 5
-- Every table option with a value other than its default. Level 5 stores the newer options in the spare bits of
-- booleans, so the second table has them beside the other value of each boolean.
CREATE TABLE shop.options (k int PRIMARY KEY, v text) WITH additional_write_policy = '90p' AND allow_auto_snapshot = false AND bloom_filter_fp_chance = 0.05 AND caching = {'keys': 'NONE', 'rows_per_partition': '10'} AND cdc = {'enabled': true, 'ttl': 3600, 'streams': 2} AND comment = 'every option' AND compaction = {'class': 'LeveledCompactionStrategy', 'sstable_size_in_mb': '64'} AND compression = {'class': 'ZstdCompressor', 'chunk_length_in_kb': '64'} AND consistency = {'min_write_level': 'QUORUM', 'min_read_level': 'LOCAL_QUORUM', 'max_staleness': '300ms', 'target_latency': '20ms', 'staleness_slo': '99.5%'} AND memtable = 'trie' AND crc_check_chance = 0.5 AND default_time_to_live = 86400 AND extensions = {'owner': 0x0102} AND $GC_GRACE AND incremental_backups = false AND max_index_interval = 4096 AND memtable_flush_period_in_ms = 3600000 AND min_index_interval = 64 AND per_partition_rate_limit = {'max_reads_per_second': 500, 'max_writes_per_second': 50} AND read_repair = 'NONE' AND speculative_retry = 'ALWAYS' AND transactional_mode = 'mixed_reads'
CREATE TABLE shop.newer_options (k int PRIMARY KEY) WITH consistency = {'min_write_level': 'ALL'} AND per_partition_rate_limit = {'max_writes_per_second': 70} AND transactional_mode = 'full'
CREATE TABLE shop.quorums (k int PRIMARY KEY) WITH consistency = {'read_quorum': '1'} AND cdc = true
-- Every kind of constraint, also beside a mask.
CREATE TABLE shop.checked (code text CHECK REGEXP() = '[A-Z]{2}-\d+' PRIMARY KEY, name text NOT NULL CHECK LENGTH() <= 8, stock int CHECK stock >= 0 AND stock < 100, weight decimal CHECK weight > 0.5, day date CHECK day != '2000-01-01', details text CHECK JSON, pin text MASKED WITH mask_default() CHECK OCTET_LENGTH() = 4) WITH $GC_GRACE
INSERT INTO shop.checked (code, name, stock, weight, day, details, pin) VALUES ('AB-1', 'bolt', 7, 1.5, '2024-02-29', '{}', '1234')
GRANT SELECT ON shop.checked TO readers
-- A table that is transactional from its creation, and one whose mode is enabled later.
CREATE TABLE shop.accounts (k int PRIMARY KEY, balance int CHECK balance >= 0) WITH transactional_mode = 'full' AND $GC_GRACE
CREATE TABLE shop.ledger (k int PRIMARY KEY, amount int) WITH $GC_GRACE
INSERT INTO shop.ledger (k, amount) VALUES (0, 0)
ALTER TABLE shop.ledger WITH transactional_mode = 'mixed_reads'
INSERT INTO shop.accounts (k, balance) VALUES (1, 100)
INSERT INTO shop.accounts (k, balance) VALUES (2, 0)
BEGIN TRANSACTION UPDATE shop.accounts SET balance -= 30 WHERE k = 1; UPDATE shop.accounts SET balance += 30 WHERE k = 2; INSERT INTO shop.ledger (k, amount) VALUES (1, 30); COMMIT TRANSACTION
-- A change feed that replaces an earlier one, and has a truncation.
CREATE TABLE shop.orders (k int, c int, owner text static, state text, tags set<text>, PRIMARY KEY (k, c)) WITH cdc = true AND $GC_GRACE
ALTER TABLE shop.orders WITH cdc = false
ALTER TABLE shop.orders WITH cdc = {'enabled': true, 'ttl': 2592000, 'streams': 4}
INSERT INTO shop.orders (k, c, state) VALUES (0, 0, 'before TRUNCATE')
TRUNCATE shop.orders
INSERT INTO shop.orders (k, c, state) VALUES (1, 1, 'before the cursor')
INSERT INTO shop.orders (k, c, state) VALUES (2, 1, 'before the cursor')
INSERT INTO shop.orders (k, c, state) VALUES (3, 1, 'before the cursor')
INSERT INTO shop.orders (k, c, state) VALUES (4, 1, 'before the cursor')
-- Keys that keep their written form.
CREATE TABLE shop.spelled (k int, c decimal, m map<decimal, int>, PRIMARY KEY (k, c)) WITH $GC_GRACE
INSERT INTO shop.spelled (k, c, m) VALUES (1, 1.50, {2.500: 1})
-- A dropped column that returns with another type.
CREATE TABLE shop.retyped (k int PRIMARY KEY, v text) WITH $GC_GRACE
INSERT INTO shop.retyped (k, v) VALUES (1, 'dropped')
ALTER TABLE shop.retyped DROP v
ALTER TABLE shop.retyped ADD v blob
INSERT INTO shop.retyped (k, v) VALUES (2, 0xff)
-- The SHA-512 crypt hash of 'fifth'.
CREATE ROLE dave WITH HASHED PASSWORD = '$6$fixturesalt$8cT2U4HCCO7oL5AdOLUO8O3zcApNObBd4F1dTtMZL5SGWAqIBaxNph/mqY.iJtygwHP5bCSkaKxkL7VW1THXW.' AND LOGIN = true
GRANT readers TO dave
CREATE TABLE shop.sessions (k int PRIMARY KEY, v text) WITH $GC_GRACE

-- [flushed] from-level 4
admin snapshot create manual shop

-- Arguments of `quorate changes`. The generator keeps the last cursor of each, or the second of an initial scan.
-- [cursors] from-level 5
shop.orders --from oldest
shop.orders --from oldest --streams 1-2
shop.orders --initial-scan --rows

-- [flushed after cursors] from-level 5
UPDATE shop.orders SET state = 'flushed', owner = 'ada', tags = {'new'} WHERE k = 1 AND c = 1
INSERT INTO shop.orders (k, c, state) VALUES (5, 1, 'flushed') IF NOT EXISTS
DELETE FROM shop.orders WHERE k = 2

-- [truncation]
INSERT INTO shop.emptied (k, v) VALUES (2, 'unflushed before TRUNCATE')
TRUNCATE shop.emptied
TRUNCATE shop.scratch

-- [truncation] from-level 1
UPDATE shop.conditional SET v = 2 WHERE k = 1 IF v = 1

-- [truncation] from-level 5
BEGIN TRANSACTION UPDATE shop.accounts SET balance -= 5 WHERE k = 1; UPDATE shop.accounts SET balance += 5 WHERE k = 2; INSERT INTO shop.ledger (k, amount) VALUES (2, 5); COMMIT TRANSACTION

-- In a three-node fixture, node 3 is down for the next two sections.
-- A write in a session, and the read that gets its token.
-- [session] from-level 5
INSERT INTO shop.sessions (k, v) VALUES (1, 'in a session')
SELECT k, v FROM shop.sessions WHERE k = 1

-- [unflushed] only-level 0
-- Later releases start a range movement here, which would wait for node 3.
ALTER KEYSPACE resized WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}

-- [unflushed] from-level 1
ALTER TYPE shop.address ADD town text
UPDATE shop.nested SET l = l + [4], s = s - {'a'}, m['z'] = 3, a.town = 'Bath' WHERE k = 1
UPDATE shop.counters SET n = n - 2 WHERE k = 1

-- [unflushed] from-level 3
UPDATE shop.items SET name = 'quince', price = 9 WHERE k = 2
INSERT INTO shop.items (k, name, price, tags, look) VALUES (3, 'cherry', 4, {'red'}, [1, 1])

-- [unflushed] from-level 4
INSERT INTO shop.reviews (k, body, labels) VALUES (3, 'It brews slowly.', 'slow,tea')

-- [unflushed] from-level 5
-- In a single-node fixture, the options above are in the metadata snapshot, and these in log entries.
CREATE TABLE shop.late_options (k int PRIMARY KEY, v int MASKED WITH DEFAULT CHECK v > 0) WITH allow_auto_snapshot = false AND cdc = {'enabled': true, 'streams': 1} AND consistency = {'min_write_level': 'QUORUM', 'max_staleness': '1s'} AND incremental_backups = false AND per_partition_rate_limit = {'max_reads_per_second': 9} AND transactional_mode = 'full'
ALTER TABLE shop.options WITH cdc = {'ttl': 7200} AND per_partition_rate_limit = {'max_reads_per_second': 600, 'max_writes_per_second': 60}
ALTER TABLE shop.newer_options WITH transactional_mode = 'mixed_reads'
ALTER TABLE shop.checked ALTER stock CHECK stock >= 0 AND stock < 50
ALTER TABLE shop.checked ALTER name MASKED WITH mask_outer(1, 1)
INSERT INTO shop.spelled (k, c, m) VALUES (1, 3.000, {4.0: 2})
ALTER TABLE shop.orders ADD note text
UPDATE shop.orders SET note = 'unflushed', tags = tags + {'paid'} WHERE k = 1 AND c = 1
DELETE FROM shop.orders WHERE k = 3 AND c >= 1
INSERT INTO shop.orders (k, c, state) VALUES (6, 1, 'unflushed')

-- [unflushed]
ALTER KEYSPACE resized WITH durable_writes = false
CREATE KEYSPACE gone WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}
DROP KEYSPACE gone
INSERT INTO shop.scalars (k, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint, c_duration) VALUES (2, '', 300, 0x, false, '2024-02-29', 1e20, 1.5e300, -1.0, '2001:db8::1', 2147483647, 7, '', '00:00:00', -1, 00000000-0000-1000-8000-000000000001, 127, 50554d6e-29bb-11e5-b345-feff819cdc9f, -129, -5ns)
INSERT INTO shop.ascending (k, l, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint, v) VALUES (1, 'one', '', 300, 0x, false, '2024-02-29', 1e20, 1.5e300, -1.0, '2001:db8::1', 2147483647, 7, '', '00:00:00', -1, 00000000-0000-1000-8000-000000000001, 127, 50554d6e-29bb-11e5-b345-feff819cdc9f, -129, 2)
INSERT INTO shop.descending (k, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint, v) VALUES (1, '', 300, 0x, false, '2024-02-29', 1e20, 1.5e300, -1.0, '2001:db8::1', 2147483647, 7, '', '00:00:00', -1, 00000000-0000-1000-8000-000000000001, 127, 50554d6e-29bb-11e5-b345-feff819cdc9f, -129, 2)
UPDATE shop.events SET v = 'overwritten' WHERE p = 'kept' AND c = 4
INSERT INTO shop.events (p, c, v) VALUES ('expiring', 2, 'unflushed') USING TTL 630720000
DELETE FROM shop.events WHERE p = 'deleted late'
DELETE FROM shop.events WHERE p = 'kept' AND c = 5
DELETE FROM shop.events WHERE p = 'kept' AND c >= 6 AND c < 7
DELETE v FROM shop.events WHERE p = 'kept' AND c = 7
ALTER TABLE shop.altered DROP late
ALTER TABLE shop.altered ADD (late int, extra text static)
ALTER TABLE shop.altered RENAME c TO renamed
ALTER TABLE shop.altered WITH comment = 'altered' AND bloom_filter_fp_chance = 0.2
INSERT INTO shop.altered (k, renamed, early, late, extra) VALUES (1, 2, 2, 2, 'added')
DROP TABLE shop.dropped
CREATE TABLE shop.dropped (k int PRIMARY KEY, v text) WITH $GC_GRACE
INSERT INTO shop.dropped (k, v) VALUES (2, 'after DROP')
ALTER ROLE bob WITH PASSWORD = 'second'
CREATE ROLE carol WITH PASSWORD = 'fourth' AND LOGIN = true
GRANT readers TO carol
GRANT readers TO eve
REVOKE readers FROM carol
DROP ROLE eve
REVOKE SELECT ON shop.events FROM readers
bob/second: CREATE TABLE shop.owned (k int PRIMARY KEY, v text) WITH $GC_GRACE
bob/second: INSERT INTO shop.owned (k, v) VALUES (1, 'by bob')
INSERT INTO shop.emptied (k, v) VALUES (3, 'the last write')

-- [queries]
SELECT keyspace_name, durable_writes, replication FROM system_schema.keyspaces WHERE keyspace_name IN ('gone', 'resized', 'shop', 'spread')
SELECT table_name, id, additional_write_policy, bloom_filter_fp_chance, caching, comment, compaction, compression, crc_check_chance, default_time_to_live, flags, gc_grace_seconds, max_index_interval, min_index_interval, read_repair, speculative_retry FROM system_schema.tables WHERE keyspace_name = 'shop'
SELECT table_name, column_name, clustering_order, kind, position, type FROM system_schema.columns WHERE keyspace_name = 'shop'
SELECT table_name, column_name, dropped_time, kind, type FROM system_schema.dropped_columns WHERE keyspace_name = 'shop'

-- [queries] only-level 0
-- The legacy release does not show password hashes. The logins below check them.
SELECT role, can_login, is_superuser, member_of FROM system_auth.roles

-- [queries] from-level 1
SELECT role, can_login, is_superuser, member_of, salted_hash FROM system_auth.roles

-- [queries]
SELECT role, resource, permissions FROM system_auth.role_permissions
SELECT k, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint, c_duration FROM shop.scalars
SELECT k, writetime(c_ascii), writetime(c_bigint), writetime(c_blob), writetime(c_boolean), writetime(c_date), writetime(c_decimal), writetime(c_double), writetime(c_float), writetime(c_inet), writetime(c_int), writetime(c_smallint), writetime(c_text), writetime(c_time), writetime(c_timestamp), writetime(c_timeuuid), writetime(c_tinyint), writetime(c_uuid), writetime(c_varint) FROM shop.scalars
SELECT k, l, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint, v, writetime(v) FROM shop.ascending
SELECT k, c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint, v, writetime(v) FROM shop.descending
-- These two encode the key again, which a scan does not.
SELECT v FROM shop.ascending WHERE k = 1 AND l = 'one' AND (c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint) = ('a', -9223372036854775808, 0x00ff00, true, '1969-12-31', -12.340, -0.5, 3.25, '192.0.2.1', -1, -32768, 'grüße', '23:59:59.999999999', '2020-01-02T03:04:05.678Z', 50554d6e-29bb-11e5-b345-feff819cdc9f, -128, 123e4567-e89b-42d3-a456-426614174000, 123456789012345678901234567890)
SELECT v FROM shop.descending WHERE k = 1 AND (c_ascii, c_bigint, c_blob, c_boolean, c_date, c_decimal, c_double, c_float, c_inet, c_int, c_smallint, c_text, c_time, c_timestamp, c_timeuuid, c_tinyint, c_uuid, c_varint) = ('', 300, 0x, false, '2024-02-29', 1e20, 1.5e300, -1.0, '2001:db8::1', 2147483647, 7, '', '00:00:00', -1, 00000000-0000-1000-8000-000000000001, 127, 50554d6e-29bb-11e5-b345-feff819cdc9f, -129)
SELECT p, c, s, writetime(s), v, writetime(v), ttl(v), w, writetime(w) FROM shop.events
SELECT c, v FROM shop.events WHERE p = 'kept' ORDER BY c DESC
SELECT k, renamed, early, writetime(early), late, writetime(late), extra, writetime(extra) FROM shop.altered
SELECT k, v, writetime(v) FROM shop.dropped
SELECT k, v, writetime(v) FROM shop.batched
SELECT k, token(k), v, writetime(v) FROM spread.rows
bob/second: SELECT k, v, writetime(v) FROM shop.emptied
bob/second: SELECT k, v, writetime(v) FROM shop.owned
-- The old password, a revoked permission, a revoked role and a dropped role.
bob/first: SELECT k FROM shop.emptied
bob/second: SELECT p FROM shop.events
carol/fourth: SELECT k FROM shop.emptied
eve/third: SELECT k FROM shop.emptied

-- [queries] from-level 1
SELECT type_name, field_names, field_types FROM system_schema.types WHERE keyspace_name = 'shop'
SELECT k, l, s, m, a, f, t, e FROM shop.nested
SELECT writetime(l), writetime(s), writetime(m), writetime(a), writetime(f), writetime(t), writetime(e) FROM shop.nested
SELECT k, n FROM shop.counters
SELECT k, v, writetime(v) FROM shop.conditional
SELECT k, c, v, writetime(v) FROM shop.compacted
SELECT k, v, writetime(v) FROM shop.masked
bob/second: SELECT k, v FROM shop.masked

-- [queries] from-level 3
SELECT table_name, index_name, kind, options FROM system_schema.indexes WHERE keyspace_name = 'shop'
SELECT view_name, base_table_name, where_clause FROM system_schema.views WHERE keyspace_name = 'shop'
SELECT function_name, argument_types, return_type, body FROM system_schema.functions WHERE keyspace_name = 'shop'
SELECT k, name, price, tags, look, writetime(price) FROM shop.items
SELECT k FROM shop.items WHERE price = 4
SELECT k FROM shop.items WHERE tags CONTAINS 'red'
SELECT k FROM shop.items ORDER BY look ANN OF [0, 1] LIMIT 2
SELECT name, k, price FROM shop.items_by_name
SELECT k, shop.f(price, k) FROM shop.items
SELECT shop.initial(price) FROM shop.items

-- [queries] from-level 4
SELECT k FROM shop.reviews WHERE body LIKE 'brewing'
SELECT k FROM shop.reviews WHERE labels LIKE 'tea'
SELECT k, v FROM shop.deep
DESCRIBE TABLE shop.tuned
SELECT value FROM system_views.settings WHERE name = 'slow_query_ms'

-- [queries] from-level 5
DESCRIBE TABLE shop.options
DESCRIBE TABLE shop.newer_options
DESCRIBE TABLE shop.quorums
DESCRIBE TABLE shop.late_options
DESCRIBE TABLE shop.checked
DESCRIBE TABLE shop.accounts
DESCRIBE TABLE shop.ledger
DESCRIBE TABLE shop.orders
SELECT code, name, stock, weight, day, details, pin FROM shop.checked
dave/fifth: SELECT code, name, pin FROM shop.checked
SELECT k, balance, writetime(balance) FROM shop.accounts
SELECT k, amount, writetime(amount) FROM shop.ledger
SELECT k, c, owner, state, writetime(state), tags, note FROM shop.orders
SELECT JSON k, c, m FROM shop.spelled
SELECT k, v FROM shop.retyped
-- A write that violates the altered constraint.
INSERT INTO shop.checked (code, name, stock) VALUES ('AB-2', 'nut', 50)

-- The transcript has these queries with the paging state that follows their first row.
-- [paged] from-level 5
SELECT p, c, v FROM shop.events
SELECT c, v FROM shop.events WHERE p = 'kept' ORDER BY c DESC LIMIT 3
SELECT p, count(*) FROM shop.events GROUP BY p
SELECT k, v FROM spread.rows WHERE k IN (1, 2, 3)
SELECT k FROM shop.items WHERE tags CONTAINS 'red'
