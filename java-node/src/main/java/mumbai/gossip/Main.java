package mumbai.gossip;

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
