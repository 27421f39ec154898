import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.client.lock.NacosLockService;
import com.alibaba.nacos.client.lock.core.NLockFactory;
import java.io.StringReader;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;

/** One thread with a client of Nacos 3.3. A lock is not reentrant if its name begins with "once". */
public class NacosLockOwner {
    private final NacosLockService service;
    private final ExecutorService thread = Executors.newSingleThreadExecutor();
    private final Map<String, Lock> locks = new ConcurrentHashMap<>();
    private volatile Future<?> background;

    /** Only the locks protect this number. */
    private static volatile int counter;

    public static void main(String[] args) throws Exception {
        ObjectServer.serve(NacosLockOwner.class, args[0]);
    }

    public NacosLockOwner(String properties) throws Exception {
        Properties settings = new Properties();
        settings.load(new StringReader(properties));
        service = (NacosLockService) NacosFactory.createLockService(settings);
    }

    public boolean tryLock(String name) throws Exception {
        return run(() -> named(name).tryLock());
    }

    public boolean tryLock(String name, String millis) throws Exception {
        return run(() -> named(name).tryLock(Long.parseLong(millis), TimeUnit.MILLISECONDS));
    }

    public void unlock(String name) throws Exception {
        thread.submit(() -> named(name).unlock()).get();
    }

    /** Calls lock() in the background. */
    public void startLock(String name) {
        background = thread.submit(() -> named(name).lock());
    }

    /** Adds to the counter in the background, so slowly that two holders would lose an addition. */
    public void startCounting(String name, String rounds) {
        background = thread.submit(() -> {
            for (int round = 0; round < Integer.parseInt(rounds); round++) {
                named(name).lock();
                int before = counter;
                Thread.sleep(10);
                counter = before + 1;
                named(name).unlock();
            }
            return null;
        });
    }

    public Future.State backgroundState() {
        return background.state();
    }

    public int counter() {
        return counter;
    }

    public boolean lockSimple(String name, String millis) throws Exception {
        return service.lock(NLockFactory.getLock(name, Long.parseLong(millis)));
    }

    public boolean renewSimple(String name, String millis) throws Exception {
        return service.renew(NLockFactory.getLock(name, Long.parseLong(millis)));
    }

    /** Closes the connection without releasing anything. */
    public void close() throws Exception {
        service.shutdown();
    }

    private Lock named(String name) {
        return locks.computeIfAbsent(name, name.startsWith("once") ? service::getNonReentrantLock : service::getReentrantLock);
    }

    private boolean run(Callable<Boolean> call) throws Exception {
        return thread.submit(call).get();
    }
}
