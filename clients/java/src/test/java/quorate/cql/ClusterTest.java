package quorate.cql;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.datastax.oss.driver.api.core.ConsistencyLevel;
import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.config.DefaultDriverOption;
import com.datastax.oss.driver.api.core.config.DriverConfigLoader;
import com.datastax.oss.driver.api.core.context.DriverContext;
import com.datastax.oss.driver.api.core.cql.PreparedStatement;
import com.datastax.oss.driver.api.core.cql.Row;
import com.datastax.oss.driver.api.core.time.TimestampGenerator;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.StreamSupport;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import quorate.cql.junit.QuorateExtension;

/** The library on real nodes. The tests with faults are in tests/drivers/libraries. */
class ClusterTest {
    static final String ADDRESS = System.getProperty("listen_address", "127.0.0.1");

    @RegisterExtension
    static final QuorateExtension CLUSTER = new QuorateExtension(3).set("listen_address", ADDRESS);

    private static FeedOptions feed(Quorate db) {
        return db.changes(db.driver().getKeyspace().orElseThrow().asInternal(), "t").fromOldest().stopAtEnd();
    }

    private static Event.Partition onlyChange(Pages pages) {
        List<Event> events = new ArrayList<>();
        try (pages) {
            pages.forEach(page -> events.addAll(page.events()));
        }
        assertEquals(1, events.size());
        return ((Event.Change) events.get(0)).partition();
    }

    @Test
    void transactionReportsItsConditionAndIsAppliedOnce(Quorate db) {
        db.execute("CREATE TABLE t (k int PRIMARY KEY, v int) WITH transactional_mode = 'full'");
        assertTrue(db.execute("INSERT INTO t (k, v) VALUES (1, 99) IF NOT EXISTS").applied());
        assertFalse(db.execute("INSERT INTO t (k, v) VALUES (1, 99) IF NOT EXISTS").applied());
        assertFalse(db.execute("EXPLAIN CONSISTENCY INSERT INTO t (k, v) VALUES (1, 99) IF NOT EXISTS").applied());
        String take = "BEGIN TRANSACTION LET a = (SELECT v FROM t WHERE k = 1); SELECT a.v; "
                + "IF a.v >= ? THEN UPDATE t SET v -= ? WHERE k = 1; END IF COMMIT TRANSACTION";
        Result refused = db.request(take, 100, 100).withReceipt().execute();
        assertFalse(refused.applied());
        assertTrue(refused.receipt().orElseThrow().transaction().orElseThrow().falseCondition().isPresent());
        Request keyed = db.request(take, 60, 60).key(Quorate.newKey());
        assertTrue(keyed.execute().applied() && keyed.execute().applied());
        assertEquals(39, db.execute("SELECT v FROM t WHERE k = 1").one().getInt(0));
    }

    @Test
    void sessionPagesAndBoundedReadsHaveTheirGuarantees(Quorate db) {
        db.execute("CREATE TABLE t (k int, c int, PRIMARY KEY (k, c))");
        Session session = db.session();
        for (int c = 0; c < 5; c++) {
            session.request("INSERT INTO t (k, c) VALUES (1, ?)", c)
                    .consistency(ConsistencyLevel.ONE)
                    .idempotent()
                    .execute();
        }
        String select = "SELECT c FROM t WHERE k = 1";
        Result result = db.session(session.token()).request(select)
                .consistency(ConsistencyLevel.ONE)
                .configure(statement -> statement.setPageSize(2))
                .withReceipt()
                .execute();
        assertEquals(5, StreamSupport.stream(result.spliterator(), false).count());
        assertTrue(result.nextPage().flatMap(Result::receipt).orElseThrow().guarantee("read_your_writes").isPresent());
        Receipt bounded = db.request(select).maxStaleness(Duration.ofMillis(200)).withReceipt().execute()
                .receipt().orElseThrow();
        assertTrue(bounded.guarantee("bounded_staleness").orElseThrow().staleness().orElseThrow().toMillis() <= 200);
    }

    @Test
    void statementsFollowTheCurrentSchemaAndKeyspace(Quorate db) {
        String insert = "INSERT INTO t (k, v) VALUES (1, ?)";
        db.execute("CREATE TABLE t (k int PRIMARY KEY, v int)");
        db.execute(insert, 7);
        db.execute("DROP TABLE t");
        db.execute("CREATE TABLE t (k int PRIMARY KEY, v float)");
        db.execute(insert, 7f);
        assertEquals(7f, db.execute("SELECT v FROM t").one().getFloat(0));
        db.execute("USE system");
        assertThrows(RequestException.class, () -> db.execute("SELECT v FROM t"));
    }

    @Test
    void driverDoesNotKeepEvictedStatements(Quorate db) {
        String select = "SELECT key FROM system.local LIMIT ";
        db.request(select + 1);
        PreparedStatement first = db.driver().prepare(select + 1);
        for (int limit = 2; limit <= Executor.PREPARED_MAX + 1; limit++) {
            db.request(select + limit);
        }
        assertNotSame(first, db.driver().prepare(select + 1));
    }

