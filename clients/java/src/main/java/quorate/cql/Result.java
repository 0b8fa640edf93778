package quorate.cql;

import com.datastax.oss.driver.api.core.cql.AsyncResultSet;
import com.datastax.oss.driver.api.core.cql.Row;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.function.Function;

/** The result of a statement. Iterating over it yields the driver's rows, and fetches further pages. */
public final class Result implements Iterable<Row> {
    private final List<Row> rows = new ArrayList<>();
    private final Map<String, ByteBuffer> payload;
    private final ByteBuffer pagingState;
    private final Function<ByteBuffer, Result> fetch;
    private final boolean applied;

    Result(AsyncResultSet response, Function<ByteBuffer, Result> fetch) {
        this.fetch = fetch;
        payload = response.getExecutionInfo().getIncomingPayload();
        pagingState = response.getExecutionInfo().getPagingState();
        applied = text("quorate-applied").map(Boolean::valueOf).orElseGet(response::wasApplied);
        response.currentPage().forEach(rows::add);
    }

    /** Returns whether the condition of a transaction or an LWT held. It is true for other statements. */
    public boolean applied() {
        return applied;
    }

    /** Returns the receipt of this page, if one was requested. */
    public Optional<Receipt> receipt() {
        return text("quorate-receipt").map(Receipt::parse);
    }

    /** Returns the rows of this page. */
    public List<Row> currentRows() {
        return Collections.unmodifiableList(rows);
    }

    /** Fetches the next page, if there is one. */
    public Optional<Result> nextPage() {
        return Optional.ofNullable(pagingState).map(fetch);
    }

    /** Returns the first row, or null. */
    public Row one() {
        Iterator<Row> iterator = iterator();
        return iterator.hasNext() ? iterator.next() : null;
    }

    @Override
    public Iterator<Row> iterator() {
        return new Iterator<>() {
            private Result page = Result.this;
            private int index;

            @Override
            public boolean hasNext() {
                while (index == page.rows.size() && page.pagingState != null) {
                    page = page.fetch.apply(page.pagingState);
                    index = 0;
                }
                return index < page.rows.size();
            }

            @Override
            public Row next() {
                if (!hasNext()) {
                    throw new NoSuchElementException();
                }
                return page.rows.get(index++);
            }
        };
    }

    private Optional<String> text(String key) {
        return Optional.ofNullable(payload.get(key))
                .map(bytes -> StandardCharsets.UTF_8.decode(bytes.duplicate()).toString());
    }
}
