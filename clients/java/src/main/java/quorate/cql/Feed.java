package quorate.cql;

/** A change feed, which moves between nodes without skipping or repeating an event. */
public final class Feed implements Pages {
    private final Reader reader;
    private Page first;

    Feed(Reader reader) {
        this.reader = reader;
        try {
            // The first page fixes the position, so that a write after `open` has returned is never missed.
            first = next();
        } catch (RuntimeException error) {
            reader.close();
            throw error;
        }
    }

    @Override
    public Page next() {
        Page page = first;
        first = null;
        while (page == null && !reader.hasEnded) {
            page = reader.poll(Long.MAX_VALUE);
        }
        return page;
    }

    @Override
    public void close() {
        first = null;
        reader.close();
    }
}
