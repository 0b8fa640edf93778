package quorate.cql;

import java.util.Iterator;
import java.util.Objects;
import java.util.stream.Stream;

/** The pages of a change feed, for one thread. Reading them throws {@link FeedException}. */
public interface Pages extends Iterable<Page>, AutoCloseable {
    /** Waits for the next page. Returns null at the end of {@link FeedOptions#stopAtEnd}, or after closing. */
    Page next();

    @Override
    void close();

    @Override
    default Iterator<Page> iterator() {
        return Stream.generate(this::next).takeWhile(Objects::nonNull).iterator();
    }
}
