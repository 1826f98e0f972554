import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;

/** A service that sends 20 requests per second to the routers that a file lists. */
final class ChatService {
    private static final List<String> MODELS = List.of("llama", "mistral", "qwen", "gemma");

    private final AtomicLong answered = new AtomicLong();
    private final AtomicLong failed = new AtomicLong();
    private final HttpClient http = HttpClient.newBuilder().connectTimeout(Duration.ofSeconds(1)).build();

    /** Usage: ChatService PORT FILE */
    public static void main(String[] arguments) throws Exception {
        ChatService service = new ChatService();
        service.serveStatus(Integer.parseInt(arguments[0]));
        while (true) {
            List<String> routers = Files.readAllLines(Path.of(arguments[1]));
            Collections.shuffle(routers);
            service.ask(routers.iterator(), MODELS.get(ThreadLocalRandom.current().nextInt(MODELS.size())));
            Thread.sleep(50);
        }
    }

    /** Sends a request to a router, and to the next one if that does not answer. */
    private void ask(Iterator<String> routers, String model) {
        if (!routers.hasNext()) {
            failed.incrementAndGet();
            return;
        }
        HttpRequest request = HttpRequest.newBuilder(URI.create(routers.next() + model))
                .timeout(Duration.ofSeconds(5)).build();
        http.sendAsync(request, BodyHandlers.ofString()).whenComplete((response, error) -> {
            if (error == null && response.statusCode() == 200) {
                answered.incrementAndGet();
            } else {
                ask(routers, model);
            }
        });
    }

    private void serveStatus(int port) throws IOException {
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", port), 0);
        server.createContext("/status", exchange -> {
            byte[] body = ("{\"answered\":" + answered + ",\"failed\":" + failed + "}").getBytes(StandardCharsets.UTF_8);
            exchange.sendResponseHeaders(200, body.length);
            exchange.getResponseBody().write(body);
            exchange.close();
        });
        server.start();
    }
}
