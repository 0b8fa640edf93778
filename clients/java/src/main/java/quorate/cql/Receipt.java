package quorate.cql;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.StreamSupport;

/**
 * A report of how one attempt was executed, and which consistency it achieved. {@code json} is the whole receipt, as
 * one line for {@code quorate admin verify --receipts}.
 */
public record Receipt(
        String outcome,
        List<Guarantee> guarantees,
        List<String> flags,
        String summary,
        Optional<String> consistency,
        int replicationFactor,
        int blockFor,
        int answered,
        List<Replica> replicas,
        Optional<Long> timestamp,
        List<String> changeIds,
        Optional<Decision> decision,
        Optional<Transaction> transaction,
        String json) {

    /** A guarantee that a request delivered, such as {@code read_your_writes}. */
    public record Guarantee(
            String name, Optional<String> scope, Optional<String> datacenter, Optional<Duration> staleness) {}

    /** One replica's part in a request. */
    public record Replica(
            String hostId, String address, String datacenter, boolean asked, boolean alive, String answer,
            long micros) {}

    /** The Paxos details of an LWT or a serial read. */
    public record Decision(Optional<String> serialConsistency, int roundTrips, int contentions) {}

    /** The details of a request that ran as a transaction. */
    public record Transaction(int attempts, List<Partition> partitions, Optional<String> falseCondition) {}

    /** One partition's part in a transaction. */
    public record Partition(String table, long token, String role, long lockWaitMicros) {}

    private static final ObjectMapper MAPPER = new ObjectMapper();

    /** Returns the first guarantee with this name, if the request proved it. */
    public Optional<Guarantee> guarantee(String name) {
        return guarantees.stream().filter(guarantee -> guarantee.name().equals(name)).findFirst();
    }

    static Receipt parse(String json) {
        JsonNode root;
        try {
            root = MAPPER.readTree(json);
        } catch (IOException error) {
            throw new UncheckedIOException("the node sent a malformed receipt", error);
        }
        return new Receipt(
                root.path("outcome").asText(),
                list(root, "guarantees", Receipt::parseGuarantee),
                list(root, "flags", JsonNode::asText),
                root.path("guarantee").asText(),
                optional(root, "consistency", JsonNode::asText),
                root.path("replication_factor").asInt(),
                root.path("block_for").asInt(),
                root.path("answered").asInt(),
                list(root, "replicas", Receipt::parseReplica),
                optional(root, "timestamp", JsonNode::asLong),
                list(root, "change_ids", JsonNode::asText),
                optional(root, "decision", Receipt::parseDecision),
                optional(root, "transaction", Receipt::parseTransaction),
                json);
    }

    private static Guarantee parseGuarantee(JsonNode node) {
        return new Guarantee(
                node.path("name").asText(),
                optional(node, "scope", JsonNode::asText),
                optional(node, "datacenter", JsonNode::asText),
                optional(node, "staleness_micros", micros -> Duration.of(micros.asLong(), ChronoUnit.MICROS)));
    }

    private static Replica parseReplica(JsonNode node) {
        return new Replica(
                node.path("host_id").asText(),
                node.path("address").asText(),
                node.path("datacenter").asText(),
                node.path("asked").asBoolean(),
                node.path("alive").asBoolean(),
                node.path("answer").asText(),
                node.path("micros").asLong());
    }

    private static Decision parseDecision(JsonNode node) {
        return new Decision(
                optional(node, "serial_consistency", JsonNode::asText),
                node.path("round_trips").asInt(),
                node.path("contentions").asInt());
    }

    private static Transaction parseTransaction(JsonNode node) {
        return new Transaction(
                node.path("attempts").asInt(),
                list(node, "partitions", Receipt::parsePartition),
                optional(node, "false_condition", JsonNode::asText));
    }

    private static Partition parsePartition(JsonNode node) {
        return new Partition(
                node.path("table").asText(),
                Long.parseLong(node.path("token").asText()),
                node.path("role").asText(),
                node.path("lock_wait_micros").asLong());
    }

    private static <T> Optional<T> optional(JsonNode parent, String key, Function<JsonNode, T> convert) {
        return parent.hasNonNull(key) ? Optional.of(convert.apply(parent.get(key))) : Optional.empty();
    }

    private static <T> List<T> list(JsonNode parent, String key, Function<JsonNode, T> convert) {
        return StreamSupport.stream(parent.path(key).spliterator(), false).map(convert).toList();
    }
}
