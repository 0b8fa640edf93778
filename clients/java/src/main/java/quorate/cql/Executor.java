package quorate.cql;

import com.datastax.oss.driver.api.core.CqlIdentifier;
import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.DriverException;
import com.datastax.oss.driver.api.core.NoNodeAvailableException;
import com.datastax.oss.driver.api.core.cql.AsyncResultSet;
import com.datastax.oss.driver.api.core.cql.PreparedStatement;
import com.datastax.oss.driver.api.core.cql.SimpleStatement;
import com.datastax.oss.driver.api.core.cql.Statement;
import com.datastax.oss.driver.api.core.loadbalancing.NodeDistance;
import com.datastax.oss.driver.api.core.metadata.Node;
import com.datastax.oss.driver.api.core.metadata.schema.KeyspaceMetadata;
import com.datastax.oss.driver.api.core.servererrors.InvalidQueryException;
import com.datastax.oss.driver.api.core.servererrors.QueryValidationException;
import com.datastax.oss.driver.api.core.type.DataTypes;
import com.datastax.oss.driver.internal.core.context.InternalDriverContext;
import com.datastax.oss.driver.internal.core.cql.CqlPrepareAsyncProcessor;
import com.datastax.oss.driver.internal.core.cql.DefaultPrepareRequest;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;

/** Prepares statements, and carries out the retries that {@link Attempts} allows. */
final class Executor {
    record Prepared(PreparedStatement statement, Attempts.Mode mode, long generation) {}

    static final int PREPARED_MAX = 1000;

    final CqlSession driver;
    private final Duration retryTimeout;
    // The cache's monitor also guards the fields below it.
    private final Map<String, Prepared> cache = new LinkedHashMap<>(16, 0.75f, true);
    private Map<CqlIdentifier, KeyspaceMetadata> schema;
    private Optional<CqlIdentifier> keyspace;
    private long generation;

    Executor(CqlSession driver, Duration retryTimeout) {
        this.driver = driver;
        this.retryTimeout = retryTimeout;
    }

    Prepared prepare(String cql) {
        long current;
        synchronized (cache) {
            current = updateGeneration();
            Prepared cached = cache.get(cql);
            if (cached != null && cached.generation() == current) {
                return cached;
            }
            if (cached != null) {
                // A node would misread values that have the old types, or use the old keyspace.
                evict(cql);
            }
        }
        PreparedStatement statement = prepareWithRetries(cql);
        var prepared = new Prepared(statement, Attempts.classify(cql, isCounterTable(statement)), current);
        synchronized (cache) {
            cache.put(cql, prepared);
            if (cache.size() > PREPARED_MAX) {
                evict(cache.keySet().iterator().next());
            }
        }
        return prepared;
    }

    /** Returns a number that changes with the schema and the current keyspace. */
    private long updateGeneration() {
        // The map is immutable, and the driver replaces it when it refreshes the schema.
        Map<CqlIdentifier, KeyspaceMetadata> latestSchema = driver.getMetadata().getKeyspaces();
        Optional<CqlIdentifier> latestKeyspace = driver.getKeyspace();
        if (latestSchema != schema || !latestKeyspace.equals(keyspace)) {
            schema = latestSchema;
            keyspace = latestKeyspace;
            generation++;
        }
        return generation;
    }

    /** Also removes the statement from the driver's cache, which has no limit and is keyed by the text alone. */
    private void evict(String cql) {
        cache.remove(cql);
        var context = (InternalDriverContext) driver.getContext();
        for (var processor : context.getRequestProcessorRegistry().getProcessors()) {
            if (processor instanceof CqlPrepareAsyncProcessor preparer) {
                preparer.getCache().invalidate(new DefaultPrepareRequest(cql));
            }
        }
    }

    private PreparedStatement prepareWithRetries(String cql) {
        var backoff = new Backoff(retryTimeout);
        while (true) {
            try {
                return driver.prepare(cql);
            } catch (DriverException cause) {
                var error = new RequestException(cause, Outcome.FAILED);
                if (cause instanceof QueryValidationException) {
                    error.kind = "InvalidRequest";
                }
                if (error.kind != null || driver.isClosed() || !backoff.pause()) {
                    throw error;
                }
            }
        }
    }

    private boolean isCounterTable(PreparedStatement statement) {
        if (statement.getVariableDefinitions().size() == 0) {
            return false;
        }
        var marker = statement.getVariableDefinitions().get(0);
        return driver.getMetadata().getKeyspace(marker.getKeyspace())
                .flatMap(metadata -> metadata.getTable(marker.getTable())).stream()
                .flatMap(table -> table.getColumns().values().stream())
                .anyMatch(column -> column.getType().equals(DataTypes.COUNTER));
    }

    boolean settle(String ticket) {
        if (!ticket.matches("0x\\p{XDigit}+")) {
            throw new IllegalArgumentException("a ticket consists of 0x and hexadecimal digits");
        }
        try {
            var statement = SimpleStatement.newInstance("SETTLE " + ticket);
            return execute(statement, new Attempts(Attempts.Mode.READ, null), Map.of()).wasApplied();
        } catch (RequestException error) {
            // The failure of SETTLE says nothing about the write.
            error.outcome = Outcome.INDETERMINATE;
            error.ticket = ticket;
            throw error;
        }
    }

    AsyncResultSet execute(Statement<?> statement, Attempts attempts, Map<String, ByteBuffer> extra) {
        var backoff = new Backoff(retryTimeout);
        int rotation = ThreadLocalRandom.current().nextInt(1 << 16);
        Node node = null;
        while (true) {
            Map<String, ByteBuffer> payload = attempts.payload();
            payload.putAll(extra);
            // With quorate-outcome, the driver retries only idempotent statements.
            Statement<?> attempt = statement.setIdempotent(false).setCustomPayload(payload).setNode(node);
            RequestException error;
            try {
                return driver.executeAsync(attempt).toCompletableFuture().get();
            } catch (InterruptedException interruption) {
                Thread.currentThread().interrupt();
                throw new RequestException(interruption, Outcome.INDETERMINATE);
            } catch (ExecutionException failure) {
                Throwable cause = failure.getCause();
                boolean isUnsent = cause instanceof NoNodeAvailableException && !attempts.isInDoubt();
                error = cause instanceof InvalidQueryException
                        ? RequestException.parse(cause, attempts.isInDoubt())
                        : new RequestException(cause, isUnsent ? Outcome.FAILED : Outcome.INDETERMINATE);
            }
            boolean shouldRetry = attempts.shouldRetry(error);
            if (attempts.mode == Attempts.Mode.ONCE && error.outcome == Outcome.INDETERMINATE && error.ticket != null) {
                // A write to a transactional table. Only this attempt is in doubt, so its ticket decides.
                try {
                    error.outcome = settle(error.ticket) ? Outcome.APPLIED : Outcome.FAILED;
                    shouldRetry = attempts.shouldRetry(error);
                } catch (RequestException unsettled) {
                    error.addSuppressed(unsettled);
                }
            }
            if (!shouldRetry || driver.isClosed() || !backoff.pause()) {
                throw error;
            }
            // The driver could choose the same replica again, even if it hangs.
            List<Node> nodes = localNodes().stream().filter(other -> other.getOpenConnections() > 0).toList();
            node = nodes.isEmpty() ? null : nodes.get(rotation++ % nodes.size());
        }
    }

    List<Node> localNodes() {
        return driver.getMetadata().getNodes().values().stream()
                .filter(node -> node.getDistance() == NodeDistance.LOCAL)
                .toList();
    }
}
