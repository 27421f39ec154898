package shop;

import java.util.Map;
import org.apache.dubbo.config.annotation.DubboReference;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** Returns how many pieces of an item are in the warehouse, and how many a customer may order. */
@SpringBootApplication
@RestController
public class Stock {
    record Supply(int port, int limit, Map<String, Integer> warehouse) {}

    private final Environment settings;

    @DubboReference
    private Shelves shelves;

    Stock(Environment settings) {
        this.settings = settings;
    }

    @GetMapping("/stock/{item}")
    Supply supply(@PathVariable String item) {
        int port = settings.getRequiredProperty("server.port", int.class);
        return new Supply(port, settings.getRequiredProperty("limit", int.class), shelves.count(item));
    }

    public static void main(String[] args) {
        SpringApplication.run(Stock.class, args);
    }
}
