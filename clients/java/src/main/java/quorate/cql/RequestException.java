package quorate.cql;

import java.util.Locale;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A statement has failed. The driver's last exception is the cause. */
public final class RequestException extends RuntimeException {
    private static final long serialVersionUID = 1;
    private static final Pattern CODE =
            Pattern.compile("\\[outcome=(failed|indeterminate|applied)(?: ticket=(0x\\p{XDigit}+))?");

    Outcome outcome;
    String kind;
    String ticket;

    RequestException(Throwable cause, Outcome outcome) {
        super(cause.getMessage(), cause);
        this.outcome = outcome;
    }

    /** Converts an {@code Invalid} response, the form in which {@code quorate-outcome} returns every error. */
    static RequestException parse(Throwable cause, boolean isInDoubt) {
        // An error without a code is for a request that the node did not decode, and so had no effect.
        var error = new RequestException(cause, isInDoubt ? Outcome.INDETERMINATE : Outcome.FAILED);
        error.kind = "InvalidRequest";
        // The message can quote the statement, so only the last code is the node's.
        Matcher code = CODE.matcher(cause.getMessage());
        while (code.find()) {
            error.outcome = Outcome.valueOf(code.group(1).toUpperCase(Locale.ROOT));
            error.ticket = code.group(2);
            error.kind = cause.getMessage().split(":", 2)[0];
        }
        return error;
    }

    /** Returns whether the request took effect. */
    public Outcome outcome() {
        return outcome;
    }

    /** Returns the name of the node's error, such as {@code Unavailable}, if a node answered. */
    public Optional<String> kind() {
        return Optional.ofNullable(kind);
    }

    /** Returns the argument of {@link Quorate#settle}. */
    public Optional<String> ticket() {
        return Optional.ofNullable(ticket);
    }
}
