package shop;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** Returns the price of an item. */
@SpringBootApplication
@RestController
public class Prices {
    record Price(int port, int cents) {}

    private final Environment settings;

    Prices(Environment settings) {
        this.settings = settings;
    }

    @GetMapping("/prices/{item}")
    Price price(@PathVariable String item) {
        int port = settings.getRequiredProperty("server.port", int.class);
        return new Price(port, settings.getRequiredProperty("cents." + item, int.class));
    }

    public static void main(String[] args) {
        SpringApplication.run(Prices.class, args);
    }
}
