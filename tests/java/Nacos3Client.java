import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.listener.ConfigFuzzyWatchChangeEvent;
import com.alibaba.nacos.api.lock.LockService;
import com.alibaba.nacos.api.naming.listener.FuzzyWatchChangeEvent;
import com.alibaba.nacos.client.lock.core.NLockFactory;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;

/** Adds the locks and fuzzy watches of Nacos's client 3. */
public class Nacos3Client extends NacosClient {
    private final Set<String> matches = new ConcurrentSkipListSet<>();
    private LockService locks;

    public static void main(String[] args) throws Exception {
        ObjectServer.serve(Nacos3Client.class, args[0]);
    }

    public Nacos3Client(String properties) throws Exception {
        super(properties);
    }

    public boolean lock(String key, String millis) throws Exception {
        return locks().lock(NLockFactory.getLock(key, Long.parseLong(millis)));
    }

    public boolean unlock(String key) throws Exception {
        return locks().unLock(NLockFactory.getLock(key));
    }

    public void watchFiles(String pattern) throws Exception {
        config.fuzzyWatch(pattern, GROUP, new com.alibaba.nacos.api.config.listener.AbstractFuzzyWatchEventWatcher() {
            @Override
            public void onEvent(ConfigFuzzyWatchChangeEvent event) {
                apply(event.getChangedType(), event.getDataId());
            }
        });
    }

    public void watchServices(String pattern) throws Exception {
        naming.fuzzyWatch(pattern, "DEFAULT_GROUP", new com.alibaba.nacos.api.naming.listener.AbstractFuzzyWatchEventWatcher() {
            @Override
            public void onEvent(FuzzyWatchChangeEvent event) {
                apply(event.getChangeType(), event.getServiceName());
            }
        });
    }

    /** Returns the files and services that exist according to the fuzzy watches. */
    public String matches() {
        return String.join(" ", matches);
    }

    private void apply(String change, String name) {
        if (change.startsWith("DELETE")) {
            matches.remove(name);
        } else {
            matches.add(name);
        }
    }

    private synchronized LockService locks() throws Exception {
        if (locks == null) {
            locks = NacosFactory.createLockService(settings);
        }
        return locks;
    }
}
