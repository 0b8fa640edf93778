// Receipts, session tokens and staleness bounds in custom payloads.

import com.datastax.oss.driver.api.core.ConsistencyLevel;
import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.cql.ExecutionInfo;
import com.datastax.oss.driver.api.core.cql.SimpleStatement;
import com.datastax.oss.driver.api.core.servererrors.InvalidQueryException;
import com.datastax.oss.driver.api.core.servererrors.UnavailableException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Map;

final class Receipts {
    private static final String INSERT = "INSERT INTO single.keys (k, v) VALUES (0, 'v')";

    private Receipts() {}

    static void run(CqlSession session) {
        // The driver decodes an error that has a payload, but discards the payload.
        try {
            send(session, INSERT, ConsistencyLevel.TWO, bytes(""));
            throw new AssertionError("a write at TWO succeeded with one replica");
        } catch (UnavailableException error) {
            Common.expect(error.getRequired(), 2, "required replicas");
            Common.expect(error.getExecutionInfo().getIncomingPayload(), Map.of(), "the payload");
        }
        try {
            send(session, INSERT, ConsistencyLevel.ONE, bytes("not a token"));
            throw new AssertionError("a malformed token was accepted");
        } catch (InvalidQueryException error) {
            Common.expect(error.getMessage().contains("malformed"), true, error.getMessage());
        }

        ExecutionInfo written = send(session, INSERT, ConsistencyLevel.ONE, bytes(""));
        ByteBuffer token = written.getIncomingPayload().get("quorate-session");
        String select = "SELECT v FROM single.keys WHERE k = 0";
        ExecutionInfo read = send(session, select, ConsistencyLevel.ONE, token);
        expectInReceipt(read, "\"read_your_writes\"");
        expectInReceipt(read, "\"bounded_staleness\"");

        // This response has both a warning and a payload.
        ExecutionInfo old = send(session, INSERT + " USING TIMESTAMP 1", ConsistencyLevel.ONE, token);
        Common.expect(old.getWarnings().size(), 1, "warnings about a superseded write");
        expectInReceipt(old, "\"superseded\"");
        System.out.println("receipts: of a bounded read in a session, and of a superseded write");
    }

    private static ExecutionInfo send(
            CqlSession session, String cql, ConsistencyLevel level, ByteBuffer token) {
        var payload = Map.of(
                "quorate-receipt", bytes(""),
                "quorate-session", token,
                "quorate-max-staleness", bytes("200ms"));
        var statement = SimpleStatement.newInstance(cql).setConsistencyLevel(level);
        return session.execute(statement.setCustomPayload(payload)).getExecutionInfo();
    }

    private static void expectInReceipt(ExecutionInfo info, String text) {
        ByteBuffer json = info.getIncomingPayload().get("quorate-receipt").duplicate();
        String receipt = StandardCharsets.UTF_8.decode(json).toString();
        Common.expect(receipt.contains(text), true, "whether " + text + " is in " + receipt);
    }

    private static ByteBuffer bytes(String text) {
        return StandardCharsets.UTF_8.encode(text);
    }
}
