package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JacksonAnnotationsInside;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.annotation.JsonNaming;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.node.IntNode;
import com.fasterxml.jackson.databind.ser.std.NullSerializer;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.List;
import java.util.Map;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.MumbaiGossipProtocol.RefusedWriteException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import tools.jackson.databind.json.JsonMapper;

/** A type or annotation of Jackson 2 is an error, because Jackson 3 would store junk or leak a masked field. */
class Jackson2Test {
    private final MumbaiGossipProtocol node = new MumbaiGossipProtocol("a", "127.0.0.1", 0);

    @JsonNaming(PropertyNamingStrategies.SnakeCaseStrategy.class)
    public static class Renamed {
        public boolean killSwitch;
    }

    public static class Login {
        @JsonSerialize(using = NullSerializer.class)
        public String password = "secret";
    }

    public static class Inherited extends Login {}

    public static class Nested {
        public List<Login> logins = List.of(new Login());
    }

    public static class Keyed {
        public Map<Login, Integer> tries = Map.of(new Login(), 1);
    }

    @Retention(RetentionPolicy.RUNTIME)
    @JacksonAnnotationsInside
    @JsonSerialize(using = NullSerializer.class)
    public @interface Masked {}

    public static class Bundled {
        @Masked
        public String password = "secret";
    }

    record Rules(JsonNode tree) {}

    @JsonNaming(PropertyNamingStrategies.SnakeCaseStrategy.class)
    @tools.jackson.databind.annotation.JsonNaming(
            tools.jackson.databind.PropertyNamingStrategies.SnakeCaseStrategy.class)
    record ForBothVersions(boolean killSwitch) {}

    @ParameterizedTest
    @ValueSource(classes = {Renamed.class, Login.class, Inherited.class, Nested.class, Keyed.class, Bundled.class})
    void anAnnotationIsRefusedEvenIfJackson2IsMissingAtRunTime(Class<?> type) throws Exception {
        assertRefused(type.getConstructor().newInstance());

        try (URLClassLoader loader = withoutJackson2()) {
            assertRefused(loader.loadClass(type.getName()).getConstructor().newInstance());
        }
    }

    @Test
    void aTreeIsRefused() {
        assertRefused(new IntNode(1));
        assertRefused(new Rules(new IntNode(1)));
    }

    @Test
    void aClassWithTheAnnotationsOfBothVersionsWorks() {
        node.setLocalData("k", new ForBothVersions(true));
        assertEquals(Map.of("kill_switch", true), node.getClusterData("k"));
        assertEquals(new ForBothVersions(true), node.get("k", ForBothVersions.class));
    }

    private void assertRefused(Object value) {
        GossipConfig custom =
                GossipConfig.builder().objectMapper(new JsonMapper()).build();
        for (MumbaiGossipProtocol each : List.of(node, new MumbaiGossipProtocol("b", "127.0.0.1", 0, custom))) {
            assertNamesJackson2(RefusedWriteException.class, () -> each.setLocalData("k", value));
            assertNamesJackson2(IllegalArgumentException.class, () -> each.getAllReadable("", value.getClass()));
        }
    }

    private static void assertNamesJackson2(Class<? extends Exception> type, Executable call) {
        String message = assertThrows(type, call).getMessage();
        assertTrue(message.contains("belongs to Jackson 2"), message);
    }

    /** Loads the classes of this test again, as in an application that has only Jackson 3. */
    private static URLClassLoader withoutJackson2() {
        ClassLoader parent = new ClassLoader(Jackson2Test.class.getClassLoader()) {
            @Override
            protected Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
                if (name.startsWith("com.fasterxml.jackson.databind.")
                        || name.startsWith(Jackson2Test.class.getName())) {
                    throw new ClassNotFoundException(name);
                }
                return super.loadClass(name, resolve);
            }
        };
        URL classes = Jackson2Test.class.getProtectionDomain().getCodeSource().getLocation();
        return new URLClassLoader(new URL[] {classes}, parent);
    }
}
