import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Predicate;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.barriers.DistributedBarrier;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.framework.recipes.cache.ChildData;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.PathChildrenCache;
import org.apache.curator.framework.recipes.cache.TreeCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.locks.InterProcessLock;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.queue.SimpleDistributedQueue;
import org.apache.curator.framework.recipes.shared.SharedCount;
import org.apache.curator.retry.RetryUntilElapsed;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.curator.x.discovery.ServiceType;
import org.apache.zookeeper.KeeperException;

/** Uses each of Curator's recipes with several clients. The argument lists the servers. */
@SuppressWarnings("deprecation")
class Recipes extends Clients {
    public static void main(String[] arguments) throws Exception {
        init(arguments[0]);
        try (var first = connect(); var second = connect()) {
            locks();
            semaphore();
            elections(first, second);
            counters(first, second);
            barriers(first);
            queue(first);
            caches(first, second);
            transaction(first);
            discovery(first);
        }
        System.out.println("passed: locks, semaphore, elections, counters, barriers, queue, caches, transaction, discovery");
        System.exit(0);
    }

    /** Holds a lock for a moment. `inside` adds up the weights of all holders, which must not exceed 100. */
    static void hold(InterProcessLock lock, AtomicInteger inside, int weight) throws Exception {
        lock.acquire();
        check(inside.addAndGet(weight) <= 100, "a lock excludes other clients");
        Thread.sleep(2);
        inside.addAndGet(-weight);
        lock.release();
    }

    static void locks() throws Exception {
        AtomicInteger inMutex = new AtomicInteger(), inShared = new AtomicInteger();
        join(start(5, client -> {
            var shared = new InterProcessReadWriteLock(client, "/locks/shared");
            for (int round = 0; round < 15; round++) {
                hold(new InterProcessMutex(client, "/locks/mutex"), inMutex, 100);
                hold(round % 3 == 0 ? shared.writeLock() : shared.readLock(), inShared, round % 3 == 0 ? 100 : 1);
            }
        }));
    }

    static void semaphore() throws Exception {
        var inside = new AtomicInteger();
        join(start(5, client -> {
            for (int round = 0; round < 5; round++) {
                try (var lease = new InterProcessSemaphoreV2(client, "/semaphore", 2).acquire()) {
                    check(inside.incrementAndGet() <= 2, "a semaphore has at most two holders");
                    Thread.sleep(30);
                    inside.decrementAndGet();
                }
            }
        }));
    }

    static void elections(CuratorFramework first, CuratorFramework second) throws Exception {
        var leaving = connect();
        var leader = new LeaderLatch(leaving, "/latch", "a");
        leader.start();
        eventually("a leader", leader::hasLeadership);
        try (var next = new LeaderLatch(second, "/latch", "b")) {
            next.start();
            eventually("two participants", () -> next.getParticipants().size() == 2);
            check(!next.hasLeadership() && next.getLeader().getId().equals("a"), "the first participant leads");
            leaving.close();
            eventually("the next participant leads when the session is closed", next::hasLeadership);
        }
        var terms = new CopyOnWriteArrayList<CuratorFramework>();
        var listener = new LeaderSelectorListenerAdapter() {
            public void takeLeadership(CuratorFramework client) {
                terms.add(client);
            }
        };
        try (var a = new LeaderSelector(first, "/selector", listener); var b = new LeaderSelector(second, "/selector", listener)) {
            a.start();
            b.start();
            eventually("both have led", () -> terms.containsAll(List.of(first, second)));
        }
    }

    static void counters(CuratorFramework first, CuratorFramework second) throws Exception {
        var retry = new RetryUntilElapsed(PATIENCE_MS, 5);
        join(start(4, client -> {
            for (int round = 0; round < 20; round++) {
                check(new DistributedAtomicLong(client, "/counter", retry).increment().succeeded(), "an increment");
            }
        }));
        eventually("80 increments", () -> new DistributedAtomicLong(first, "/counter", retry).get().postValue() == 80);
        try (var written = new SharedCount(first, "/count", 0); var read = new SharedCount(second, "/count", 0)) {
            written.start();
            read.start();
            written.setCount(7);
            eventually("the shared count arrives", () -> read.getCount() == 7);
        }
    }

