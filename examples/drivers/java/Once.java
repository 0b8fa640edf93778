// Retries a write with an idempotency key until its outcome is known. See docs/develop/retries.md.

import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.DriverException;
import com.datastax.oss.driver.api.core.cql.ResultSet;
import com.datastax.oss.driver.api.core.cql.Statement;
import com.datastax.oss.driver.api.core.servererrors.InvalidQueryException;
import com.datastax.oss.driver.api.core.uuid.Uuids;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Map;
import java.util.UUID;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

public final class Once {
    private static final Pattern CODE = Pattern.compile("\\[outcome=(\\w+)");
    private static final ByteBuffer EMPTY = ByteBuffer.allocate(0);

    public static final class WriteException extends Exception {
        /** "failed", "applied" or "indeterminate". */
        public final String outcome;

        WriteException(String outcome, DriverException error) {
            super(error.getMessage(), error);
            this.outcome = outcome;
        }
    }

    public static ResultSet executeOnce(CqlSession session, Statement<?> statement)
            throws WriteException, InterruptedException {
        UUID id = Uuids.timeBased();
        ByteBuffer key = ByteBuffer.allocate(16)
                .putLong(0, id.getMostSignificantBits())
                .putLong(8, id.getLeastSignificantBits());
        String mark = "quorate-operation-first";
        long deadline = System.nanoTime() + Duration.ofMinutes(1).toNanos();
        while (true) {
            var payload = Map.of("quorate-operation", key, "quorate-outcome", EMPTY, mark, EMPTY);
            try {
                // With quorate-outcome, the driver retries only idempotent statements.
                return session.execute(statement.setIdempotent(false).setCustomPayload(payload));
            } catch (DriverException error) {
                Matcher codes = CODE.matcher(error instanceof InvalidQueryException ? error.getMessage() : "");
                String outcome = "";
                while (codes.find()) {
                    outcome = codes.group(1);
                }
                if (outcome.equals("failed") || outcome.equals("applied")) {
                    throw new WriteException(outcome, error);
                }
                if (System.nanoTime() - deadline > 0) {
                    throw new WriteException("indeterminate", error);
                }
            }
            mark = "quorate-operation-repeated";
            Thread.sleep(100);
        }
    }
}
