import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.listener.AbstractListener;
import com.ctrip.framework.apollo.ConfigFile;
import com.ctrip.framework.apollo.ConfigService;
import com.ctrip.framework.apollo.core.enums.ConfigFileFormat;
import java.util.Properties;

/** Follows orders/cart.yml with the client of Apollo or Nacos, and prints each content. */
public class Follower {
    public static void main(String[] args) throws Exception {
        String token = System.getenv("MUSTER_TOKEN");
        if (args[0].equals("apollo")) {
            followWithApollo(token);
        } else {
            followWithNacos(token);
        }
        Thread.currentThread().join();
    }

    static void followWithApollo(String token) {
        System.setProperty("app.id", "orders");
        System.setProperty("apollo.access-key.secret", token);

        ConfigFile file = ConfigService.getConfigFile("cart", ConfigFileFormat.YML);
        file.addChangeListener(change -> print(change.getNewValue()));
        print(file.getContent());
    }

    static void followWithNacos(String token) throws Exception {
        Properties settings = new Properties();
        settings.put("serverAddr", System.getProperty("spring.cloud.nacos.server-addr"));
        settings.put("username", "orders");
        settings.put("password", token);

        AbstractListener listener = new AbstractListener() {
            @Override
            public void receiveConfigInfo(String content) {
                print(content);
            }
        };
        // The client names no namespace, so it gets the home of its token.
        print(NacosFactory.createConfigService(settings).getConfigAndSignListener("cart.yml", "orders", 30_000, listener));
    }

    static void print(String content) {
        System.out.println("content " + content);
    }
}
