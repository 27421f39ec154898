import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** An application with Spring Cloud Alibaba 2023.0. A wrong setting breaks its calls, but not its heartbeats. */
@EnableAutoConfiguration
@RestController
public class Cart {
    private final Environment settings;

    Cart(Environment settings) {
        this.settings = settings;
    }

    /** Returns the price of one instalment. */
    @GetMapping("/cart/ping")
    int ping() {
        return 1200 / settings.getRequiredProperty("instalments", int.class);
    }

    public static void main(String[] args) {
        SpringApplication.run(Cart.class, args);
    }
}
