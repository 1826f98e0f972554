package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class VirtualThreadsTest {
    @TempDir
    private Path folder;

    @Test
    void theProgramCallsEveryPublicMethodOfANode() {
        Set<String> declared = Stream.of(MumbaiGossipProtocol.class.getMethods())
                .filter(method -> method.getDeclaringClass() != Object.class)
                .filter(method -> !Modifier.isStatic(method.getModifiers()))
                .map(VirtualThreadsTest::signature)
                .collect(Collectors.toCollection(TreeSet::new));

        Set<String> called = new TreeSet<>(VirtualThreadsProgram.LIFECYCLE.keySet());
        called.addAll(VirtualThreadsProgram.OTHERS.keySet());
        assertEquals(declared, called);
    }

    private static String signature(Method method) {
        return Stream.of(method.getParameterTypes())
                .map(Class::getSimpleName)
                .collect(Collectors.joining(", ", method.getName() + "(", ")"));
    }

    @Test
    void virtualThreadsCanCallTheWholeApiInsideAndOutsideMonitors() throws Exception {
        Path output = folder.resolve("output");
        Process process = new ProcessBuilder(
                        Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                        "-XX:TieredStopAtLevel=1",
                        "-Djdk.virtualThreadScheduler.parallelism=" + VirtualThreadsProgram.CARRIERS,
                        "-Djdk.virtualThreadScheduler.maxPoolSize=" + VirtualThreadsProgram.CARRIERS,
                        "-cp",
                        System.getProperty("java.class.path"),
                        VirtualThreadsProgram.class.getName())
                .redirectErrorStream(true)
                .redirectOutput(output.toFile())
                .start();

        try {
            assertTrue(process.waitFor(10, TimeUnit.MINUTES), "the program did not exit");
            assertEquals(0, process.exitValue(), Files.readString(output));
        } finally {
            process.destroyForcibly();
        }
    }
}
