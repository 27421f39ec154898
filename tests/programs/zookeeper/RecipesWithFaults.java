import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.cache.TreeCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryUntilElapsed;

/**
 * Uses recipes while servers are killed. No session may be lost. The arguments are the list of the
 * servers, and a file whose creation ends the work.
 */
@SuppressWarnings("deprecation")
class RecipesWithFaults extends Clients {
    static final AtomicInteger ready = new AtomicInteger(), suspensions = new AtomicInteger();
    static final AtomicInteger holders = new AtomicInteger(), acquisitions = new AtomicInteger(), instances = new AtomicInteger();
    static final AtomicLong increments = new AtomicLong();
    static Path stop;

    public static void main(String[] arguments) throws Exception {
        init(arguments[0]);
        stop = Path.of(arguments[1]);
        var observer = connect();
        var cache = new TreeCache(observer, "/total").start();
        var provider = Recipes.registry(observer).serviceProviderBuilder().serviceName("shop").build();
        provider.start();
        Set<LeaderLatch> latches = ConcurrentHashMap.newKeySet();
        var threads = new ArrayList<Thread>();
        threads.addAll(start(6, client -> repeat(client, RecipesWithFaults::lock)));
        threads.addAll(start(2, client -> repeat(client, RecipesWithFaults::count)));
        threads.addAll(start(3, client -> {
            Recipes.registry(client).registerService(Recipes.instance("i" + instances.incrementAndGet()));
            var latch = new LeaderLatch(client, "/latch-with-faults");
            latches.add(latch);
            latch.start();
            repeat(client, same -> Thread.sleep(100));
            eventually("the observer is done", latches::isEmpty);
        }));
        eventually("all clients work", () -> ready.get() == threads.size() && provider.getAllInstances().size() == 3);
        System.out.println("started");
        while (!Files.exists(stop)) {
            check(latches.stream().filter(LeaderLatch::hasLeadership).count() <= 1, "at most one leader");
            Thread.sleep(20);
        }
        eventually("a leader", () -> latches.stream().anyMatch(LeaderLatch::hasLeadership));
        eventually("all instances are registered", () -> provider.getAllInstances().size() == 3);
        latches.clear();
        join(threads);

        observer.getZookeeperClient().getZooKeeper().sync("/", (code, path, context) -> {}, null);
        var stat = observer.checkExists().forPath("/total");
        eventually("the cache is current", () -> cache.getCurrentData("/total").getStat().getVersion() == stat.getVersion());
        // Curator repeats an increment whose reply was lost.
        long total = counter(observer).get().postValue(), least = increments.get();
        check(least <= total && total <= least + suspensions.get(), "the counter has " + least + " increments, not " + total);
        check(suspensions.get() > 0, "clients have lost their connections");
        System.out.printf("passed: %s acquisitions, %s increments, %s lost connections%n", acquisitions, least, suspensions);
        System.exit(0);
    }

    static void repeat(CuratorFramework client, Work step) throws Exception {
        client.getConnectionStateListenable().addListener((same, state) -> {
            check(state != ConnectionState.LOST, "no session is lost");
            suspensions.addAndGet(state == ConnectionState.SUSPENDED ? 1 : 0);
        });
        step.run(client);
        ready.incrementAndGet();
        while (!Files.exists(stop)) {
            step.run(client);
        }
    }

    static void lock(CuratorFramework client) throws Exception {
        var lock = new InterProcessMutex(client, "/lock");
        lock.acquire();
        check(holders.incrementAndGet() == 1, "two clients never hold one lock");
        // Some holders keep the lock for as long as an election takes.
        Thread.sleep(acquisitions.incrementAndGet() % 40 == 0 ? 1_000 : 10);
        holders.decrementAndGet();
        lock.release();
    }

    static DistributedAtomicLong counter(CuratorFramework client) {
        return new DistributedAtomicLong(client, "/total", new RetryUntilElapsed(PATIENCE_MS, 5));
    }

    static void count(CuratorFramework client) throws Exception {
        check(counter(client).increment().succeeded(), "an increment");
        increments.incrementAndGet();
        Thread.sleep(30);
    }
}
