package shop;

import java.util.HashMap;
import java.util.Map;
import org.apache.dubbo.config.annotation.DubboService;
import org.apache.dubbo.config.spring.context.annotation.EnableDubbo;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.core.env.Environment;

/** Provides the Dubbo service {@link Shelves}. */
@SpringBootApplication
@EnableDubbo
public class Warehouse {
    @DubboService
    public static class ConfiguredShelves implements Shelves {
        private final Environment settings;

        ConfiguredShelves(Environment settings) {
            this.settings = settings;
        }

        @Override
        public Map<String, Integer> count(String item) {
            Map<String, Integer> count = new HashMap<>();
            count.put("port", settings.getRequiredProperty("dubbo.protocol.port", int.class));
            count.put("pieces", settings.getRequiredProperty("pieces." + item, int.class));
            return count;
        }
    }

    public static void main(String[] args) {
        SpringApplication.run(Warehouse.class, args);
    }
}
