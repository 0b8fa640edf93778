package quorate.cql;

import com.datastax.oss.driver.api.core.ConsistencyLevel;
import com.datastax.oss.driver.api.core.cql.AsyncResultSet;
import com.datastax.oss.driver.api.core.cql.BoundStatement;
import com.datastax.oss.driver.api.core.cql.Statement;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.function.UnaryOperator;

/**
 * A statement with its options. Transactions, LWTs and counter updates get an idempotency key. Another write is
 * repeated after an unknown outcome only if it is {@link #idempotent}.
 */
public final class Request {
    private final Executor executor;
    private final Session session;
    private final Map<String, ByteBuffer> payload = new HashMap<>();
    private BoundStatement statement;
    private Attempts.Mode mode;
    private UUID key;

    Request(Executor executor, Session session, String cql, Object[] values) {
        this.executor = executor;
        this.session = session;
        Executor.Prepared prepared = executor.prepare(cql);
        try {
            statement = prepared.statement().bind(values);
        } catch (ClassCastException cause) {
            // The driver reports other mismatches itself, but casts a marker's type for a collection.
            throw new IllegalArgumentException(
                    "a collection was given for a marker of another type; values are bound by position", cause);
        }
        mode = prepared.mode();
    }

    /** Sets the consistency level, instead of the driver's. */
    public Request consistency(ConsistencyLevel level) {
        return configure(bound -> bound.setConsistencyLevel(level));
    }

    /** Changes the driver's statement, for example to bind by name or to set the page size. */
    public Request configure(UnaryOperator<BoundStatement> change) {
        statement = change.apply(statement);
        return this;
    }

    /** Makes a read include every write that was acknowledged more than this long ago. */
    public Request maxStaleness(Duration bound) {
        byte[] text = (bound.toMillis() + "ms").getBytes(StandardCharsets.UTF_8);
        payload.put("quorate-max-staleness", ByteBuffer.wrap(text));
        return this;
    }

    /** Asks for a {@link Receipt}. */
    public Request withReceipt() {
        payload.put("quorate-receipt", Attempts.EMPTY);
        return this;
    }

    /** Declares that a write sets or deletes fixed values, and so is safe to repeat with the same timestamp. */
    public Request idempotent() {
        if (mode == Attempts.Mode.ONCE) {
            mode = Attempts.Mode.IDEMPOTENT;
        }
        return this;
    }

    /** Uses a key from {@link Quorate#newKey}, with which another process can repeat the request. */
    public Request key(UUID key) {
        this.key = Objects.requireNonNull(key);
        mode = Attempts.Mode.KEYED;
        return this;
    }

    /**
     * Executes the statement, and retries it as far as that is safe.
     *
     * @throws RequestException with the outcome of all attempts
     */
    public Result execute() {
        BoundStatement first = statement;
        if (mode == Attempts.Mode.IDEMPOTENT && first.getQueryTimestamp() == Statement.NO_DEFAULT_TIMESTAMP) {
            // With a new timestamp, a retry could overwrite a later write.
            first = first.setQueryTimestamp(nextTimestamp());
        }
        return fetch(first);
    }

    /** Uses the driver's generator, which orders this write with the session's others, unless the nodes choose. */
    private long nextTimestamp() {
        long timestamp = executor.driver.getContext().getTimestampGenerator().next();
        return timestamp == Statement.NO_DEFAULT_TIMESTAMP
                ? ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now())
                : timestamp;
    }

    private Result fetch(BoundStatement page) {
        var attempts = new Attempts(mode, key);
        AsyncResultSet response = session == null
                ? executor.execute(page, attempts, payload)
                : session.send(page, attempts, payload);
        return new Result(response, state -> fetch(page.setPagingState(state)));
    }
}
