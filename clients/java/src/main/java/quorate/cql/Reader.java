package quorate.cql;

import com.datastax.oss.driver.api.core.context.DriverContext;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import quorate.v1.QuorateOuterClass.ChangesRequest;
import quorate.v1.QuorateOuterClass.ChangesResponse;

/** Reads a feed from one node at a time, and resumes on another from the last page that was returned. */
final class Reader {
    record Settings(DriverContext driver, Link.Endpoints endpoints, Duration heartbeatTimeout) {}

    static final MethodDescriptor<ChangesRequest, ChangesResponse> CHANGES = Link.method(
            MethodDescriptor.MethodType.SERVER_STREAMING,
            "Changes",
            ChangesRequest.getDefaultInstance(),
            ChangesResponse.getDefaultInstance());

    private final Settings settings;
    private final ChangesRequest.Builder request;
    private final Link link;
    private Call call;
    private boolean hasStarted;
    boolean hasEnded;
    long resolved;

    /** A call that reads at most one response ahead. */
    private static final class Call extends ClientCall.Listener<ChangesResponse> {
        final BlockingQueue<Object> received = new LinkedBlockingQueue<>();
        ClientCall<ChangesRequest, ChangesResponse> stream;
        Decoder decoder;
        long activeAt = System.nanoTime();

        @Override
        public void onMessage(ChangesResponse response) {
            received.add(response);
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            Status failure = status.isOk() ? Status.UNAVAILABLE.withDescription("the node ended the stream") : status;
            received.add(failure.asRuntimeException(trailers));
        }
    }

    Reader(Settings settings, ChangesRequest request) {
        this.settings = settings;
        this.request = request.toBuilder();
        link = new Link(settings.endpoints());
    }

    /** Returns the next page, or null after the timeout or a failure that can be retried. */
    Page poll(long timeoutNanos) {
        if (call == null) {
            call = connect();
        }
        long silenceLeft = call.activeAt + settings.heartbeatTimeout().toNanos() - System.nanoTime();
        Object received;
        try {
            received = call.received.poll(Math.min(timeoutNanos, silenceLeft), TimeUnit.NANOSECONDS);
        } catch (InterruptedException interruption) {
            throw FeedException.interrupted(interruption);
        }
        if (received instanceof ChangesResponse response) {
            return accept(response);
        }
        if (received == null && timeoutNanos < silenceLeft) {
            return null;
        }
        disconnect();
        Status silence = Status.DEADLINE_EXCEEDED.withDescription("no page for " + settings.heartbeatTimeout());
        link.failed(received instanceof StatusRuntimeException error ? error : silence.asRuntimeException());
        return null;
    }

    private Call connect() {
        var opened = new Call();
        opened.stream = link.channel().newCall(CHANGES, CallOptions.DEFAULT);
        opened.stream.start(opened, new Metadata());
        opened.stream.sendMessage(request.build());
        opened.stream.halfClose();
        opened.stream.request(1);
        return opened;
    }

    private Page accept(ChangesResponse response) {
        call.activeAt = System.nanoTime();
        call.stream.request(1);
        boolean isResuming = hasStarted && call.decoder == null;
        // A new call can begin with a lower time.
        long highest = Math.max(resolved, response.getResolved());
        Page page;
        try {
            if (response.hasSchema() || call.decoder == null) {
                call.decoder = new Decoder(settings.driver(), response.getSchema());
            }
            page = call.decoder.page(response, highest);
        } catch (RuntimeException error) {
            // Reading on in this call would skip the page.
            disconnect();
            throw error;
        }
        // A node sends its first page even if it cannot read the log. Counting that as progress would hide an outage.
        if (isResuming && page.events().isEmpty() && !response.getLast()) {
            return null;
        }
        link.succeeded();
        request.setCursor(page.cursor());
        hasStarted = true;
        resolved = highest;
        if (response.getLast()) {
            close();
        }
        return page;
    }

    private void disconnect() {
        call = null;
        link.close();
    }

    void close() {
        hasEnded = true;
        disconnect();
    }
}
