package mumbai.gossip;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.List;
import mumbai.gossip.cli.CommandLine;

/** The entry point of the runnable jar. */
public final class Main {
    private Main() {}

    /**
     * Runs a command, and exits with its status.
     *
     * @param arguments the command and its flags
     */
    public static void main(String[] arguments) {
        System.exit(CommandLine.run(List.of(arguments)));
    }
}
