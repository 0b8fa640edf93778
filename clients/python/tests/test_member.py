"""A member's loop against a scripted node."""

from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from quorate_cql import FeedError, FeedReason, Member
from quorate_cql._rpc import Endpoints, message
from quorate_cql.feed import changes_request


class Node:
    """A feed without events, whose cursors count from the assigned one to 9."""

    def __init__(self):
        self.syncs = []
        self.assignment = {"fence": 1, "cursor": "0"}
        self.failures = []

    def sync(self, request, context):
        self.syncs.append(message("SyncConsumerRequest").FromString(request))
        if self.failures:
            code, reason = self.failures.pop(0)
            error = message("Error")(feed_reason=reason).SerializeToString()
            details = message("StatusDetails")(details=[{"value": error}]).SerializeToString()
            context.set_trailing_metadata([("grpc-status-details-bin", details)])
            context.abort(code, "scripted")
        return message("SyncConsumerResponse")(lease_left_millis=30_000, **self.assignment).SerializeToString()

    def changes(self, request, _context):
        for position in range(int(message("ChangesRequest").FromString(request).cursor) + 1, 10):
            yield message("ChangesResponse")(schema={}, cursor=str(position), last=position == 9).SerializeToString()


@pytest.fixture
def joined(pytestconfig):
    node = Node()
    handlers = {
        "SyncConsumer": grpc.unary_unary_rpc_method_handler(node.sync),
        "Changes": grpc.unary_stream_rpc_method_handler(node.changes),
    }
    server = grpc.server(ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("quorate.v1.Quorate", handlers)])
    settings = dict(line.split("=", 1) for line in pytestconfig.getini("quorate_settings"))
    host = settings.get("listen_address", "127.0.0.1")
    port = server.add_insecure_port(f"{host}:0")
    server.start()
    endpoints = Endpoints(lambda: [f"{host}:{port}"], None, None, 20, 20)
    with Member(endpoints, changes_request("k", "t", "oldest", None), 30, False) as member:
        yield node, member
    server.stop(None)


def test_only_processed_pages_are_acknowledged(joined):
    node, member = joined
    assert node.syncs[0].start.HasField("oldest")
    assert [next(member).cursor for _ in range(2)] == ["1", "2"]
    node.failures.append((grpc.StatusCode.UNAVAILABLE, 0))
    member.renew()
    assert node.syncs[-1].cursor == "1" and not node.failures
    assert [page.cursor for page in member][-1] == "9"
    assert (node.syncs[-1].cursor, node.syncs[-1].leave) == ("9", True)


def test_lost_lease_discards_pages_and_joins_with_a_new_id(joined):
    node, member = joined
    next(member)
    node.failures.append((grpc.StatusCode.ABORTED, 30))
    node.assignment = {"fence": 2, "cursor": "5"}
    with pytest.raises(FeedError) as caught:
        member.acknowledge()
    assert caught.value.reason is FeedReason.LEASE_LOST
    assert (next(member).cursor, member.fence) == ("6", 2)
    assert node.syncs[-1].member != node.syncs[0].member
    assert [sync.member for sync in node.syncs if sync.leave] == [node.syncs[0].member]
    assert all(sync.cursor == "" for sync in node.syncs if sync.member != node.syncs[0].member)
