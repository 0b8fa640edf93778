package quorate.cql;

/** A change feed cannot be read. */
public final class FeedException extends RuntimeException {
    /** The reason why a feed cannot be read. */
    public enum Reason {
        EXPIRED,
        FOREIGN_CURSOR,
        DIVERGED,
        MALFORMED_CURSOR,
        NO_FEED,
        LEASE_LOST,
        /** No node answered within the retry timeout. The last cursor is still valid. */
        STALLED,
        /** The thread was interrupted. The last cursor is still valid. */
        INTERRUPTED,
        /** Any other refusal, such as for a missing table or permission. */
        REFUSED
    }

    private static final long serialVersionUID = 1;

    private final Reason reason;

    FeedException(String message, Reason reason, Throwable cause) {
        super(message, cause);
        this.reason = reason;
    }

    static FeedException interrupted(Throwable cause) {
        Thread.currentThread().interrupt();
        return new FeedException("interrupted while reading a change feed", Reason.INTERRUPTED, cause);
    }

    /** Returns the reason. */
    public Reason reason() {
        return reason;
    }

    /** Returns whether changes were missed for good, so that a mirror needs an initial scan. */
    public boolean isPositionLost() {
        return reason == Reason.EXPIRED || reason == Reason.FOREIGN_CURSOR || reason == Reason.DIVERGED;
    }
}
