import com.datastax.oss.driver.api.core.ConsistencyLevel;
import com.datastax.oss.driver.api.core.CqlSession;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import quorate.cql.Event;
import quorate.cql.FeedOptions;
import quorate.cql.Page;
import quorate.cql.Quorate;
import quorate.cql.RequestException;
import quorate.cql.Result;
import quorate.cql.Session;

/** The tasks of scenarios.py, with the Java library. */
public final class Program {
    private static void transfer(Quorate db, int payer, int amount) {
        try {
            Result result = db.execute(System.getenv("QTEST_TRANSFER"), payer, amount, payer, payer + 100);
            System.out.println("= " + payer + " " + result.applied());
        } catch (RequestException error) {
            System.out.println("= " + payer + " " + error.outcome().name().toLowerCase(Locale.ROOT));
        }
    }

    private static void session(Quorate db) {
        Session session = db.session();
        String read = System.getenv("QTEST_READ");
        for (int value = 1; value <= 20; value++) {
            session.request(System.getenv("QTEST_WRITE"), value).consistency(ConsistencyLevel.ONE).execute();
            Result own = session.request(read).consistency(ConsistencyLevel.ONE).withReceipt().execute();
            Result bounded = db.request(read)
                    .consistency(ConsistencyLevel.ONE)
                    .maxStaleness(Duration.ofSeconds(1))
                    .withReceipt()
                    .execute();
            var line = new StringBuilder("= " + own.one().getInt(0));
            for (Result result : List.of(own, bounded)) {
                result.receipt().orElseThrow().guarantees().forEach(guarantee -> line.append(" " + guarantee.name()));
            }
            System.out.println(line);
        }
    }

    private static void report(Iterable<Page> pages) {
        for (Page page : pages) {
            var line = new StringBuilder("= " + page.cursor());
            for (Event event : page.events()) {
                if (event instanceof Event.Change change) {
                    Event.Partition partition = change.partition();
                    line.append(" " + partition.key().get("id") + ":" + partition.rows().get(0).cells().get(0).value());
                }
            }
            System.out.println(line);
        }
    }

    public static void main(String[] arguments) {
        int port = Integer.parseInt(System.getenv("QUORATE_DEV_NATIVE_PORT"));
        CqlSession driver = CqlSession.builder()
                .addContactPoint(new InetSocketAddress(System.getenv("QUORATE_DEV_HOST"), port))
                .withLocalDatacenter("dc1")
                .build();
        Quorate db = Quorate.builder(driver).grpcAddresses(List.of(System.getenv("QUORATE_HOST").split(","))).build();
        FeedOptions feed = db.changes("bank", "accounts").fromOldest().heartbeatTimeout(Duration.ofSeconds(6));
        String cursor = System.getenv("QTEST_CURSOR");
        try (driver) {
            switch (System.getenv("QTEST_TASK")) {
                case "transfer" -> new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
                    String[] fields = line.split(" ");
                    new Thread(() -> transfer(db, Integer.parseInt(fields[0]), Integer.parseInt(fields[1]))).start();
                });
                case "session" -> session(db);
                case "follow" -> report(feed.resume(cursor.isEmpty() ? null : cursor).open());
                case "join" -> report(feed.lease(Duration.ofSeconds(10)).join("audit"));
                default -> throw new IllegalArgumentException("unknown task");
            }
        }
    }
}
