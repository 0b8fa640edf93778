package quorate.cql;

import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.UUID;

/**
 * An event of a change feed. Values have the types of the Cassandra driver, and a part that is absent is null. Write
 * timestamps are microseconds since 1970, and expiry times are seconds since 1970.
 */
public sealed interface Event {
    /** One write to one partition. */
    record Change(
            String id,
            int stream,
            long offset,
            Instant time,
            Partition partition,
            UUID transactionId,
            Integer transactionChanges,
            boolean moreRows) implements Event {}

    /** Rows from an initial scan or a rescan, or the remaining rows of a change with {@code moreRows}. */
    record Stored(Partition partition) implements Event {}

    /** The initial scan has ended. */
    record ScanFinished() implements Event {}

    /** All rows of the streams that are being read were removed. */
    record Truncate() implements Event {}

    /** The table has been altered. */
    record Schema() implements Event {}

    /** A node may have lost changes before they were published. */
    record ReplicaLost(String hostId) implements Event {}

    /** The data of an event. */
    record Partition(
            Map<String, Object> key, Long deletedAt, List<Range> ranges, List<RowChange> rows,
            boolean imagesIncomplete) {}

    /** A deletion of rows, in clustering order. An open end is null. */
    record Range(Bound start, Bound end, long deletedAt) {}

    /** One end of a range of rows. */
    record Bound(Map<String, Object> prefix, boolean inclusive) {}

    /** A write to one row. The static row has no {@code clustering}, and {@code current} needs {@code withRows}. */
    record RowChange(
            Map<String, Object> clustering,
            Long deletedAt,
            Long insertedAt,
            Long expiresAt,
            List<Cell> cells,
            Map<String, Object> current,
            Expiry currentExpiry,
            Image before,
            Image after) {}

    /**
     * A write to a column, or a deletion if {@code value} is null. For a part of a column that is not frozen,
     * {@code element} is a map's key, a set's element, a list's position or a field's name.
     */
    record Cell(String column, Object element, Object value, long timestamp, Long expiresAt) {}

    /** The state of a row on one side of a change. {@code row} is null if it does not exist. */
    record Image(Map<String, Object> row, Expiry expiry) {}

    /** The times at which a row's first value, and the row itself, expire. */
    record Expiry(long first, Long row) {}
}
