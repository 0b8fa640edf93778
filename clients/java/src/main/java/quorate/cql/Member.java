package quorate.cql;

import io.grpc.CallOptions;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.stub.ClientCalls;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.v1.QuorateOuterClass.ChangesRequest;
import quorate.v1.QuorateOuterClass.ConsumerStart;
import quorate.v1.QuorateOuterClass.SyncConsumerRequest;
import quorate.v1.QuorateOuterClass.SyncConsumerResponse;

/**
 * A member of a named consumer, which reads the streams that the cluster assigns to it.
 *
 * <p>A page counts as processed when the next one is requested, or at {@link #acknowledge}, so each event is processed
 * at least once. No thread renews the lease: a member that hangs loses its streams, and later joins again.
 */
public final class Member implements Pages {
    private static final Logger LOG = LoggerFactory.getLogger(Member.class);
    static final MethodDescriptor<SyncConsumerRequest, SyncConsumerResponse> SYNC = Link.method(
            MethodDescriptor.MethodType.UNARY,
            "SyncConsumer",
            SyncConsumerRequest.getDefaultInstance(),
            SyncConsumerResponse.getDefaultInstance());
    private static final Duration SYNC_INTERVAL = Duration.ofSeconds(1);
    // The number of silent nodes that a sync can try within one lease.
    private static final int ATTEMPTS_PER_LEASE = 4;

    private final Reader.Settings settings;
    private final ChangesRequest changes;
    private final SyncConsumerRequest.Builder request;
    private final Link link;
    private SyncConsumerResponse assignment = SyncConsumerResponse.getDefaultInstance();
    private Reader reader;
    private Page received;
    // The last page of these streams, without its events.
    private Page reported;
    private String returnedCursor;
    private long nextSync;
    private long leaseEnd;
    private boolean hasEnded;

    Member(Reader.Settings settings, ChangesRequest changes, int leaseSeconds, boolean isExclusive) {
        this.settings = settings;
        this.changes = changes;
        link = new Link(settings.endpoints());
        ConsumerStart.Builder start = switch (changes.getStartCase()) {
            case CURSOR -> ConsumerStart.newBuilder().setCursor(changes.getCursor());
            case OLDEST -> ConsumerStart.newBuilder().setOldest(changes.getOldest());
            case TIME -> ConsumerStart.newBuilder().setTime(changes.getTime());
            case INITIAL_SCAN -> ConsumerStart.newBuilder().setInitialScan(changes.getInitialScan());
            case START_NOT_SET -> ConsumerStart.newBuilder();
        };
        request = SyncConsumerRequest.newBuilder()
                .setKeyspace(changes.getKeyspace())
                .setTable(changes.getTable())
                .setConsumer(changes.getConsumer())
                .setMember(UUID.randomUUID().toString())
                .setLeaseSecs(leaseSeconds)
                .setExclusive(isExclusive)
                .setStart(start);
        sync();
    }

    /** Returns the streams of the last page. */
    public List<Integer> streams() {
        return assignment.getStreamsList();
    }

    /** Returns the fencing token of those streams. A stream's next member has a higher one. */
    public long fence() {
        return assignment.getFence();
    }

    @Override
    public Page next() {
        finishPage();
        while (!hasEnded) {
            long now = System.nanoTime();
            long wait = Math.min(nextSync - now, leaseEnd - now);
            if (wait <= 0) {
                syncOrRejoin();
            } else if (reader == null) {
                sleep(wait);
            } else if (received != null) {
                Page page = received;
                received = null;
                returnedCursor = page.cursor();
                Instant resolved = resolved();
                reported = copyOf(page, List.of(), resolved);
                return copyOf(page, page.events(), resolved);
            } else if (reader.hasEnded) {
                long fence = fence();
                syncOrRejoin();
                if (reported != null && !Objects.equals(reported.resolved(), resolved())) {
                    // Only the acknowledgement of the last page gives the consumer its resolved time.
                    received = reported;
                } else if (fence() == fence) {
                    // Otherwise the cluster has assigned other streams meanwhile.
                    close();
                }
            } else {
                received = reader.poll(wait);
            }
        }
        return null;
    }

