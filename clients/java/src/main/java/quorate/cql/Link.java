package quorate.cql;

import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.Message;
import io.grpc.Channel;
import io.grpc.ChannelCredentials;
import io.grpc.ClientInterceptors;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.MetadataUtils;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Supplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import quorate.v1.QuorateOuterClass;
import quorate.v1.QuorateOuterClass.StatusDetails;

/** A gRPC channel to one node at a time, which moves to the next node after a failure. */
final class Link {
    record Endpoints(
            Supplier<List<String>> addresses,
            ChannelCredentials credentials,
            Supplier<String> authorization,
            Duration retryTimeout) {}

    private static final Logger LOG = LoggerFactory.getLogger(Link.class);
    private static final Metadata.Key<String> AUTHORIZATION =
            Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
    static final Metadata.Key<byte[]> DETAILS =
            Metadata.Key.of("grpc-status-details-bin", Metadata.BINARY_BYTE_MARSHALLER);

    private final Endpoints endpoints;
    private int rotation = ThreadLocalRandom.current().nextInt(1 << 16);
    private ManagedChannel channel;
    private String address;
    private Backoff backoff;

    Link(Endpoints endpoints) {
        this.endpoints = endpoints;
    }

    static <Q extends Message, R extends Message> MethodDescriptor<Q, R> method(
            MethodDescriptor.MethodType type, String name, Q request, R response) {
        return MethodDescriptor.newBuilder(ProtoUtils.marshaller(request), ProtoUtils.marshaller(response))
                .setType(type)
                .setFullMethodName("quorate.v1.Quorate/" + name)
                .build();
    }

    Channel channel() {
        if (channel == null) {
            List<String> addresses = endpoints.addresses().get();
            if (addresses.isEmpty()) {
                throw new FeedException("the driver knows no local node", FeedException.Reason.STALLED, null);
            }
            address = addresses.get(rotation++ % addresses.size());
            // A change is never split, so a limit could stop a consumer for good.
            channel = Grpc.newChannelBuilder(address, endpoints.credentials())
                    .maxInboundMessageSize(Integer.MAX_VALUE)
                    .build();
        }
        var headers = new Metadata();
        if (endpoints.authorization() != null) {
            headers.put(AUTHORIZATION, endpoints.authorization().get());
        }
        return ClientInterceptors.intercept(channel, MetadataUtils.newAttachHeadersInterceptor(headers));
    }

    void succeeded() {
        backoff = null;
    }

    /** Closes the channel, and pauses before the next attempt. Throws if there should be none. */
    void failed(StatusRuntimeException cause) {
        close();
        String text = Objects.requireNonNullElse(cause.getStatus().getDescription(), cause.getMessage());
        FeedException.Reason reason = reasonOf(cause);
        if (reason != null) {
            throw new FeedException(text, reason, cause);
        }
        if (backoff == null) {
            backoff = new Backoff(endpoints.retryTimeout());
        }
        LOG.warn("A change feed call to {} failed: {}", address, text);
        if (!backoff.pause()) {
            backoff = null;
            if (Thread.currentThread().isInterrupted()) {
                throw FeedException.interrupted(cause);
            }
            String message = "the change feed is unavailable: " + address + ": " + text;
            throw new FeedException(message, FeedException.Reason.STALLED, cause);
        }
    }

    void close() {
        if (channel != null) {
            channel.shutdownNow();
            channel = null;
        }
    }

    /** Returns null if another attempt may succeed. */
    private static FeedException.Reason reasonOf(StatusRuntimeException error) {
        return switch (detailsOf(error).getFeedReason()) {
            case FEED_REASON_EXPIRED -> FeedException.Reason.EXPIRED;
            case FEED_REASON_FOREIGN_CURSOR -> FeedException.Reason.FOREIGN_CURSOR;
            case FEED_REASON_DIVERGED -> FeedException.Reason.DIVERGED;
            case FEED_REASON_MALFORMED_CURSOR -> FeedException.Reason.MALFORMED_CURSOR;
            case FEED_REASON_NO_FEED -> FeedException.Reason.NO_FEED;
            case FEED_REASON_LEASE_LOST -> FeedException.Reason.LEASE_LOST;
            case UNRECOGNIZED -> FeedException.Reason.REFUSED;
            case FEED_REASON_UNSPECIFIED -> switch (error.getStatus().getCode()) {
                case INVALID_ARGUMENT, FAILED_PRECONDITION, PERMISSION_DENIED, UNAUTHENTICATED, UNIMPLEMENTED ->
                        FeedException.Reason.REFUSED;
                default -> null;
            };
        };
    }

    private static QuorateOuterClass.Error detailsOf(StatusRuntimeException error) {
        byte[] bytes = error.getTrailers() == null ? null : error.getTrailers().get(DETAILS);
        try {
            StatusDetails status = StatusDetails.parseFrom(bytes == null ? new byte[0] : bytes);
            if (status.getDetailsCount() > 0) {
                return QuorateOuterClass.Error.parseFrom(status.getDetails(0).getValue());
            }
        } catch (InvalidProtocolBufferException malformed) {
            error.addSuppressed(malformed);
        }
        return QuorateOuterClass.Error.getDefaultInstance();
    }
}