    @Test
    void idempotentWriteHasATimestampOfTheDriversGenerator(Quorate db) {
        db.execute("CREATE TABLE t (k int PRIMARY KEY, v int)");
        var configuration = DriverConfigLoader.programmaticBuilder()
                .withClass(DefaultDriverOption.TIMESTAMP_GENERATOR_CLASS, FixedTimestamps.class);
        try (CqlSession driver = CqlSession.builder()
                .withConfigLoader(configuration.build())
                .addContactEndPoint(db.driver().getMetadata().getNodes().values().iterator().next().getEndPoint())
                .withLocalDatacenter("dc1")
                .withKeyspace(db.driver().getKeyspace().orElseThrow())
                .build()) {
            Quorate.of(driver).request("INSERT INTO t (k, v) VALUES (1, 1)")
                    .consistency(ConsistencyLevel.QUORUM)
                    .idempotent()
                    .execute();
        }
        assertEquals(42, db.execute("SELECT WRITETIME(v) FROM t").one().getLong(0));
    }

    public record FixedTimestamps(DriverContext context) implements TimestampGenerator {
        @Override
        public long next() {
            return 42;
        }

        @Override
        public void close() {}
    }

    @Test
    void retryTimeoutMayBeUnlimited(Quorate db) {
        Quorate unlimited = Quorate.builder(db.driver()).retryTimeout(ChronoUnit.FOREVER.getDuration()).build();
        assertTrue(unlimited.execute("SELECT key FROM system.local").applied());
    }

    @Test
    void badRequestsFailWithTheirReason(Quorate db) {
        db.execute("CREATE TABLE t (k int PRIMARY KEY, v int CHECK v > 0)");
        for (String cql : List.of("SELEC", "INSERT INTO t (k, v) VALUES (1, 0)")) {
            assertEquals(Outcome.FAILED, assertThrows(RequestException.class, () -> db.execute(cql)).outcome());
        }
        assertThrows(IllegalArgumentException.class, () -> db.execute("SELECT v FROM t WHERE k = :k", Map.of("k", 1)));
        assertThrows(IllegalArgumentException.class, () -> db.settle("0x00; DROP TABLE t"));
        assertEquals(Outcome.INDETERMINATE, assertThrows(RequestException.class, () -> db.settle("0x00")).outcome());
        assertEquals(FeedException.Reason.NO_FEED, assertThrows(FeedException.class, () -> feed(db).open()).reason());
    }

    @Test
    void feedHasTheDriversValuesWhileANodeIsStopped(Quorate db) throws Exception {
        db.execute("CREATE TYPE \"A b\" (x int, y frozen<list<text>>)");
        db.execute("CREATE TABLE t (k int, c text, m map<text, int>, u \"A b\", e vector<float, 2>, "
                + "PRIMARY KEY (k, c)) WITH cdc = true");
        db.execute("INSERT INTO t (k, c, m, u, e) VALUES (1, 'a', {'b': 2}, {x: 1, y: ['z']}, [1, 2])");
        CLUSTER.stop(3);
        Event.RowChange row;
        try {
            row = onlyChange(feed(db).withRows().open()).rows().get(0);
        } finally {
            CLUSTER.start(3);
        }
        Row stored = db.execute("SELECT * FROM t").one();
        row.current().forEach((column, value) -> assertEquals(stored.getObject(column), value));
        assertEquals(Map.of("c", "a"), row.clustering());
        assertTrue(row.cells().stream()
                .anyMatch(cell -> "y".equals(cell.element()) && List.of("z").equals(cell.value())));
    }

    @Test
    void namedConsumerResumesAfterItsAcknowledgedPosition(Quorate db) {
        db.execute("CREATE TABLE t (k int PRIMARY KEY, v int) WITH cdc = {'enabled': true, 'preimage': true}");
        db.execute("INSERT INTO t (k, v) VALUES (1, 1)");
        assertNull(onlyChange(feed(db).join("search")).rows().get(0).before().row());
        db.execute("INSERT INTO t (k, v) VALUES (1, 2)");
        assertEquals(Map.of("k", 1, "v", 1), onlyChange(feed(db).join("search")).rows().get(0).before().row());
    }

    @Test
    void memberEndsWithTheConsumersResolvedTime(Quorate db) {
        db.execute("CREATE TABLE t (k int PRIMARY KEY) WITH cdc = true");
        db.execute("INSERT INTO t (k) VALUES (1)");
        List<Page> pages = new ArrayList<>();
        feed(db).resolvedEvery(Duration.ofSeconds(1)).join("search").forEach(pages::add);
        var events = pages.stream().flatMap(page -> page.events().stream());
        assertEquals(1, events.filter(Event.Change.class::isInstance).count());
        assertNotNull(pages.getLast().resolved());
    }
}
