// Runs statements through the manual's executeOnce. tests/drivers/manual/retries.rs describes input and output.

import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.cql.BoundStatement;
import com.datastax.oss.driver.api.core.cql.PreparedStatement;
import com.datastax.oss.driver.api.core.cql.ResultSet;
import com.datastax.oss.driver.api.core.cql.Row;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

final class Retries {
    private Retries() {}

    private static String answer(CqlSession session, BoundStatement statement) {
        try {
            ResultSet result = Once.executeOnce(session, statement);
            boolean isApplied = result.wasApplied();
            var payload = result.getExecutionInfo().getRequest().getCustomPayload();
            boolean isRetried = payload.containsKey("quorate-operation-repeated");
            Row row = result.one();
            return isApplied + "\t" + isRetried + "\t" + row.getObject(row.size() - 1);
        } catch (Once.WriteException error) {
            return error.outcome + "\tfalse\t" + error.getMessage();
        } catch (InterruptedException | RuntimeException error) {
            return "unexpected\tfalse\t" + error;
        }
    }

    public static void main(String[] arguments) throws IOException {
        ExecutorService threads = Executors.newCachedThreadPool();
        Map<String, PreparedStatement> prepared = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        try (CqlSession session = Common.connect(arguments[0])) {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                String[] fields = line.split("\t");
                Object[] values = Arrays.stream(fields).skip(2).map(Integer::valueOf).toArray();
                BoundStatement statement = prepared.computeIfAbsent(fields[1], session::prepare).bind(values);
                threads.execute(
                        () -> System.out.println(fields[0] + "\t" + answer(session, statement).replace('\n', ' ')));
            }
        } finally {
            threads.shutdownNow();
        }
    }
}
