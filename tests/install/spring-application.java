import java.nio.file.Path;
import java.time.Duration;
import mumbai.gossip.MumbaiGossipProtocol;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.ContextClosedEvent;

/** The application into which test_install.py inserts the beans of java-node/README.md. */
public class Example {
    // BEANS

    static class Child {}

    public static void main(String[] args) throws Exception {
        var context = SpringApplication.run(Example.class, args);
        var node = context.getBean(MumbaiGossipProtocol.class);
        String seedHost = context.getEnvironment().getProperty("gossip.seed");
        Path keyFile = Path.of(context.getEnvironment().getProperty("gossip.key-file"));
        var config = GossipConfig.builder().keyFile(keyFile).build();
        try (var seed = new MumbaiGossipProtocol("seed", seedHost, node.getLocalAddress().getPort(), config)) {
            seed.start();
            System.out.println("joined: " + (node.awaitLoaded(Duration.ofSeconds(40)) && !node.members().isEmpty()));
        }

        new SpringApplicationBuilder(Child.class).parent(context).run().close();
        System.out.println("after a child context: " + node.getAll("api/"));

        // This listener is added last, so it runs after the listeners among the beans.
        ApplicationListener<ApplicationEvent> last =
                event -> System.out.println("while closing: " + node.getAll("api/") + ", running: " + node.isRunning());
        context.addApplicationListener(last);
        context.close();
        System.out.println("closed, running: " + node.isRunning());
    }
}
