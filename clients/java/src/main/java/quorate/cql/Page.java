package quorate.cql;

import java.time.Instant;
import java.util.List;

/**
 * Some events of a feed, possibly none, and the position after them. Store the cursor together with their effects.
 *
 * @param resolved a time before which all writes that a quorum acknowledged have been delivered, or null
 * @param descending the clustering columns that sort in reverse
 * @param columnDroppedAt the timestamp of the last {@code DROP} of a column, or null
 */
public record Page(
        List<Event> events,
        String cursor,
        boolean caughtUp,
        Instant resolved,
        List<String> descending,
        Long columnDroppedAt) {}
