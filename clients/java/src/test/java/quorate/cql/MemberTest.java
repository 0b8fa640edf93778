package quorate.cql;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Any;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.Server;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.ServerCalls;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.StreamSupport;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import quorate.v1.QuorateOuterClass;
import quorate.v1.QuorateOuterClass.ChangesRequest;
import quorate.v1.QuorateOuterClass.ChangesResponse;
import quorate.v1.QuorateOuterClass.StatusDetails;
import quorate.v1.QuorateOuterClass.SyncConsumerRequest;
import quorate.v1.QuorateOuterClass.SyncConsumerResponse;

/** A member's loop against a scripted feed without events, whose cursors count from the assigned one to 9. */
class MemberTest {
    private final List<SyncConsumerRequest> syncs = new CopyOnWriteArrayList<>();
    private volatile SyncConsumerResponse assignment = assignment(1, "0");
    private volatile boolean losesLease;
    private Server server;
    private Member member;

    private static SyncConsumerResponse assignment(long fence, String cursor) {
        return SyncConsumerResponse.newBuilder().setFence(fence).setCursor(cursor).setLeaseLeftMillis(30_000).build();
    }

    private void sync(SyncConsumerRequest request, StreamObserver<SyncConsumerResponse> reply) {
        syncs.add(request);
        if (!losesLease) {
            reply.onNext(assignment);
            reply.onCompleted();
            return;
        }
        losesLease = false;
        var error = QuorateOuterClass.Error.newBuilder()
                .setFeedReason(QuorateOuterClass.Error.FeedReason.FEED_REASON_LEASE_LOST);
        var trailers = new Metadata();
        trailers.put(
                Link.DETAILS, StatusDetails.newBuilder().addDetails(Any.pack(error.build())).build().toByteArray());
        reply.onError(Status.ABORTED.asRuntimeException(trailers));
    }

    private void changes(ChangesRequest request, StreamObserver<ChangesResponse> reply) {
        for (int position = Integer.parseInt(request.getCursor()) + 1; position <= 9; position++) {
            reply.onNext(ChangesResponse.newBuilder().setCursor("" + position).setLast(position == 9).build());
        }
        reply.onCompleted();
    }

    private SyncConsumerRequest lastSync() {
        return syncs.get(syncs.size() - 1);
    }

    @BeforeEach
    void join() throws IOException {
        var service = ServerServiceDefinition.builder("quorate.v1.Quorate")
                .addMethod(Member.SYNC, ServerCalls.asyncUnaryCall(this::sync))
                .addMethod(Reader.CHANGES, ServerCalls.asyncServerStreamingCall(this::changes))
                .build();
        String host = System.getProperty("listen_address", "127.0.0.1");
        server = NettyServerBuilder.forAddress(new InetSocketAddress(host, 0)).addService(service).build().start();
        List<String> addresses = List.of(host + ":" + server.getPort());
        var endpoints =
                new Link.Endpoints(() -> addresses, InsecureChannelCredentials.create(), null, Duration.ofSeconds(20));
        member = new FeedOptions(null, endpoints, "k", "t").fromOldest().join("search");
    }

    @AfterEach
    void stop() {
        member.close();
        server.shutdownNow();
    }

    @Test
    void onlyProcessedPagesAreAcknowledged() {
        assertTrue(syncs.get(0).getStart().hasOldest());
        assertEquals("1", member.next().cursor());
        assertEquals("2", member.next().cursor());
        member.renew();
        assertEquals("1", lastSync().getCursor());
        assertEquals(7, StreamSupport.stream(member.spliterator(), false).count());
        assertEquals("9", lastSync().getCursor());
        assertTrue(lastSync().getLeave());
    }

    @Test
    void lostLeaseDiscardsPagesAndJoinsWithANewId() {
        member.next();
        losesLease = true;
        assignment = assignment(2, "5");
        assertEquals(FeedException.Reason.LEASE_LOST, assertThrows(FeedException.class, member::acknowledge).reason());
        assertTrue(lastSync().getLeave());
        assertEquals("6", member.next().cursor());
        assertNotEquals(syncs.get(0).getMember(), lastSync().getMember());
        assertEquals("", lastSync().getCursor());
    }
}
