import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import mumbai.gossip.MumbaiGossipProtocol;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.annotation.Bean;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** The application into which test_install.py inserts the beans and the flush of java-node/README.md. */
@EnableAutoConfiguration
@RestController
public class Example {
    // BEANS

    private final ConfigurableApplicationContext context;

    Example(ConfigurableApplicationContext context) {
        this.context = context;
    }

    @GetMapping("/enable")
    String enable() {
        var node = context.getBean(MumbaiGossipProtocol.class);
        // FLUSH
        return "flushed";
    }

    /** Stops the beans while the JVM keeps running, so that the library's shutdown hook plays no part. */
    @GetMapping("/restart")
    String restart() {
        var node = context.getBean(MumbaiGossipProtocol.class);
        var registration = context.getBean("registration", SmartLifecycle.class);
        registration.stop();
        String whileStopped = node.getAll("api/").toString();
        registration.start();
        return whileStopped + " " + node.getAll("api/");
    }

    public static void main(String[] args) {
        SpringApplication.run(Example.class, args);
    }
}
