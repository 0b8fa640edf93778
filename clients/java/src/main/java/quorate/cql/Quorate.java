package quorate.cql;

import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.uuid.Uuids;
import io.grpc.ChannelCredentials;
import io.grpc.InsecureChannelCredentials;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import java.util.function.Supplier;

/** Adds Quorate's features to a session of the Cassandra driver, which the caller closes. Threads can share it. */
public final class Quorate {
    private final Executor executor;
    private final Duration retryTimeout;
    private final int grpcPort;
    private final List<String> grpcAddresses;
    private final ChannelCredentials grpcCredentials;
    private final Supplier<String> authorization;

    private Quorate(Builder builder) {
        executor = new Executor(builder.driver, builder.retryTimeout);
        retryTimeout = builder.retryTimeout;
        grpcPort = builder.grpcPort;
        grpcAddresses = builder.grpcAddresses;
        grpcCredentials = builder.grpcCredentials;
        authorization = builder.authorization;
    }

    /** Returns a client with the default settings. */
    public static Quorate of(CqlSession driver) {
        return builder(driver).build();
    }

    /** Returns a builder, for other settings. */
    public static Builder builder(CqlSession driver) {
        return new Builder(driver);
    }

    /** Returns a new idempotency key, which is valid for five minutes. */
    public static UUID newKey() {
        // Containers can share an address and a process ID, and two requests with one key would count as one.
        return new UUID(Uuids.timeBased().getMostSignificantBits(), UUID.randomUUID().getLeastSignificantBits());
    }

    /** Returns the driver's session. */
    public CqlSession driver() {
        return executor.driver;
    }

    /** Prepares a statement, and binds its values by position. */
    public Request request(String cql, Object... values) {
        return new Request(executor, null, cql, values);
    }

    /** Executes a {@link Request} with the default options. */
    public Result execute(String cql, Object... values) {
        return request(cql, values).execute();
    }

    /** Starts a session. */
    public Session session() {
        return session(new byte[0]);
    }

    /** Resumes a session from its token. */
    public Session session(byte[] token) {
        return new Session(executor, token);
    }

    /** Decides the attempt that returned this ticket, and returns whether it was applied. */
    public boolean settle(String ticket) {
        return executor.settle(ticket);
    }

    /** Prepares to read a table's change feed. The names are case-sensitive and have no quotes. */
    public FeedOptions changes(String keyspace, String table) {
        if (grpcCredentials == null && driver().getContext().getSslEngineFactory().isPresent()) {
            throw new IllegalStateException("the driver uses TLS, so feeds need grpcCredentials");
        }
        var credentials = Objects.requireNonNullElseGet(grpcCredentials, InsecureChannelCredentials::create);
        var endpoints = new Link.Endpoints(this::addresses, credentials, authorization, retryTimeout);
        return new FeedOptions(driver().getContext(), endpoints, keyspace, table);
    }

    private List<String> addresses() {
        if (!grpcAddresses.isEmpty()) {
            return grpcAddresses;
        }
        return executor.localNodes().stream()
                .map(node -> ((InetSocketAddress) node.getEndPoint().resolve()).getHostString())
                .map(host -> (host.contains(":") ? "[" + host + "]" : host) + ":" + grpcPort)
                .sorted()
                .toList();
    }

    /** The settings of a client. Only feeds use gRPC. */
    public static final class Builder {
        private final CqlSession driver;
        private Duration retryTimeout = Duration.ofMinutes(1);
        private int grpcPort = 9160;
        private List<String> grpcAddresses = List.of();
        private ChannelCredentials grpcCredentials;
        private Supplier<String> authorization;

        private Builder(CqlSession driver) {
            this.driver = Objects.requireNonNull(driver);
        }

        /** Sets the time after which a request or a feed is no longer retried. The default is a minute. */
        public Builder retryTimeout(Duration timeout) {
            retryTimeout = Objects.requireNonNull(timeout);
            return this;
        }

        /** Sets the gRPC port of the driver's local nodes. The default is 9160. */
        public Builder grpcPort(int port) {
            grpcPort = port;
            return this;
        }

        /** Uses these addresses, as {@code HOST:PORT}, instead of the driver's nodes. */
        public Builder grpcAddresses(List<String> addresses) {
            grpcAddresses = List.copyOf(addresses);
            return this;
        }

        /** Sets the TLS options for gRPC. */
        public Builder grpcCredentials(ChannelCredentials credentials) {
            grpcCredentials = credentials;
            return this;
        }

        /** Logs in to gRPC with a password. */
        public Builder login(String role, String password) {
            byte[] login = (role + ":" + password).getBytes(StandardCharsets.UTF_8);
            return authorization(() -> "Basic " + Base64.getEncoder().encodeToString(login));
        }

        /** Supplies the {@code authorization} header of each gRPC call, such as {@code Bearer TOKEN}. */
        public Builder authorization(Supplier<String> header) {
            authorization = header;
            return this;
        }

        /** Returns the client. */
        public Quorate build() {
            return new Quorate(this);
        }
    }
}
