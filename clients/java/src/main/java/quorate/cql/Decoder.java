package quorate.cql;

import com.datastax.oss.driver.api.core.CqlIdentifier;
import com.datastax.oss.driver.api.core.context.DriverContext;
import com.datastax.oss.driver.api.core.type.DataType;
import com.datastax.oss.driver.api.core.type.ListType;
import com.datastax.oss.driver.api.core.type.MapType;
import com.datastax.oss.driver.api.core.type.SetType;
import com.datastax.oss.driver.api.core.type.UserDefinedType;
import com.datastax.oss.driver.internal.core.context.InternalDriverContext;
import com.datastax.oss.driver.internal.core.metadata.schema.parsing.DataTypeCqlNameParser;
import com.datastax.oss.driver.internal.core.type.UserDefinedTypeBuilder;
import java.nio.ByteBuffer;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import quorate.v1.QuorateOuterClass;
import quorate.v1.QuorateOuterClass.ChangeSchema;
import quorate.v1.QuorateOuterClass.ChangesResponse;

/** Converts the pages that have one schema, with the codecs of the Cassandra driver. */
final class Decoder {
    private final InternalDriverContext context;
    private final ChangeSchema schema;
    private final List<DataType> types;
    private final List<String> descending = new ArrayList<>();

    Decoder(DriverContext driver, ChangeSchema schema) {
        this.schema = schema;
        context = (InternalDriverContext) driver;
        // The driver's own metadata can be older or newer than the page.
        types = schema.getColumnsList().stream().map(this::typeOf).toList();
        for (int index = 0; index < schema.getDescendingCount(); index++) {
            if (schema.getDescending(index)) {
                descending.add(schema.getColumns(schema.getPartitionKeyCount() + index).getName());
            }
        }
    }

    /** Returns null for 0. */
    static Instant timeOf(long micros) {
        return micros == 0 ? null : Instant.EPOCH.plus(micros, ChronoUnit.MICROS);
    }

    Page page(ChangesResponse response, long resolved) {
        List<Event> events = response.getEventsList().stream().map(this::event).filter(Objects::nonNull).toList();
        Long droppedAt = schema.hasColumnDroppedAt() ? schema.getColumnDroppedAt() : null;
        return new Page(
                events, response.getCursor(), response.getCaughtUp(), timeOf(resolved),
                List.copyOf(descending), droppedAt);
    }

    private DataType typeOf(QuorateOuterClass.Column column) {
        var parser = new DataTypeCqlNameParser();
        var keyspace = CqlIdentifier.fromInternal(column.getKeyspace());
        Map<CqlIdentifier, UserDefinedType> userTypes = new HashMap<>();
        for (var userType : column.getUserTypesList()) {
            var name = CqlIdentifier.fromCql(userType.getName());
            var builder = new UserDefinedTypeBuilder(keyspace, name);
            for (var field : userType.getFieldsList()) {
                DataType type = parser.parse(keyspace, field.getType(), userTypes, context);
                builder.withField(CqlIdentifier.fromInternal(field.getName()), type);
            }
            UserDefinedType built = builder.build();
            built.attach(context);
            userTypes.put(name, built);
        }
        return parser.parse(keyspace, column.getType(), userTypes, context);
    }

    private Event event(QuorateOuterClass.ChangeEvent event) {
        return switch (event.getEventCase()) {
            case CHANGE -> change(event.getChange());
            case STORED -> new Event.Stored(partition(event.getStored()));
            case SCAN_FINISHED -> new Event.ScanFinished();
            case TRUNCATE -> new Event.Truncate();
            case SCHEMA -> new Event.Schema();
            case REPLICA_LOST -> new Event.ReplicaLost(event.getReplicaLost());
            // A later release may add kinds of events.
            case EVENT_NOT_SET -> null;
        };
    }

    private Event change(QuorateOuterClass.Change change) {
        ByteBuffer transaction = change.getTransaction().getId().asReadOnlyByteBuffer();
        return new Event.Change(
                HexFormat.of().formatHex(change.getId().toByteArray()),
                change.getStream(),
                change.getOffset(),
                timeOf(change.getTime()),
                partition(change.getPartition()),
                change.hasTransaction() ? new UUID(transaction.getLong(), transaction.getLong()) : null,
                change.hasTransaction() ? change.getTransaction().getChanges() : null,
                change.getMoreRows());
    }

