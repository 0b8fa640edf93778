// Writes and reads back at QUORUM, steadily, whatever the nodes do.
//
// Usage: java Steady HOST
//
// Prints `going` when it has begun. For each line of input it prints that line with the number of requests since the last one and how
// long the slowest of a hundred took; `end` is the last.

import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.cql.BoundStatement;
import com.datastax.oss.driver.api.core.cql.PreparedStatement;
import com.datastax.oss.driver.api.core.cql.ResultSet;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Scanner;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

final class Steady extends Thread {
    private final CqlSession session;
    private final PreparedStatement insert;
    private final PreparedStatement select;
    private final BlockingQueue<Long> tookNanos = new LinkedBlockingQueue<>();
    private volatile boolean ends;

    private Steady(CqlSession session) {
        this.session = session;
        insert = session.prepare("INSERT INTO shop.steady (who, n, v) VALUES ('java', ?, ?)");
        select = session.prepare("SELECT v FROM shop.steady WHERE who = 'java' AND n = ?");
    }

    public static void main(String[] arguments) throws InterruptedException {
        try (CqlSession session = Common.connect(arguments[0])) {
            Steady load = new Steady(session);
            load.start();
            System.out.println("going");
            Scanner input = new Scanner(System.in);
            while (!load.ends) {
                String word = input.nextLine();
                load.ends = word.equals("end");
                if (load.ends) {
                    load.join();
                }
                load.report(word);
            }
        }
        System.out.println("done");
    }

    @Override
    public void run() {
        try {
            for (int n = 1; !ends; n++) {
                String value = Integer.toString(n);
                timed(insert.bind(n % 1000, value));
                Common.expect(timed(select.bind(n % 1000)).one().getString("v"), value, "what was just written");
                Thread.sleep(2);
            }
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1);
        }
    }

    private ResultSet timed(BoundStatement statement) {
        long begun = System.nanoTime();
        // Connections of a node that leaves are closed; what was on its way is asked for again.
        ResultSet result = session.execute(statement.setIdempotent(true));
        tookNanos.add(System.nanoTime() - begun);
        return result;
    }

    private void report(String word) {
        List<Long> all = new ArrayList<>();
        tookNanos.drainTo(all);
        Collections.sort(all);
        long slow = all.isEmpty() ? 0 : all.get(all.size() * 99 / 100);
        System.out.printf(Locale.ROOT, "%s: java: %d requests, p99 %.1f ms%n", word, all.size(), slow / 1e6);
    }
}
