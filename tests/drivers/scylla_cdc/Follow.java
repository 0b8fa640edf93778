import com.scylladb.cdc.lib.CDCConsumer;
import com.scylladb.cdc.model.worker.RawChange;
import com.scylladb.cdc.model.worker.cql.Field;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** Prints the log rows of ks.t. The arguments are a host and the number of rows to wait for. */
public final class Follow {
    public static void main(String[] arguments) throws InterruptedException {
        CountDownLatch missing = new CountDownLatch(Integer.parseInt(arguments[1]));
        CDCConsumer.Builder builder = CDCConsumer.builder()
            .addContactPoint(arguments[0])
            .withCredentials(System.getenv("QTEST_ROLE"), System.getenv("QTEST_ROLE_PASSWORD"))
            .addTable("ks", "t")
            .withQueryTimeWindowSizeMs(2_000)
            // A window is complete when it is answered, so the reader does not need to stay behind.
            .withConfidenceWindowSizeMs(1)
            .withQueryOptionsFetchSize(3)
            .withRawChangeConsumer(change -> {
                System.out.println(describe(change));
                missing.countDown();
                return CompletableFuture.completedFuture(null);
            });
        try (CDCConsumer consumer = builder.build()) {
            consumer.validate().ifPresent(cause -> {
                throw new IllegalStateException(cause);
            });
            consumer.start();
            if (!missing.await(3, TimeUnit.MINUTES)) {
                throw new IllegalStateException(missing.getCount() + " rows did not arrive");
            }
        }
        System.out.println("done");
    }

    private static String describe(RawChange change) {
        List<Integer> removed = change.isNull("cdc$deleted_elements_s")
            ? List.of()
            : change.getDeletedElements("s").stream().map(Field::getInt).toList();
        return String.format(
            "%s %s c=%s v=%s shared=%s ttl=%s removed=%s",
            change.getAsObject("k"),
            change.getOperationType(),
            change.getAsObject("c"),
            change.isDeleted("v") ? "deleted" : change.getAsObject("v"),
            change.getAsObject("shared"),
            change.getTTL(),
            removed);
    }
}