    private Event.Partition partition(QuorateOuterClass.PartitionChange partition) {
        return new Event.Partition(
                values(partition.getKeyList(), 0),
                partition.hasDeletedAt() ? partition.getDeletedAt() : null,
                partition.getRangesList().stream()
                        .map(range ->
                                new Event.Range(bound(range.getStart()), bound(range.getEnd()), range.getDeletedAt()))
                        .toList(),
                partition.getRowsList().stream().map(this::row).toList(),
                partition.getImagesIncomplete());
    }

    private Event.Bound bound(QuorateOuterClass.RangeDeletion.Bound bound) {
        Map<String, Object> prefix = values(bound.getPrefixList(), schema.getPartitionKeyCount());
        return prefix.isEmpty() ? null : new Event.Bound(prefix, bound.getInclusive());
    }

    private Event.RowChange row(QuorateOuterClass.RowChange row) {
        return new Event.RowChange(
                row.getIsStatic() ? null : values(row.getClusteringList(), schema.getPartitionKeyCount()),
                row.hasDeletedAt() ? row.getDeletedAt() : null,
                row.hasMarker() ? row.getMarker().getTimestamp() : null,
                seconds(row.getMarker().hasExpiresAt(), row.getMarker().getExpiresAt()),
                row.getCellsList().stream().map(this::cell).toList(),
                row.hasCurrent() ? values(row.getCurrent().getValuesList(), 0) : null,
                row.hasCurrentExpiry() ? expiry(row.getCurrentExpiry()) : null,
                row.hasBefore() ? image(row.getBefore()) : null,
                row.hasAfter() ? image(row.getAfter()) : null);
    }

    private Event.Image image(QuorateOuterClass.RowImage image) {
        return new Event.Image(
                image.hasRow() ? values(image.getRow().getValuesList(), 0) : null,
                image.hasExpiry() ? expiry(image.getExpiry()) : null);
    }

    private static Event.Expiry expiry(QuorateOuterClass.RowExpiry expiry) {
        return new Event.Expiry(Integer.toUnsignedLong(expiry.getFirst()), seconds(expiry.hasRow(), expiry.getRow()));
    }

    private static Long seconds(boolean isSet, int unsigned) {
        return isSet ? Integer.toUnsignedLong(unsigned) : null;
    }

    private Event.Cell cell(QuorateOuterClass.CellChange cell) {
        DataType type = types.get(cell.getColumn());
        Object element = null;
        if (cell.hasKey() && type instanceof MapType map) {
            element = value(map.getKeyType(), cell.getKey());
            type = map.getValueType();
        } else if (cell.hasKey() && type instanceof SetType set) {
            type = set.getElementType();
            element = value(type, cell.getKey());
        } else if (cell.hasPosition() && type instanceof ListType list) {
            element = cell.getPosition().asReadOnlyByteBuffer();
            type = list.getElementType();
        } else if (cell.hasField() && type instanceof UserDefinedType userType) {
            element = cell.getField();
            type = userType.getFieldTypes().get(userType.firstIndexOf(CqlIdentifier.fromInternal(cell.getField())));
        }
        return new Event.Cell(
                schema.getColumns(cell.getColumn()).getName(),
                element,
                value(type, cell.getValue()),
                cell.getTimestamp(),
                seconds(cell.hasExpiresAt(), cell.getExpiresAt()));
    }

    private Map<String, Object> values(List<QuorateOuterClass.Value> values, int firstColumn) {
        Map<String, Object> row = new LinkedHashMap<>();
        int column = firstColumn;
        for (var value : values) {
            // As in a row of the driver, a collection without a value is empty.
            DataType type = types.get(column);
            Object decoded = value.hasWire()
                    ? value(type, value)
                    : context.getCodecRegistry().codecFor(type).decode(null, context.getProtocolVersion());
            row.put(schema.getColumns(column).getName(), decoded);
            column++;
        }
        return Collections.unmodifiableMap(row);
    }

    private Object value(DataType type, QuorateOuterClass.Value value) {
        if (!value.hasWire()) {
            return null;
        }
        ByteBuffer bytes = ByteBuffer.wrap(value.getWire().toByteArray());
        return context.getCodecRegistry().codecFor(type).decode(bytes, context.getProtocolVersion());
    }
}
