"""Tests COPY with JSON Lines and Parquet against pyarrow. Usage: files.py QUORATE ADDRESS [TEST ...]

The tests write their files to the current directory.
"""

import gzip
import json
import math
import resource
import subprocess
import sys
import unittest
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

import pyarrow as pa
import pyarrow.parquet as pq

ID = "50554d6e-29bb-11e5-b345-feff819cdc9f"
MOMENT = datetime(1969, 7, 20, 20, 17, 40, 123000, UTC)
MOMENT_CQL = "'1969-07-20T20:17:40.123Z'"
TEXT, INT = pa.string(), pa.int32()
PAIR = pa.struct([("_1", INT), ("_2", TEXT)])
PLACE = pa.struct([("City", TEXT), ("codes", pa.list_(INT))])

# A CQL type and literal, and the same in pyarrow.
Case = tuple[str, str, pa.DataType, Any]

EXPORTED: list[Case] = [
    ("ascii", "' a '", TEXT, " a "),
    ("text", "'é\"\\\n''😀'", TEXT, "é\"\\\n'😀"),
    ("text", "''", TEXT, ""),
    ("text", "'null'", TEXT, "null"),
    ("blob", "0x00ff", pa.binary(), b"\0\xff"),
    ("blob", "0x", pa.binary(), b""),
    ("boolean", "false", pa.bool_(), False),
    ("tinyint", "-128", pa.int8(), -128),
    ("smallint", "32767", pa.int16(), 32767),
    ("int", "-1", INT, -1),
    ("bigint", str(-(2**63)), pa.int64(), -(2**63)),
    ("varint", str(10**50), TEXT, str(10**50)),
    ("decimal", "-1.500", TEXT, "-1.500"),
    ("float", "0.1", pa.float32(), 0.1),
    ("double", "1.7976931348623157e308", pa.float64(), sys.float_info.max),
    ("double", "-Infinity", pa.float64(), -math.inf),
    ("date", "'1969-07-20'", pa.date32(), MOMENT.date()),
    ("timestamp", MOMENT_CQL, pa.timestamp("ms", "UTC"), MOMENT),
    ("time", "'23:59:59.999999999'", TEXT, "23:59:59.999999999"),
    ("duration", "-1mo2d3ns", TEXT, "-1mo2d3ns"),
    ("uuid", ID, TEXT, ID),
    ("timeuuid", ID, TEXT, ID),
    ("inet", "'::1'", TEXT, "::1"),
    ("list<text>", "['', 'null', '\",]\\']", pa.list_(TEXT), ["", "null", '",]\\']),
    ("frozen<list<int>>", "[]", pa.list_(INT), []),
    ("set<frozen<set<int>>>", "{{}, {1, 2}}", pa.list_(pa.list_(INT)), [[], [1, 2]]),
    ("vector<float, 2>", "[1.5, -2]", pa.list_(pa.float32()), [1.5, -2]),
    ("map<int, blob>", "{2: 0x, 10: 0x01}", pa.map_(INT, pa.binary()), [(2, b""), (10, b"\1")]),
    ("tuple<int, text>", "(null, 'x')", PAIR, (None, "x")),
    ("place", "{\"City\": 'Oslo'}", PLACE, ("Oslo", None)),
    (
        "map<frozen<tuple<int, text>>, frozen<list<frozen<place>>>>",
        "{(1, 'a:\"'): [{codes: [1, 2]}, {codes: []}], (2, null): []}",
        pa.map_(PAIR, pa.list_(PLACE)),
        [((1, 'a:"'), [(None, [1, 2]), (None, [])]), ((2, None), [])],
    ),
]

