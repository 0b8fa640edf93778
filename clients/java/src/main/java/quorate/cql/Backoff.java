package quorate.cql;

import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/** The pauses between attempts, and the time after which there are no more. */
final class Backoff {
    private final long deadline;
    private long pauseMillis = 50;

    Backoff(Duration timeout) {
        deadline = System.nanoTime() + TimeUnit.NANOSECONDS.convert(timeout);
    }

    /** Pauses, or returns false if the time is over or the thread is interrupted. */
    boolean pause() {
        if (System.nanoTime() - deadline >= 0) {
            return false;
        }
        try {
            Thread.sleep(ThreadLocalRandom.current().nextLong(pauseMillis / 2, pauseMillis));
        } catch (InterruptedException interruption) {
            Thread.currentThread().interrupt();
            return false;
        }
        pauseMillis = Math.min(1000, 2 * pauseMillis);
        return true;
    }
}
