"""A minimal client for version 4 of the native protocol. Values stay bytes, so that no driver hides a difference."""

import socket
import struct

STARTUP, QUERY, PREPARE, EXECUTE, BATCH, AUTH_RESPONSE = 0x01, 0x07, 0x09, 0x0A, 0x0D, 0x0F
ERROR, ROWS, PREPARED = 0x00, 2, 4
ONE, QUORUM = 1, 4
UNSET = "unset"
SCALARS = [
    "custom",
    "ascii",
    "bigint",
    "blob",
    "boolean",
    "counter",
    "decimal",
    "double",
    "float",
    "int",
    "-",
    "timestamp",
    "uuid",
    "text",
    "varint",
    "timeuuid",
    "inet",
    "date",
    "time",
    "smallint",
    "tinyint",
    "duration",
]


class ServerError(Exception):
    def __init__(self, code, message):
        super().__init__(message)
        self.code = code


class Reader:
    def __init__(self, data):
        self.data, self.position = data, 0

    def take(self, count):
        self.position += count
        return self.data[self.position - count : self.position]

    def short(self):
        return int.from_bytes(self.take(2))

    def int(self):
        return int.from_bytes(self.take(4), signed=True)

    def string(self):
        return self.take(self.short()).decode()

    def value(self):
        length = self.int()
        return None if length < 0 else self.take(length)

    def type(self):
        match self.short():
            case 0:
                return self.string().replace("org.apache.cassandra.db.marshal.", "")
            case 0x20:
                return f"list<{self.type()}>"
            case 0x21:
                return f"map<{self.type()}, {self.type()}>"
            case 0x22:
                return f"set<{self.type()}>"
            case 0x30:
                name = f"{self.string()}.{self.string()}"
                return name + str([(self.string(), self.type()) for _ in range(self.short())])
            case 0x31:
                return f"tuple<{', '.join([self.type() for _ in range(self.short())])}>"
            case scalar:
                return SCALARS[scalar]

    def columns(self, flags, count):
        columns = []
        for index in range(count):
            if index == 0 or not flags & 1:
                self.string(), self.string()
            columns.append([self.string(), self.type()])
        return columns


def pack(value):
    if value is None or value is UNSET:
        return struct.pack(">i", -1 if value is None else -2)
    return struct.pack(">i", len(value)) + value


def pack_values(values):
    return struct.pack(">H", len(values)) + b"".join(map(pack, values))


class Client:
    def __init__(self, host, tls=None, login=None, level=ONE):
        """`tls` is an SSLContext, and `login` a role with its password."""
        self.level = level
        self.socket = socket.create_connection((host, 9042), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.file = self.socket.makefile("rb")
        self.request(STARTUP, b"\0\1\0\x0bCQL_VERSION\0\x053.0.0")
        if login:
            self.request(AUTH_RESPONSE, pack("\0".join(["", *login]).encode()))

    def close(self):
        self.file.close()
        self.socket.close()

    def request(self, opcode, body):
        self.socket.sendall(struct.pack(">BBhBi", 4, 0, 0, opcode, len(body)) + body)
        _, flags, _, opcode, length = struct.unpack(">BBhBi", self.file.read(9))
        reader = Reader(self.file.read(length))
        if flags & 8:
            for _ in range(reader.short()):
                reader.string()
        if opcode == ERROR:
            raise ServerError(reader.int(), reader.string())
        return reader

    def prepare(self, text):
        """Returns the statement's id in its wire form, and the names and types of its markers."""
        reader = self.request(PREPARE, pack(text.encode()))
        assert reader.int() == PREPARED
        identifier = reader.take(reader.short())
        flags, count = reader.int(), reader.int()
        reader.take(2 * reader.int())
        return struct.pack(">H", len(identifier)) + identifier, reader.columns(flags, count)

    def page(self, opcode, statement, values, page_size, state):
        """Returns one page, undecoded."""
        options = struct.pack(">HB", self.level, 0x05 | (0x08 if state else 0)) + pack_values(values)
        options += struct.pack(">i", page_size) + (pack(state) if state else b"")
        return self.request(opcode, statement + options)

    def pages(self, opcode, statement, values, page_size):
        """Returns the columns, and the rows of all pages."""
        state, all_rows = None, []
        while True:
            columns, rows, state = read_result(self.page(opcode, statement, values, page_size, state))
            all_rows += rows
            if not state:
                return columns, all_rows

    def query(self, text, page_size=5000):
        return self.pages(QUERY, pack(text.encode()), [], page_size)

    def execute(self, identifier, values, page_size):
        return self.pages(EXECUTE, identifier, values, page_size)

    def batch(self, kind, statements):
        """Sends prepared statements, each with its values, as one BATCH message."""
        body = b"".join(b"\1" + identifier + pack_values(values) for identifier, values in statements)
        body = struct.pack(">BH", kind, len(statements)) + body + struct.pack(">HB", self.level, 0)
        return read_result(self.request(BATCH, body))[:2]


def read_metadata(reader):
    """Returns the columns, row count and paging state of a result, and leaves the reader at the first row."""
    if reader.int() != ROWS:
        return None, 0, None
    flags, count = reader.int(), reader.int()
    state = reader.value() if flags & 2 else None
    return reader.columns(flags, count), reader.int(), state


def read_result(reader):
    columns, count, state = read_metadata(reader)
    return columns, [[reader.value() for _ in columns] for _ in range(count)], state