IMPORTED: list[Case] = [
    ("smallint", "255", pa.uint8(), 255),
    ("bigint", str(2**32 - 1), pa.uint32(), 2**32 - 1),
    ("varint", str(2**64 - 1), pa.uint64(), 2**64 - 1),
    ("int", "7", pa.int64(), 7),
    ("int", "null", pa.null(), None),
    ("bigint", str(10**15), pa.float64(), 1e15),
    ("int", "100", pa.decimal128(9, 3), Decimal("100.000")),
    ("int", "0", pa.decimal128(38, 18), Decimal(0)),
    ("decimal", "-1.50", pa.decimal128(18, 2), Decimal("-1.50")),
    ("decimal", f"{10**60}.5", pa.decimal256(70, 1), Decimal(f"{10**60}.5")),
    ("float", "-1.5", pa.float16(), -1.5),
    ("double", "NaN", pa.float32(), math.nan),
    ("timestamp", MOMENT_CQL, pa.timestamp("us"), MOMENT),
    ("timestamp", MOMENT_CQL, pa.timestamp("ns", "+02:00"), MOMENT),
    ("timestamp", "'9999-12-31Z'", pa.timestamp("s"), datetime(9999, 12, 31)),
    ("date", "'2024-02-29'", pa.timestamp("ns"), datetime(2024, 2, 29)),
    ("date", "'2024-02-29'", pa.date64(), date(2024, 2, 29)),
    ("time", "'01:02:03.004'", pa.time32("ms"), time(1, 2, 3, 4000)),
    ("time", "'01:02:03.000004'", pa.time64("us"), time(1, 2, 3, 4)),
    ("time", "'00:00:00.000000001'", pa.time64("ns"), 1),
    *[("time", "'09:30:00'", pa.duration(unit), timedelta(hours=9.5)) for unit in ["s", "ms", "us", "ns"]],
    ("list<duration>", "[-90s, 0s, 48h]", pa.list_(pa.duration("s")), [-90, 0, 172800]),
    ("map<int, time>", "{1: '00:00:02'}", pa.map_(INT, pa.duration("ms")), [(1, 2000)]),
    ("bigint", "90", pa.duration("s"), 90),
    ("inet", "'2001:db8::12:345'", pa.binary(), b"2001:db8::12:345"),
    ("inet", "'10.0.0.1'", pa.binary(), b"10.0.0.1"),
    ("inet", "'65.66.67.68'", pa.binary(), b"ABCD"),
    ("inet", "'::1'", pa.binary(), bytes(15) + b"\1"),
    ("uuid", ID, pa.binary(), ID.encode()),
    ("date", "'2024-03-04'", TEXT, "04/03/2024"),
    ("date", "'2024-03-31'", TEXT, "31/03/2024"),
    ("uuid", ID, pa.uuid(), UUID(ID).bytes),
    ("timeuuid", ID, pa.binary(16), UUID(ID).bytes),
    ("text", "'é'", pa.binary(), "é".encode()),
    ("text", "'a'", pa.dictionary(INT, TEXT), "a"),
    ("set<text>", "{'a', 'b'}", pa.large_list(pa.large_string()), ["b", "a", "b"]),
    ("list<int>", "[1, 2]", TEXT, "[1, 2]"),
    ("map<text, int>", "{'a': 1}", pa.struct([("a", INT), ("b", INT)]), {"a": 1}),
    ("map<int, int>", "{1: 2}", pa.list_(pa.struct([("value", INT), ("key", INT)])), [(2, 1)]),
    ("text", "'24:00:00'", pa.time64("us"), 86_400 * 10**6),
]

WRITER_OPTIONS: list[dict[str, Any]] = [
    {},
    {"compression": "zstd", "data_page_version": "2.0", "store_decimal_as_integer": True, "row_group_size": 1},
    {"compression": "gzip", "use_deprecated_int96_timestamps": True, "use_compliant_nested_type": False},
    {"compression": "lz4", "use_dictionary": False, "write_page_checksum": True},
]


def limit_memory() -> None:
    resource.setrlimit(resource.RLIMIT_DATA, (1 << 30, 1 << 30))


def run(script: str, code: int = 0) -> subprocess.CompletedProcess[bytes]:
    options = ["--host", sys.argv[2], "--format", "csv", "--request-timeout", "60", "--connect-timeout", "60"]
    command = [sys.argv[1], "shell", *options, "-e", script]
    result = subprocess.run(command, capture_output=True, check=False, preexec_fn=limit_memory)
    assert result.returncode == code, result
    return result


