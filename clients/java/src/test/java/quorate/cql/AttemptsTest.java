package quorate.cql;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.ByteBuffer;
import org.junit.jupiter.api.Test;

/** The retry decisions, without a cluster. */
class AttemptsTest {
    private static RequestException answer(String kind, String outcome) {
        return RequestException.parse(new Exception(kind + ": '[outcome=applied]' [outcome=" + outcome + "]"), false);
    }

    private static RequestException lost() {
        return new RequestException(new Exception("lost"), Outcome.INDETERMINATE);
    }

    @Test
    void classificationIgnoresLiteralsAndComments() {
        assertEquals(Attempts.Mode.READ, Attempts.classify("/* UPDATE */ select * FROM t", false));
        assertEquals(Attempts.Mode.KEYED, Attempts.classify("INSERT INTO t (k) VALUES ('it''s') IF NOT EXISTS", false));
        assertEquals(Attempts.Mode.KEYED, Attempts.classify("UPDATE c SET n = n + 1 WHERE k = ?", true));
        assertEquals(Attempts.Mode.ONCE, Attempts.classify("DELETE FROM c WHERE k = ?", true));
        assertEquals(Attempts.Mode.ONCE, Attempts.classify("INSERT INTO t (\"if\") VALUES ('if') -- if", false));
        assertEquals(Attempts.Mode.ONCE, Attempts.classify("DROP TABLE IF EXISTS t", false));
    }

    @Test
    void keyIsKeptWhileInDoubtAndReplacedAfterFailure() {
        var attempts = new Attempts(Attempts.Mode.KEYED, null);
        ByteBuffer key = attempts.payload().get("quorate-operation");
        assertTrue(attempts.shouldRetry(lost()));
        assertEquals(key, attempts.payload().get("quorate-operation"));
        assertFalse(attempts.payload().containsKey("quorate-operation-first"));
        assertTrue(attempts.shouldRetry(answer("Unavailable", "failed")));
        assertNotEquals(key, attempts.payload().get("quorate-operation"));
        assertFalse(attempts.shouldRetry(answer("WriteTimeout", "applied")));
    }

    @Test
    void plainWriteInDoubtIsNotRepeatedOrReportedAsFailed() {
        assertFalse(new Attempts(Attempts.Mode.ONCE, null).shouldRetry(lost()));
        var attempts = new Attempts(Attempts.Mode.IDEMPOTENT, null);
        assertTrue(attempts.shouldRetry(lost()));
        RequestException error = answer("InvalidRequest", "failed");
        assertFalse(attempts.shouldRetry(error));
        assertEquals(Outcome.INDETERMINATE, error.outcome());
    }
}
