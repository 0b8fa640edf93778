"""Sends the same generated transactions to Apache Cassandra 6 and Quorate, through Cassandra's Python driver.

It compares the kinds of error, the metadata of markers and results, the rows of every result, the rows of an episode's
partitions at intervals, and finally the whole tables.
"""

import argparse
import json
import os
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from random import Random

import transactions
from cassandra import ConsistencyLevel, InvalidRequest
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, NoHostAvailable
from cassandra.policies import FallthroughRetryPolicy, RoundRobinPolicy
from cassandra.protocol import ServerError, SyntaxException
from cassandra.query import tuple_factory
from server import SUPERUSER, retries
from transactions import Builder, Request

# Cassandra cannot drop a keyspace with transactional tables, so each run has its own.
KEYSPACE = f"transactions_{os.getpid()}"
EPISODE_TRANSACTIONS = 25
# The rows are compared after this many transactions, before later writes hide a difference.
STATE_INTERVAL = 5
CONCURRENT_EPISODES = 8


class Server:
    def __init__(self, host):
        profile = ExecutionProfile(
            load_balancing_policy=RoundRobinPolicy(),
            retry_policy=FallthroughRetryPolicy(),
            consistency_level=ConsistencyLevel.QUORUM,
            request_timeout=120,
            row_factory=tuple_factory,
        )
        # Quorate creates the superuser shortly after it starts to listen.
        for _ in retries(f"the superuser's login to {host}"):
            cluster = Cluster(
                [host],
                protocol_version=5,
                auth_provider=PlainTextAuthProvider(*SUPERUSER),
                execution_profiles={EXEC_PROFILE_DEFAULT: profile},
                schema_metadata_enabled=False,
            )
            try:
                self.session = cluster.connect()
                break
            except NoHostAvailable:
                continue
        replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
        self.session.execute(f"CREATE KEYSPACE {KEYSPACE} WITH replication = {replication}")
        self.session.set_keyspace(KEYSPACE)
        for text in transactions.SETUP:
            self.session.execute(text)

    def answer(self, request):
        """A timeout or a lost connection fails the test, because the rows are then unknown."""
        statement, markers = request.text, None
        try:
            if request.values is not None:
                statement = self.session.prepare(request.text)
                markers = [
                    f"{one.table_name}.{one.name} {one.type.cql_parameterized_type()}"
                    for one in statement.column_metadata
                ]
            result = self.session.execute(statement, request.values)
        except (InvalidRequest, SyntaxException, ServerError) as error:
            return {"error": type(error).__name__, "message": str(error)}
        types = [one.cql_parameterized_type() for one in result.column_types or []]
        return {"markers": markers, "columns": result.column_names, "types": types, "rows": list(map(repr, result))}


def compare(servers, request, earlier):
    """Sends a request to both servers, and returns the name under which it is counted."""
    cassandra, quorate = (server.answer(request) for server in servers)
    if cassandra == quorate and "error" not in cassandra:
        return "answered alike"
    if "error" in cassandra and cassandra["error"] == quorate.get("error"):
        return "rejected by both"
    print(json.dumps({"request": str(request), "cassandra": cassandra, "quorate": quorate, "after": earlier}))
    return "different"


def requests_of(seed, episode):
    random = Random(f"{seed} {episode}")
    yield "plain writes", Builder(random, episode).filling()
    for number in range(1, EPISODE_TRANSACTIONS + 1):
        if random.random() < 0.1:
            yield "plain writes", Builder(random, episode).plain()
        builder = Builder(random, episode)
        yield "prepared transactions" if builder.is_prepared else "unprepared transactions", builder.transaction()
        if number % STATE_INTERVAL == 0:
            for query in transactions.state_queries(episode):
                yield "states", query


def compare_episode(servers, seed, episode):
    """Stops at the first difference, after which the rows may have diverged."""
    counts, earlier = Counter(), []
    for kind, request in requests_of(seed, episode):
        outcome = compare(servers, request, earlier)
        counts[kind, outcome] += 1
        earlier.append(str(request))
        if outcome == "different":
            break
    return counts


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cassandra", help="Cassandra's address")
    parser.add_argument("quorate", help="Quorate's address")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--count", type=int, default=10_000, help="the number of transactions")
    arguments = parser.parse_args()

    servers = [Server(arguments.cassandra), Server(arguments.quorate)]
    episodes = range(-(-arguments.count // EPISODE_TRANSACTIONS))
    with ThreadPoolExecutor(CONCURRENT_EPISODES) as pool:
        counts = sum(pool.map(lambda episode: compare_episode(servers, arguments.seed, episode), episodes), Counter())
    if all(outcome != "different" for _, outcome in counts):
        for table in transactions.COLUMNS:
            counts["tables", compare(servers, Request(f"SELECT * FROM {table}", None), [])] += 1
    for (kind, outcome), count in sorted(counts.items()):
        print(f"{count:7} {kind}: {outcome}", file=sys.stderr)
    rejected = sum(count for (_, outcome), count in counts.items() if outcome == "rejected by both")
    if rejected > arguments.count / 3:
        return "too many statements were rejected"
    return 1 if any(outcome == "different" for _, outcome in counts) else 0


if __name__ == "__main__":
    sys.exit(main())
