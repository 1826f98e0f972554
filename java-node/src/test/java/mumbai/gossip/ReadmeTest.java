package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ReadmeTest {
    @Test
    void theTwoNodeExamplePrintsWhatTheReadmeSays(@TempDir Path folder) throws Exception {
        Path source = Files.writeString(folder.resolve("Example.java"), firstBlock("java"));
        Path output = folder.resolve("output");
        Path errors = folder.resolve("errors");

        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        Process process = new ProcessBuilder(
                        java,
                        "-XX:TieredStopAtLevel=1",
                        "-cp",
                        System.getProperty("java.class.path"),
                        source.toString())
                .redirectOutput(output.toFile())
                .redirectError(errors.toFile())
                .start();

        try {
            assertTrue(process.waitFor(3, TimeUnit.MINUTES), "the example did not exit");
            assertEquals(0, process.exitValue(), Files.readString(errors));
            assertEquals(firstBlock("text").lines().toList(), Files.readAllLines(output));
        } finally {
            process.destroyForcibly();
        }
    }

    private static String firstBlock(String language) throws IOException {
        Matcher block =
                Pattern.compile("(?s)```" + language + "\\R(.*?)```").matcher(Files.readString(Path.of("README.md")));
        assertTrue(block.find(), language);
        return block.group(1);
    }
}
