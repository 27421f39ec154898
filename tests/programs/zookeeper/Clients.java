import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryUntilElapsed;

/** Connects Curator's clients, runs them in threads, and ends the program at the first failure. */
class Clients {
    static final int PATIENCE_MS = 90_000;
    static String servers;

    interface Work {
        void run(CuratorFramework client) throws Exception;
    }

    static void init(String addresses) {
        servers = addresses;
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> fail(failure));
    }

    static CuratorFramework connect() throws Exception {
        var client = CuratorFrameworkFactory.newClient(servers, 30_000, 15_000, new RetryUntilElapsed(PATIENCE_MS, 200));
        client.start();
        check(client.blockUntilConnected(PATIENCE_MS, TimeUnit.MILLISECONDS), "a client connects");
        return client;
    }

    /** Starts threads that each do the work with a session of their own. */
    static List<Thread> start(int count, Work work) {
        var threads = new ArrayList<Thread>();
        for (int number = 0; number < count; number++) {
            threads.add(new Thread(() -> {
                try (var client = connect()) {
                    work.run(client);
                } catch (Exception failure) {
                    fail(failure);
                }
            }));
        }
        threads.forEach(Thread::start);
        return threads;
    }

    static void join(List<Thread> threads) throws Exception {
        for (var thread : threads) {
            thread.join(PATIENCE_MS);
            check(!thread.isAlive(), "a client finishes, but is at " + List.of(thread.getStackTrace()));
        }
    }

    static void eventually(String what, Callable<Boolean> look) throws Exception {
        for (long end = System.nanoTime() + PATIENCE_MS * 1_000_000L; !look.call(); Thread.sleep(20)) {
            check(System.nanoTime() < end, what);
        }
    }

    static void check(boolean holds, String what) {
        if (!holds) {
            fail(new AssertionError("expected: " + what));
        }
    }

    static void fail(Throwable failure) {
        failure.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
