import org.apache.dubbo.config.ApplicationConfig;
import org.apache.dubbo.config.ProtocolConfig;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/**
 * A provider or a consumer of Dubbo, with the registry in the property dubbo.registry.address. A provider gets its port
 * as the argument. A consumer calls steadily and without retries, and prints each result.
 */
public class DubboApplication {
    public interface Rates {
        /** Returns the port of the provider. */
        int port();
    }

    public static void main(String[] args) throws Exception {
        var application = new ApplicationConfig(args.length > 0 ? "rates" : "checkout");
        application.setQosEnable(false);
        var registry = new RegistryConfig(System.getProperty("dubbo.registry.address"));
        var dubbo = DubboBootstrap.getInstance().application(application).registry(registry);
        if (args.length > 0) {
            provide(dubbo, Integer.parseInt(args[0]));
        } else {
            consume(dubbo);
        }
    }

    static void provide(DubboBootstrap dubbo, int port) {
        var service = new ServiceConfig<Rates>();
        service.setInterface(Rates.class);
        service.setRef(new FixedRates(port));
        dubbo.protocol(new ProtocolConfig("dubbo", port)).service(service).start();
        System.out.println("application started");
        dubbo.await();
    }

    static void consume(DubboBootstrap dubbo) throws InterruptedException {
        var reference = new ReferenceConfig<Rates>();
        reference.setInterface(Rates.class);
        reference.setRetries(0);
        reference.setTimeout(10_000);
        dubbo.reference(reference).start();
        Rates rates = reference.get();
        System.out.println("application started");
        while (true) {
            try {
                System.out.println("answer from " + rates.port());
            } catch (RuntimeException error) {
                System.out.println("call failed: " + error);
            }
            Thread.sleep(100);
        }
    }

    public record FixedRates(int port) implements Rates {}
}