def shell(script: str, *expected: str, code: int = 0) -> str:
    result = run(f"USE files; {script}", code)
    output = (result.stdout + result.stderr).decode()
    assert all(text in output for text in expected), (expected, output)
    return output


def fails(script: str, *expected: str) -> None:
    shell(script, *expected, code=2)


def rows(table: str) -> list[str]:
    return sorted(run(f"SELECT * FROM files.{table}").stdout.decode().splitlines()[1:])


def create(table: str, cases: list[Case]) -> pa.Table:
    """Creates a table with a row of values and a row of nulls, and returns the same in pyarrow."""
    columns = {f"c{index:02}": case for index, case in enumerate(cases)}
    definitions = ", ".join(f"{name} {case[0]}" for name, case in columns.items())
    shell(
        f"CREATE TABLE {table} (k int PRIMARY KEY, {definitions});"
        f"INSERT INTO {table} (k, {', '.join(columns)}) VALUES (1, {', '.join(case[1] for case in cases)});"
        f"INSERT INTO {table} (k) VALUES (2)"
    )
    arrays = {name: pa.array([case[3], None], case[2]) for name, case in columns.items()}
    return pa.table({"k": pa.array([1, 2], INT), **arrays})


class Files(unittest.TestCase):
    maxDiff = None

    def check_restores(self, table: str, *files: str) -> None:
        expected = rows(table)
        self.assertTrue(expected)
        for file in files:
            self.assertNotIn("Warning", shell(f"TRUNCATE {table}; COPY {table} FROM '{file}'"))
            self.assertEqual(rows(table), expected, file)

    def test_pyarrow_reads_every_exported_type(self) -> None:
        expected = create("exported", EXPORTED)
        shell("COPY exported TO 'all.parquet'; COPY exported TO 'all.jsonl'")
        actual = pq.read_table("all.parquet").sort_by("k")
        self.assertEqual(actual.schema.types, expected.schema.types)
        self.assertEqual(actual.to_pylist(), expected.to_pylist())
        self.assertEqual(json.loads(actual.schema.metadata[b"quorate.cql_types"])["c11"], "varint")
        lines = [json.loads(line, parse_constant=self.fail) for line in Path("all.jsonl").read_bytes().splitlines()]
        self.assertEqual([list(line) for line in lines], [expected.column_names] * 2)
        # pyarrow copies the checksums in the metadata, which do not apply to its file.
        pq.write_table(actual, "rewritten.parquet")
        Path("piped").write_bytes(run("COPY files.exported TO STDOUT WITH FORMAT = 'parquet'").stdout)
        self.check_restores("exported", "all.parquet", "all.jsonl", "rewritten.parquet", "piped")
        shell("TRUNCATE exported; COPY exported TO 'none' WITH FORMAT = 'parquet'")
        self.assertEqual(pq.read_table("none").shape, (0, expected.num_columns))
        shell("COPY exported FROM 'none'", "0 rows imported")

    def test_types_and_encodings_of_pyarrow_are_imported(self) -> None:
        table = create("imported", EXPORTED + IMPORTED).append_column("__index_level_0__", [[5, 6]])
        for index, options in enumerate(WRITER_OPTIONS):
            pq.write_table(table, f"{index}.parquet", **options)
            self.check_restores("imported", f"{index}.parquet")

    def test_static_rows_extreme_values_and_counters_round_trip(self) -> None:
        shell(
            'CREATE TABLE edge (k int, c timestamp, "S.é" list<float> STATIC, d date, n int, PRIMARY KEY (k, c));'
            'INSERT INTO edge (k, "S.é") VALUES (1, [NaN, -0.0]);'
            f"INSERT INTO edge (k, c, d) VALUES (2, {-(2**63)}, '0');"
            f"INSERT INTO edge (k, c, d) VALUES (2, {2**63 - 1}, '{2**32 - 1}');"
            "CREATE TABLE hits (k int PRIMARY KEY, a counter, b counter); UPDATE hits SET a = a - 5 WHERE k = 1"
        )
        for table in ["edge", "hits"]:
            shell(f"COPY {table} TO 't.parquet'; COPY {table} TO 't.jsonl'")
            self.check_restores(table, "t.parquet", "t.jsonl")
        shell("INSERT INTO edge (k, c, n) VALUES (3, 0, blob_as_int(0x)); COPY edge TO 't.jsonl'")
        self.check_restores("edge", "t.jsonl")
        shell("COPY edge TO 't.parquet'", "1 empty values in column n were written as null")
        pq.write_table(pa.table({"k": [4], "c": pa.array([-1], pa.timestamp("us"))}), "t.parquet")
        shell("COPY edge FROM 't.parquet'; SELECT c FROM edge WHERE k = 4", "truncated to milli", "23:59:59.999")

    def test_partitioned_directory_is_imported_and_resumed(self) -> None:
        shell("CREATE TABLE parts (k int PRIMARY KEY, region text)")
        table = pa.table({"k": range(6), "region": ["a/é", "a/é", "b", "b", None, None]})
        pq.write_to_dataset(table, "parts", partition_cols=["region"], basename_template="{i}.parquet")
        Path("parts/_SUCCESS").touch()
        last = Path("parts/region=b/0.parquet")
        intact = last.read_bytes()
        last.write_bytes(intact[:-9])
        fails("COPY parts FROM 'parts'", f"'{last}': the file is truncated")
        self.assertEqual(rows("parts"), [])
        last.write_bytes(intact[:5] + b"\xff" * 20 + intact[25:])
        fails("COPY parts FROM 'parts'", "4 rows imported from 3 files", f"'{last}', row 1: column k: the file is corr")
        last.write_bytes(intact)
        shell("COPY parts FROM 'parts' WITH RESUME = true", "Resuming after 4 rows", "2 rows imported")
        self.assertEqual(rows("parts"), ["0,a/é", "1,a/é", "2,b", "3,b", "4,", "5,"])
        shell("TRUNCATE parts; COPY parts FROM 'parts' WITH SKIPROWS = 3 AND MAXROWS = 2")
        self.assertEqual(rows("parts"), ["1,a/é", "2,b"])
        shell("TRUNCATE parts; COPY parts FROM 'parts/region=b'", "'region' is not loaded from the directory name")
        Path("run=1").symlink_to("parts")
        shell("COPY parts FROM 'run=1/region=b/*.parquet'")
        self.assertEqual(rows("parts"), ["2,b", "3,b"])
        Path("parts/_delta_log").mkdir()
        fails("COPY parts FROM 'parts/region=b/*'", "Delta Lake")
        fails("COPY parts FROM 'parts'", "Delta Lake")

    def test_spark_legacy_calendar_keeps_the_written_dates(self) -> None:
        shell("CREATE TABLE ancient (d date PRIMARY KEY, t timestamp)")
        days = [-719164, -682945, -141428, -141427]
        times = pa.array([day * 86_400_000 + 1 for day in days], pa.timestamp("ms", "UTC"))
        table = pa.table({"d": pa.array(days, pa.date32()), "t": times})
        julian = ["0001-01-01", "0100-03-01", "1582-10-04", "1582-10-15"]
        gregorian = ["0000-12-30", "0100-02-28", "1582-10-14", "1582-10-15"]
        for metadata, int96, dates, moments in [
            ({"version": "3.5.1", "legacyDateTime": ""}, False, julian, julian),
            ({"version": "2.4.8"}, True, julian, julian),
            ({"version": "3.5.1", "legacyINT96": ""}, True, gregorian, julian),
            ({"version": "3.5.1"}, True, gregorian, gregorian),
        ]:
            marked = table.replace_schema_metadata({f"org.apache.spark.{key}": text for key, text in metadata.items()})
            pq.write_table(marked, "ancient.parquet", use_deprecated_int96_timestamps=int96)
            shell("TRUNCATE ancient; COPY ancient FROM 'ancient.parquet'")
            loaded = [(row[:10], row[11:21]) for row in rows("ancient")]
            self.assertEqual(loaded, list(zip(dates, moments, strict=True)))

    def test_uncommitted_files_of_a_spark_stream_are_skipped(self) -> None:
        shell("CREATE TABLE stream (k int PRIMARY KEY, day int)")
        log = Path("stream/_spark_metadata")
        log.mkdir(parents=True)
        Path("stream/day=1").mkdir()
        for k, batch in enumerate(["9.compact", "10", ".11.tmp"]):
            pq.write_table(pa.table({"k": [k]}), f"stream/day=1/part-{k}.parquet")
            (log / batch).write_text("v1\n" + json.dumps({"path": f"file:///old/day=1/part-{k}.parquet"}))
        for path in "stream", "stream/day=1/*.parquet":
            shell(f"COPY stream FROM '{path}'", "2 rows imported")
        self.assertEqual(rows("stream"), ["0,1", "1,1"])
        (log / "11").write_text("v1\n{")
        fails("COPY stream FROM 'stream'", "cannot read Spark's log")

    def test_pandas_indexes_and_periods_are_restored(self) -> None:
        shell("CREATE TABLE frames (k int PRIMARY KEY, v text)")

        def write(columns: dict[str, list[Any]], name: str, start: int, stop: int, step: int) -> None:
            index = {"kind": "range", "name": name, "start": start, "stop": stop, "step": step}
            pq.write_table(pa.table(columns, metadata={"pandas": json.dumps({"index_columns": [index]})}), "frame")

        write({"v": ["a", "b", "c"]}, "k", 5, 0, -2)
        shell("COPY frames FROM 'frame' WITH SKIPROWS = 1")
        write({"k": [7, 8]}, "v", 2021, 2023, 1)
        shell("COPY frames FROM 'frame'")
        write({"k": [9]}, "unrelated", 0, 1, 1)
        shell("COPY frames FROM 'frame'")
        self.assertEqual(rows("frames"), ["1,c", "3,b", "7,2021", "8,2022", "9,"])
        write({"k": [7]}, "v", 2021, 2023, 1)
        fails("COPY frames FROM 'frame'", "index=True")

        periods = [("M", 650), ("M", -1), ("Q-DEC", 217), ("Y-DEC", 54), ("D", 19786), ("W-SUN", 2828)]
        for key, (frequency, ordinal) in enumerate(periods):
            extension = {"name": "pandas.period", "metadata": json.dumps({"freq": frequency})}
            field = pa.field("v", pa.int64(), metadata={f"ARROW:extension:{k}": v for k, v in extension.items()})
            pq.write_table(pa.table([[key], [ordinal]], schema=pa.schema([("k", INT), field])), f"period{key}")
        fails("TRUNCATE frames; COPY frames FROM 'period?'", "'period5', row 1", "pandas period")
        self.assertEqual(rows("frames"), ["0,2024-03", "1,1969-12", "2,2024Q2", "3,2024", "4,2024-03-04"])

    def test_patterns_lists_and_directories_of_csv(self) -> None:
        shell("CREATE TABLE days (k int PRIMARY KEY, d date)")
        Path("days").mkdir()
        Path("days/0.csv").touch()
        Path("days/_notes.csv").write_text("no data")
        Path("days/1.csv").write_text("d,k\n31/03/2024,1\n")
        Path("days/2.csv.gz").write_bytes(gzip.compress(b"d,k\n03/30/2024,2\n"))
        for name in ["days", "./days/*.csv*", "days/1.csv, days/[0-2].*"]:
            shell(f"TRUNCATE days; COPY days FROM '{name}' WITH HEADER = true", "2 rows imported from 3 files")
            self.assertEqual(rows("days"), ["1,2024-03-31", "2,2024-03-30"])
        fails("COPY days FROM 'days/*.tsv'", "no data file matches")
        fails("COPY days FROM 'days/1.csv,absent'", "'absent': No such file")
        Path("days/3.csv").write_text("k,d\n3,\n")
        fails("COPY days FROM 'days'", "'days/3.csv' has a different set or order of columns")
        Path("days/3.csv").write_text('d,k\n,x\n",3\n')
        fails("COPY days FROM 'days'", "'days/3.csv', line 2, column k", "'days/3.csv': the quote")
        Path("days/3.csv").write_text("d,k\n,x\n,33\n")
        shell("COPY days FROM 'days' WITH RESUME = true", "Resuming after 3 rows", "1 rows imported")
        Path("hive/d=2024-01-01").mkdir(parents=True)
        Path("hive/d=2024-01-01/0.csv").write_text("k\n4\n")
        fails("COPY days FROM 'hive' WITH HEADER = true", "only for Parquet")
        pq.write_table(pa.table({"k": [4]}), "hive/d=2024-01-01/0.parquet")
        shell("COPY days FROM 'hive/**/*.parquet'; SELECT * FROM days", "4,2024-01-01")

    def test_sentinels_and_doubles_are_not_loaded_silently(self) -> None:
        shell("CREATE TABLE special (k int PRIMARY KEY, d date, t timestamp, v text)")
        for column, kind, largest in [("d", pa.date32(), 2**31 - 1), ("t", pa.timestamp("us"), 2**63 - 1)]:
            pq.write_table(pa.table({"k": [1, 2], column: pa.array([largest, -largest], kind)}), "special")
            fails("COPY special FROM 'special'", "0 rows imported", "'-infinity'. CQL has no infinite dates")
        pq.write_table(pa.table({"k": [1, 2], "v": pa.array([2**63 - 1, -(2**63)], pa.timestamp("ns"))}), "special")
        shell("COPY special FROM 'special'; SELECT v FROM special", "2262-04-11", "NaT")
        Path("special").write_bytes(Path("special").read_bytes().replace(b"parquet-cpp", b"DuckDB     "))
        shell("COPY special FROM 'special'; SELECT v FROM special", "infinity")
        pq.write_table(pa.table({"k": [1], "v": [12345678.0]}), "special")
        shell("COPY special FROM 'special'", "floating-point numbers that are loaded as text")

    def test_oversized_row_is_rejected_alone(self) -> None:
        shell("CREATE TABLE blobs (k int PRIMARY KEY, b blob)")
        pq.write_table(pa.table({"k": [1, 2], "b": [bytes(40 << 20), b"a"]}), "blobs", compression="zstd")
        fails("COPY blobs FROM 'blobs'", "1 rows imported", "row 1: the row is larger")
        fails("COPY blobs FROM 'import_files_blobs.err' WITH COMMENT = '#' AND FORMAT = 'jsonl'", "invalid JSON")

    def test_delta_encoded_lists_span_pages(self) -> None:
        shell("CREATE TABLE deltas (k int PRIMARY KEY, l frozen<list<text>>)")
        lists = [[f"{'x' * (n % 37)}{n}" for n in range(length)] for length in [1, 0, 700, 2, 129]]
        table = pa.table({"k": range(5), "l": lists})
        for encoding, version in [("DELTA_BYTE_ARRAY", "1.0"), ("DELTA_LENGTH_BYTE_ARRAY", "2.0")]:
            options = {"column_encoding": {"l.list.element": encoding}, "data_page_version": version}
            pq.write_table(table, "deltas", use_dictionary=False, data_page_size=1, write_batch_size=300, **options)
            shell("TRUNCATE deltas; COPY deltas FROM 'deltas'; SELECT l FROM deltas", *map(str, lists))

    def test_small_files_that_expand_are_refused(self) -> None:
        shell("CREATE TABLE large (k int PRIMARY KEY, l list<int>)")
        copy = "COPY large FROM 'large.gz'"
        for command, head, unit, mebibytes, tail, expected in [
            (copy, b"1,[1]\n2", b",", 60, b"\n", "more than 100000 fields"),
            (copy, b'1,"[', b"1,", 4, b'1]"\n', "more than 2097152 elements"),
            (copy, b'{"k":2,"l":[', b"1,", 4, b"1]}\n", "more than 2097152 elements"),
            (copy, b"{", b'"k":1,', 1, b'"k":1}\n', "more than 100000 keys"),
            ("SOURCE 'large.gz'", b"", b" ", 2048, b"", "limited to 256 MiB"),
            ("SOURCE 'large.gz'", b"COPY t (", b"a,", 1, b"", "longer than 1 MiB"),
        ]:
            body = gzip.compress(unit * (2**20 // len(unit))) * mebibytes
            Path("large.gz").write_bytes(gzip.compress(head) + body + gzip.compress(tail))
            fails(command, expected)

    def test_bad_rows_files_and_options_are_reported(self) -> None:
        shell("CREATE TABLE bad (k int PRIMARY KEY, l list<int>, n int)")
        table = pa.table({"K": [1, 2**40, None, 4, 5], "l": [[1], [2], [3], [None], [5]], "n": [1, 2, 3, 4, 5.5]})
        pq.write_table(table.append_column("extra", [[0] * 5]), "bad.parquet")
        fails("COPY bad FROM 'bad.parquet'", "SKIPCOLS = 'extra'")
        reasons = ["row 2, column k", "row 3: the key column k", "row 4, column l", "row 5: column n"]
        fails("COPY bad (k, l, n) FROM 'bad.parquet'", "1 rows imported", *reasons)
        errors = Path("import_files_bad.err").read_text()
        Path("fixed").write_text(errors.replace(str(2**40), "2").replace("null", "3").replace("5.5", "5"))
        shell("COPY bad FROM 'fixed' WITH COMMENT = '#'")
        self.assertEqual(rows("bad"), ["1,[1],1", "2,[2],2", "3,[3],3", "4,[3],4", "5,[5],5"])

        shell("COPY bad TO 'x.json'", "written as CSV")
        pq.write_table(table.select(["n"]), "keyless.parquet")
        pq.write_table(table, "brotli.parquet", compression="brotli")
        pq.write_table(pa.table({"k": ["1234"]}), "crc", write_page_checksum=True, compression="none")
        Path("crc").write_bytes(Path("crc").read_bytes().replace(b"1234", b"1235"))
        # The footer's row counts are changed from 3 to 2. Thrift stores them doubled.
        pq.write_table(pa.table({"k": [7, 8, 9]}), "count")
        Path("count").write_bytes(Path("count").read_bytes().replace(b"\x16\x06", b"\x16\x04"))
        Path("empty.parquet").touch()
        Path("text.parquet").write_text("1,[1],1\n")
        shell("COPY bad FROM 'text.parquet'", "1 rows imported")
        Path("zeros.parquet").write_bytes(bytes(100) + b"\n")
        Path("cut.jsonl").write_text('{"k":1}\n{"k":2,"n":1')
        for command, expected in [
            ("FROM 'keyless.parquet'", "lacks the column k"),
            ("FROM 'brotli.parquet'", "Brotli"),
            ("FROM 'crc'", "checksum mismatch"),
            ("FROM 'count'", "more rows than its row group"),
            ("FROM 'empty.parquet'", "the file is empty"),
            ("FROM 'text.parquet' WITH FORMAT = 'parquet'", "not in Parquet format"),
            ("FROM 'zeros.parquet'", "not in Parquet format"),
            ("FROM 'cut.jsonl'", "line 2: invalid JSON"),
            ("FROM STDIN WITH FORMAT = 'parquet'", "cannot be read from STDIN"),
            ("FROM 'bad.parquet' WITH NULL = '1'", "NULL can be used only with CSV"),
            ("TO 'x.jsonl' WITH DELIMITER = ';'", "DELIMITER can be used only with CSV"),
            ("TO 'x' WITH FORMAT = 'cqlsh'", "only in COPY FROM"),
            ("(k, k) TO 'x.parquet'", "listed twice"),
        ]:
            fails(f"COPY bad {command}", expected)


if __name__ == "__main__":
    run("CREATE KEYSPACE files WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 1}")
    shell('CREATE TYPE place ("City" text, codes frozen<list<int>>)')
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
