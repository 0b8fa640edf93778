package quorate.cql;

/** The effect of a request that ended with an error, over all of its attempts. */
public enum Outcome {
    /** It had no effect, and will have none. */
    FAILED,
    /** It may have taken effect, or may do so later. */
    INDETERMINATE,
    /** It has taken effect, but its rows are lost or too few replicas confirmed it. Do not repeat it. */
    APPLIED
}
