package quorate.cql;

import com.datastax.oss.driver.api.core.cql.AsyncResultSet;
import com.datastax.oss.driver.api.core.cql.BoundStatement;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;

/** A sequence of requests with read-your-writes and monotonic reads. They run one at a time. */
public final class Session {
    private static final String KEY = "quorate-session";

    private final Executor executor;
    private volatile byte[] token;

    Session(Executor executor, byte[] token) {
        this.executor = executor;
        this.token = token.clone();
    }

    /** As {@link Quorate#request}, in this session. */
    public Request request(String cql, Object... values) {
        return new Request(executor, this, cql, values);
    }

    /** As {@link Quorate#execute}, in this session. */
    public Result execute(String cql, Object... values) {
        return request(cql, values).execute();
    }

    /** Returns the state of the session, with which another process can resume it. */
    public byte[] token() {
        return token.clone();
    }

    synchronized AsyncResultSet send(BoundStatement statement, Attempts attempts, Map<String, ByteBuffer> extra) {
        var payload = new HashMap<>(extra);
        payload.put(KEY, ByteBuffer.wrap(token));
        AsyncResultSet response = executor.execute(statement, attempts, payload);
        ByteBuffer next = response.getExecutionInfo().getIncomingPayload().get(KEY);
        if (next != null && next.hasRemaining()) {
            byte[] bytes = new byte[next.remaining()];
            next.duplicate().get(bytes);
            token = bytes;
        }
        return response;
    }
}
