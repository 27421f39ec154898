import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.config.listener.AbstractListener;
import com.alibaba.nacos.api.naming.NamingService;
import com.alibaba.nacos.api.naming.listener.NamingEvent;
import com.alibaba.nacos.api.naming.pojo.Instance;
import java.io.StringReader;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;

/** What all three generations of Nacos's client can do. Instances have one address, and are named by their ports. */
public class NacosClient {
    static final String GROUP = "shop";
    private static final String IP = "127.0.0.1";

    final Properties settings = new Properties();
    final NamingService naming;
    final ConfigService config;
    private final Map<String, String> pushed = new ConcurrentHashMap<>();
    private final Map<String, Integer> emptyPushes = new ConcurrentHashMap<>();

    public static void main(String[] args) throws Exception {
        ObjectServer.serve(NacosClient.class, args[0]);
    }

    public NacosClient(String properties) throws Exception {
        settings.load(new StringReader(properties));
        naming = NacosFactory.createNamingService(settings);
        config = NacosFactory.createConfigService(settings);
    }

    public String status() {
        return naming.getServerStatus() + " " + config.getServerStatus();
    }

    public void register(String service, String port) throws Exception {
        naming.registerInstance(service, IP, Integer.parseInt(port));
    }

    public void deregister(String service, String port) throws Exception {
        naming.deregisterInstance(service, IP, Integer.parseInt(port));
    }

    /** Does what a provider of Dubbo does when a rule changes. */
    public void registerAgain(String service, String port) throws Exception {
        deregister(service, port);
        Thread.sleep(30);
        register(service, port);
    }

    /** Asks the agent for the healthy instances, without the client's cache. */
    public String instances(String service) throws Exception {
        return ports(naming.selectInstances(service, true, false));
    }

    /** Returns the address of an instance that the client chooses by weight, from the list that it subscribes to. */
    public String choose(String service) throws Exception {
        return naming.selectOneHealthyInstance(service).toInetAddr();
    }

    public void subscribe(String service) throws Exception {
        naming.subscribe(service, event -> {
            List<Instance> instances = ((NamingEvent) event).getInstances();
            emptyPushes.merge(service, instances.isEmpty() ? 1 : 0, Integer::sum);
            pushed.put(service, ports(instances));
        });
    }

    public int emptyPushes(String service) {
        return emptyPushes.get(service);
    }

    public boolean publish(String file, String content) throws Exception {
        return config.publishConfig(file, GROUP, content);
    }

    public String read(String file) throws Exception {
        return config.getConfig(file, GROUP, 10_000);
    }

    public boolean remove(String file) throws Exception {
        return config.removeConfig(file, GROUP);
    }

    public void listen(String file) throws Exception {
        config.addListener(file, GROUP, new AbstractListener() {
            @Override
            public void receiveConfigInfo(String content) {
                pushed.put(file, content == null ? "removed" : content);
            }
        });
    }

    /** Returns what the listener of a service or a file has got last. */
    public String pushed(String name) {
        return pushed.get(name);
    }

    public void close() throws Exception {
        naming.shutDown();
        config.shutDown();
    }

    private static String ports(List<Instance> instances) {
        return instances.stream().filter(Instance::isHealthy).map(Instance::getPort).sorted().toList().toString();
    }
}
