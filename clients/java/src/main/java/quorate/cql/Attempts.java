package quorate.cql;

import java.nio.ByteBuffer;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.regex.Pattern;

/** The state of one request's retries. See decision 120. */
final class Attempts {
    enum Mode {
        /** Has no effect. */
        READ,
        /** Is repeated with an idempotency key. */
        KEYED,
        /** Is repeated with the same timestamp. */
        IDEMPOTENT,
        /** Is repeated only if it had no effect. */
        ONCE
    }

    static final ByteBuffer EMPTY = ByteBuffer.allocate(0);
    // Literals, quoted names and comments match without a group, so that their words do not count.
    private static final Pattern WORD =
            Pattern.compile("'[^']*'|\"[^\"]*\"|\\$\\$.*?\\$\\$|/\\*.*?\\*/|(?:--|//)[^\\n]*|(\\w+)", Pattern.DOTALL);
    private static final Pattern PERMANENT =
            Pattern.compile("Invalid|Syntax|Unauthorized|Config|AlreadyExists|Function|Protocol|Authentication");
    // A definite failure usually means that replicas are missing, which the caller should learn soon.
    private static final int FAILURES_MAX = 3;

    final Mode mode;
    private final boolean isCallersKey;
    private UUID key;
    private boolean isInDoubt;
    private int failures;

    Attempts(Mode mode, UUID callersKey) {
        this.mode = mode;
        isCallersKey = callersKey != null;
        key = isCallersKey ? callersKey : Quorate.newKey();
        // An earlier process may have sent the caller's key.
        isInDoubt = isCallersKey;
    }

    /** Returns the mode that a statement's text proves to be safe. */
    static Mode classify(String cql, boolean isCounterTable) {
        List<String> words = WORD.matcher(cql.toUpperCase(Locale.ROOT)).results()
                .map(match -> match.group(1))
                .filter(Objects::nonNull)
                .toList();
        Set<String> writes = Set.of("INSERT", "UPDATE", "DELETE");
        String first = words.isEmpty() ? "" : words.get(0);
        String block = first.equals("BEGIN") && words.size() > 1 ? words.get(1) : "";
        if (first.equals("SELECT")) {
            return Mode.READ;
        }
        if (block.equals("TRANSACTION")) {
            return Collections.disjoint(writes, words) ? Mode.READ : Mode.KEYED;
        }
        if (block.isEmpty() && !writes.contains(first)) {
            return Mode.ONCE;
        }
        boolean isIncrement = (isCounterTable || block.equals("COUNTER")) && !words.contains("DELETE");
        return isIncrement || words.contains("IF") ? Mode.KEYED : Mode.ONCE;
    }

    boolean isInDoubt() {
        return isInDoubt;
    }

    /** Returns the custom payload of the next attempt. */
    Map<String, ByteBuffer> payload() {
        Map<String, ByteBuffer> payload = new HashMap<>();
        payload.put("quorate-outcome", EMPTY);
        if (mode == Mode.KEYED) {
            ByteBuffer bytes = ByteBuffer.allocate(16)
                    .putLong(0, key.getMostSignificantBits())
                    .putLong(8, key.getLeastSignificantBits());
            payload.put("quorate-operation", bytes);
            payload.put(isInDoubt ? "quorate-operation-repeated" : "quorate-operation-first", EMPTY);
        }
        return payload;
    }

    /** Records a failed attempt, and widens its outcome to cover the earlier ones. */
    boolean shouldRetry(RequestException error) {
        boolean isDefinite = error.outcome == Outcome.FAILED && error.kind != null;
        if (mode == Mode.READ) {
            error.outcome = Outcome.FAILED;
        } else if (mode == Mode.IDEMPOTENT && isInDoubt && isDefinite) {
            // Without a key, the node knows nothing of the earlier attempts.
            error.outcome = Outcome.INDETERMINATE;
        }
        if (error.outcome == Outcome.APPLIED || PERMANENT.matcher(error.kind().orElse("")).lookingAt()) {
            return false;
        }
        if (error.outcome == Outcome.INDETERMINATE) {
            isInDoubt = true;
            return mode != Mode.ONCE;
        }
        if (isCallersKey) {
            return false;
        }
        // The node may have recorded that the old key must never be applied.
        key = Quorate.newKey();
        isInDoubt = false;
        return !isDefinite || ++failures < FAILURES_MAX;
    }
}
