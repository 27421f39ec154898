package shop;

import java.util.Map;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.openfeign.EnableFeignClients;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** Makes an offer for an item from its price and its stock. */
@SpringBootApplication
@EnableFeignClients
@RestController
public class Orders {
    @FeignClient("prices")
    interface Prices {
        @GetMapping("/prices/{item}")
        Map<String, Object> of(@PathVariable String item);
    }

    @FeignClient("stock")
    interface Stock {
        @GetMapping("/stock/{item}")
        Map<String, Object> of(@PathVariable String item);
    }

    record Offer(int port, int shipping, Map<String, Object> prices, Map<String, Object> stock) {}

    private final Environment settings;
    private final Prices prices;
    private final Stock stock;

    Orders(Environment settings, Prices prices, Stock stock) {
        this.settings = settings;
        this.prices = prices;
        this.stock = stock;
    }

    @GetMapping("/orders/{item}")
    Offer offer(@PathVariable String item) {
        int port = settings.getRequiredProperty("server.port", int.class);
        return new Offer(port, settings.getRequiredProperty("shipping", int.class), prices.of(item), stock.of(item));
    }

    public static void main(String[] args) {
        SpringApplication.run(Orders.class, args);
    }
}