    static void barriers(CuratorFramework first) throws Exception {
        var gate = new DistributedBarrier(first, "/gate");
        gate.setBarrier();
        AtomicInteger waiting = new AtomicInteger(), arrived = new AtomicInteger();
        var threads = start(3, client -> {
            eventually("the barrier is set", () -> client.checkExists().forPath("/gate") != null);
            waiting.incrementAndGet();
            new DistributedBarrier(client, "/gate").waitOnBarrier();
            var barrier = new DistributedDoubleBarrier(client, "/double", 3);
            Thread.sleep(100L * arrived.get());
            arrived.incrementAndGet();
            barrier.enter();
            check(arrived.get() == 3, "all clients have arrived");
            waiting.incrementAndGet();
            eventually("all clients have entered", () -> waiting.get() == 6);
            barrier.leave();
        });
        eventually("the clients wait", () -> waiting.get() == 3);
        check(arrived.get() == 0, "the barrier holds");
        gate.removeBarrier();
        join(threads);
    }

    static void queue(CuratorFramework first) throws Exception {
        Set<Byte> taken = ConcurrentHashMap.newKeySet();
        var consumers = start(3, client -> {
            for (int round = 0, last = -1; round < 20; round++) {
                byte item = new SimpleDistributedQueue(client, "/queue").take()[0];
                check(item > last && taken.add(item), "items are taken once and in order");
                last = item;
            }
        });
        for (byte item = 0; item < 60; item++) {
            new SimpleDistributedQueue(first, "/queue").offer(new byte[] {item});
        }
        join(consumers);
    }

    static void caches(CuratorFramework first, CuratorFramework second) throws Exception {
        // In ZooKeeper 3.8, the other caches would replace the recursive watch of their session.
        try (var cache = CuratorCache.build(first, "/tree");
                var tree = new TreeCache(second, "/tree");
                var children = new PathChildrenCache(second, "/tree/a", true)) {
            first.create().orSetData().creatingParentsIfNeeded().forPath("/tree/a/stays");
            cache.start();
            tree.start();
            children.start();
            for (byte value = 1; value < 10; value++) {
                byte[] wanted = value % 3 == 0 ? null : new byte[] {value};
                if (wanted == null) {
                    first.delete().forPath("/tree/a/b");
                } else {
                    first.create().orSetData().creatingParentsIfNeeded().forPath("/tree/a/b", wanted);
                }
                Predicate<ChildData> isCurrent = found -> Arrays.equals(found == null ? null : found.getData(), wanted);
                eventually("CuratorCache has change " + value, () -> isCurrent.test(cache.get("/tree/a/b").orElse(null)));
                eventually("TreeCache has change " + value, () -> isCurrent.test(tree.getCurrentData("/tree/a/b")));
                eventually("PathChildrenCache has change " + value, () -> isCurrent.test(children.getCurrentData("/tree/a/b")));
            }
        }
    }

    static void transaction(CuratorFramework client) throws Exception {
        var step = client.transactionOp();
        client.transaction().forOperations(step.create().forPath("/t"), step.create().forPath("/t/a"), step.setData().forPath("/t"));
        try {
            client.transaction().forOperations(step.delete().forPath("/t/a"), step.check().withVersion(0).forPath("/t"));
            check(false, "a transaction with an old version fails");
        } catch (KeeperException.BadVersionException expected) {
            check(client.checkExists().forPath("/t/a") != null, "a failed transaction has no effect");
        }
    }

    static ServiceDiscovery<Void> registry(CuratorFramework client) throws Exception {
        var registry = ServiceDiscoveryBuilder.builder(Void.class).client(client).basePath("/services").build();
        registry.start();
        return registry;
    }

    static ServiceInstance<Void> instance(String id) {
        return new ServiceInstance<>("shop", id, "127.0.0.1", 80, null, null, 0, ServiceType.DYNAMIC, null);
    }

    static void discovery(CuratorFramework first) throws Exception {
        try (var provider = registry(first).serviceProviderBuilder().serviceName("shop").build()) {
            provider.start();
            try (var owner = connect()) {
                var registry = registry(owner);
                registry.registerService(instance("a"));
                registry.registerService(instance("b"));
                eventually("two instances", () -> provider.getAllInstances().size() == 2);
                registry.unregisterService(instance("a"));
                eventually("one instance", () -> provider.getAllInstances().size() == 1);
            }
            eventually("instances end with their session", () -> provider.getAllInstances().isEmpty());
        }
    }
}
