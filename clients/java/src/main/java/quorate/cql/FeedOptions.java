package quorate.cql;

import com.datastax.oss.driver.api.core.context.DriverContext;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Objects;
import quorate.v1.QuorateOuterClass;
import quorate.v1.QuorateOuterClass.ChangesRequest;

/** The options of a {@link Feed} or a {@link Member}. By default, reading starts at the end of the feed. */
public final class FeedOptions {
    private final DriverContext driver;
    private final Link.Endpoints endpoints;
    private final ChangesRequest.Builder request;
    private String cursor;
    private Duration heartbeatTimeout = Duration.ofSeconds(20);
    private int leaseSeconds = 30;
    private boolean isExclusive;

    FeedOptions(DriverContext driver, Link.Endpoints endpoints, String keyspace, String table) {
        this.driver = driver;
        this.endpoints = endpoints;
        request = ChangesRequest.newBuilder().setKeyspace(keyspace).setTable(table).setWireValues(true);
    }

    /** Starts at the oldest change that is kept. */
    public FeedOptions fromOldest() {
        request.setOldest(QuorateOuterClass.Void.getDefaultInstance());
        return this;
    }

    /** Starts at a time of publication. */
    public FeedOptions from(Instant time) {
        request.setTime(ChronoUnit.MICROS.between(Instant.EPOCH, time));
        return this;
    }

    /** Starts with all stored rows. */
    public FeedOptions initialScan() {
        request.setInitialScan(QuorateOuterClass.Void.getDefaultInstance());
        return this;
    }

    /** Continues after a page's cursor, which overrides the start unless it is null. */
    public FeedOptions resume(String cursor) {
        this.cursor = cursor;
        return this;
    }

    /** Reads only these streams. */
    public FeedOptions streams(Integer... streams) {
        request.clearStreams().addAllStreams(List.of(streams));
        return this;
    }

    /** Delivers only the primary key and these columns. */
    public FeedOptions columns(String... names) {
        request.clearColumns().addAllColumns(List.of(names));
        return this;
    }

    /** Adds the current contents of each changed row. */
    public FeedOptions withRows() {
        request.setRows(true);
        return this;
    }

    /** Ends after the writes that a quorum has acknowledged by now. */
    public FeedOptions stopAtEnd() {
        request.setStopAtEnd(true);
        return this;
    }

    /** Makes {@link Page#resolved} advance at about this interval. */
    public FeedOptions resolvedEvery(Duration interval) {
        request.setResolvedIntervalSecs(Math.toIntExact(Math.max(1, interval.toSeconds())));
        return this;
    }

    /** Moves to another node after this long without a page. The default is 20 seconds. */
    public FeedOptions heartbeatTimeout(Duration timeout) {
        heartbeatTimeout = Objects.requireNonNull(timeout);
        return this;
    }

    /** Sets a member's lease. The default is 30 seconds, and processing a page must take less than half of it. */
    public FeedOptions lease(Duration lease) {
        if (lease.toSeconds() < 5 || lease.toSeconds() > 3600) {
            throw new IllegalArgumentException("the lease must be from 5 to 3600 seconds");
        }
        leaseSeconds = (int) lease.toSeconds();
        return this;
    }

    /** Makes a member ask for all streams or none. */
    public FeedOptions exclusive() {
        isExclusive = true;
        return this;
    }

    /** Opens the feed. */
    public Feed open() {
        return new Feed(new Reader(settings(), toRequest().build()));
    }

    /** Joins a named consumer. The cursor and the start apply only if that creates it. */
    public Member join(String consumer) {
        if (request.getStreamsCount() > 0) {
            throw new IllegalStateException("the cluster chooses the streams of a named consumer's member");
        }
        return new Member(settings(), toRequest().setConsumer(consumer).build(), leaseSeconds, isExclusive);
    }

    private ChangesRequest.Builder toRequest() {
        return cursor == null ? request.clone() : request.clone().setCursor(cursor);
    }

    private Reader.Settings settings() {
        return new Reader.Settings(driver, endpoints, heartbeatTimeout);
    }
}