    /** Stores the position after the last page now. Throws {@link FeedException} if the lease is lost. */
    public void acknowledge() {
        finishPage();
        if (fence() != 0 && !hasEnded) {
            sync();
        }
    }

    /** Renews the lease without acknowledging the last page. Throws {@link FeedException} if the lease is lost. */
    public void renew() {
        if (fence() != 0 && !hasEnded) {
            // A new assignment is offered again at the next sync.
            call();
        }
    }

    /** Gives up the streams. The last page is delivered again, unless it was acknowledged. */
    @Override
    public void close() {
        if (hasEnded) {
            return;
        }
        hasEnded = true;
        if (reader != null) {
            reader.close();
        }
        try {
            leave();
        } finally {
            link.close();
        }
    }

    private Instant resolved() {
        return Decoder.timeOf(assignment.getResolved());
    }

    private static Page copyOf(Page page, List<Event> events, Instant resolved) {
        return new Page(events, page.cursor(), page.caughtUp(), resolved, page.descending(), page.columnDroppedAt());
    }

    private void leave() {
        request.setLeave(true);
        try {
            call();
        } catch (FeedException error) {
            // An earlier attempt may have succeeded.
            if (error.reason() != FeedException.Reason.LEASE_LOST) {
                throw error;
            }
        } finally {
            request.setLeave(false);
            leaseEnd = System.nanoTime();
        }
    }

    private static void sleep(long nanos) {
        try {
            TimeUnit.NANOSECONDS.sleep(nanos);
        } catch (InterruptedException interruption) {
            throw FeedException.interrupted(interruption);
        }
    }

    private void finishPage() {
        if (returnedCursor != null) {
            request.setCursor(returnedCursor);
            returnedCursor = null;
            if (changes.getResolvedIntervalSecs() > 0) {
                request.setResolved(reader.resolved);
            }
        }
    }

    private void syncOrRejoin() {
        try {
            sync();
        } catch (FeedException error) {
            if (error.reason() != FeedException.Reason.LEASE_LOST) {
                throw error;
            }
            LOG.warn("A member of the consumer {} lost its lease; joining again", request.getConsumer());
        }
    }

    private void sync() {
        try {
            assign(call());
            nextSync = System.nanoTime() + SYNC_INTERVAL.toNanos();
        } catch (FeedException error) {
            if (error.reason() == FeedException.Reason.LEASE_LOST) {
                // After a reset, the streams would otherwise stay unassigned until the lease has ended.
                leave();
                request.setMember(UUID.randomUUID().toString());
                assign(SyncConsumerResponse.getDefaultInstance());
            }
            throw error;
        }
    }

    private void assign(SyncConsumerResponse response) {
        assignment = response;
        if (response.getFence() == request.getFence()) {
            return;
        }
        request.setFence(response.getFence()).clearCursor().clearResolved();
        if (reader != null) {
            reader.close();
        }
        received = null;
        reported = null;
        String cursor = response.getCursor();
        reader = cursor.isEmpty() ? null : new Reader(settings, changes.toBuilder().setCursor(cursor).build());
    }

    /** Sends a sync until a node answers it. */
    private SyncConsumerResponse call() {
        long timeoutMillis = settings.heartbeatTimeout().toMillis();
        // A join has no lease to lose, and may have to wait for the barrier of an initial scan.
        if (request.getFence() != 0) {
            timeoutMillis = Math.min(timeoutMillis, request.getLeaseSecs() * 1000L / ATTEMPTS_PER_LEASE);
        }
        link.succeeded();
        while (true) {
            long sentAt = System.nanoTime();
            CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(timeoutMillis, TimeUnit.MILLISECONDS);
            try {
                var response = ClientCalls.blockingUnaryCall(link.channel(), SYNC, options, request.build());
                leaseEnd = sentAt + TimeUnit.MILLISECONDS.toNanos(response.getLeaseLeftMillis());
                return response;
            } catch (StatusRuntimeException error) {
                link.failed(error);
            }
        }
    }
}
