package shop;

import java.util.List;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.cloud.client.loadbalancer.LoadBalancerClient;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** Says over HTTP what Spring has made of the registry; ../../../../../../spring.py asks. */
@SpringBootApplication
@RestController
@RefreshScope
public class Shop {
    private final DiscoveryClient client;
    private final LoadBalancerClient balancer;

    /** From a key of the registry. */
    @Value("${greeting:none}")
    String greeting;

    Shop(DiscoveryClient client, LoadBalancerClient balancer) {
        this.client = client;
        this.balancer = balancer;
    }

    @GetMapping("/greeting")
    List<String> greeting() {
        return List.of(greeting);
    }

    @GetMapping("/services")
    List<String> services() {
        return client.getServices();
    }

    @GetMapping("/instances/{name}")
    List<String> instances(@PathVariable String name) {
        return client.getInstances(name).stream().map(i -> i.getUri() + " " + i.getMetadata().get("zone")).toList();
    }

    @GetMapping("/choose/{name}")
    List<String> choose(@PathVariable String name) {
        return List.of(balancer.choose(name).getUri().toString());
    }

    public static void main(String[] args) {
        SpringApplication.run(Shop.class, args);
    }
}
