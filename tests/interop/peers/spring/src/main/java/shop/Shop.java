package shop;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.loadbalancer.LoadBalancerClient;
import org.springframework.cloud.context.scope.refresh.RefreshScopeRefreshedEvent;
import org.springframework.context.event.EventListener;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A Spring Cloud application that shows its setting, and calls another service. */
@SpringBootApplication(proxyBeanMethods = false)
@RestController
public class Shop {
    private final Environment environment;
    private final LoadBalancerClient balancer;
    private final List<String> colors = new CopyOnWriteArrayList<>();

    Shop(Environment environment, LoadBalancerClient balancer) {
        this.environment = environment;
        this.balancer = balancer;
        recordColor();
    }

    @EventListener(RefreshScopeRefreshedEvent.class)
    void recordColor() {
        colors.add(environment.getProperty("color", "unset"));
    }

    /** The value of the setting at the start, and after each refresh. */
    @GetMapping("/colors")
    List<String> colors() {
        return colors;
    }

    @GetMapping("/stock")
    String stock() throws IOException {
        try (var body = balancer.choose("stock").getUri().toURL().openStream()) {
            return new String(body.readAllBytes());
        }
    }

    public static void main(String[] arguments) {
        SpringApplication.run(Shop.class, arguments);
    }
}
