"""Sends batches around the size limit: with one or many keys, long keys, several tables and two keyspaces."""

from statements import BATCH_KINDS, Request
from tables import KEYSPACE, REPLICATION

LIMIT = 50 << 10
SECOND = f"{KEYSPACE}_second"
TABLES = ["first", "second", f"{SECOND}.third"]
WRITES = [
    "INSERT INTO {table} (k, c, v) VALUES ('{key}', 'c{row}', 'value')",
    "INSERT INTO {table} (k, c, l) VALUES ('{key}', 'c{row}', [1, 2]) USING TTL 1000",
    "UPDATE {table} SET m['key'] = 1, v = null WHERE k = '{key}' AND c = 'c{row}'",
    "UPDATE {table} SET s = 1 WHERE k = '{key}'",
    "DELETE FROM {table} WHERE k = '{key}' AND c = 'c{row}'",
    "DELETE FROM {table} WHERE k = '{key}' AND c > 'd{row}' AND c < 'd{row}x'",
]


def setup():
    yield f"DROP KEYSPACE IF EXISTS {SECOND}"
    yield f"CREATE KEYSPACE {SECOND} WITH {REPLICATION}"
    columns = "k text, c text, s int static, v text, l list<int>, m map<text, int>"
    for table in TABLES:
        yield f"CREATE TABLE {table} ({columns}, PRIMARY KEY (k, c))"


def episode(random, number):
    """Repeats a batch with a value that grows until the batch is past the limit."""
    keys = [f"{number}-{index}".ljust(random.choice([1, 2000, 2000]), "k") for index in range(random.choice([1, 4]))]
    tables = TABLES[: random.randint(1, 3)]
    texts = [
        random.choice(WRITES).format(table=random.choice(tables), key=random.choice(keys), row=row)
        for row in range(random.randint(1, 4))
    ]
    padded = f"INSERT INTO first (k, c, v) VALUES ('{keys[0]}', 'padding', ?)"
    kind = random.randrange(2)
    requests = []
    for size in [*range(LIMIT - random.randrange(450, 470), LIMIT, 20), LIMIT + 1, 10 * LIMIT]:
        values = [(f"{size} bytes", b"x" * size)]
        if random.random() < 0.5:
            requests.append(Request([*((text, []) for text in texts), (padded, values)], kind, is_isolated=True))
        else:
            text = f"BEGIN {BATCH_KINDS[kind]} BATCH {'; '.join([*texts, padded])} APPLY BATCH"
            requests.append(Request([(text, values)], is_isolated=True))
    return requests
