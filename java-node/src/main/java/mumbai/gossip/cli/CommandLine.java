package mumbai.gossip.cli;

import java.io.BufferedOutputStream;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.List;
import java.util.Optional;
import mumbai.gossip.MumbaiGossipProtocol;
import mumbai.gossip.Version;
import mumbai.gossip.wire.CanonicalJson;
import mumbai.gossip.wire.Codec;
import mumbai.gossip.wire.Keyring;

/** The commands and their exit codes: 0 success, 1 failure, 2 wrong usage. */
public final class CommandLine {
    static final int FAILURE = 1;
    private static final int WRONG_USAGE = 2;
    private static final String HELP = """
            mumbai-gossip: a node of the Mumbai Gossip Protocol

            usage: java -jar mumbai-gossip.jar COMMAND

              run        run a node; on SIGINT, SIGTERM or SIGHUP, leave the cluster and exit
              validate   check the settings of run and print them, without starting a node
              keygen     print a new encryption key, as a line for run --key-file
              decode     read one hexadecimal datagram per line, and print each as JSON;
                         with --legacy, also accept version 0 messages
              demo       run a demo cluster of five nodes in one process
              --version  print the version
              --help     print this help

            Flags of run and validate, with defaults in brackets:

            """;

    private CommandLine() {}

    /**
     * Runs one command with the standard streams of this process.
     *
     * @param arguments the command and its flags
     * @return the exit status
     */
    public static int run(List<String> arguments) {
        if (arguments.equals(List.of("keygen"))) {
            try {
                StandardOutput.restrictIfNew();
            } catch (IOException e) {
                // The file may belong to another user, or be on a file system without modes.
                report(
                        "cannot make the output file private: " + e.getMessage() + "; check who can read it",
                        System.err);
            }
        }

        StandardOutput output = new StandardOutput();
        // The output is UTF-8 in every locale.
        System.setOut(new PrintStream(output, false, StandardCharsets.UTF_8));
        int status = run(arguments, System.in, System.out, System.err);

        Optional<IOException> loss = output.loss();
        if (loss.isPresent()) {
            report("cannot write to standard output: " + loss.get().getMessage(), System.err);
            return FAILURE;
        }
        return status;
    }

    static int run(List<String> arguments, InputStream in, PrintStream out, PrintStream err) {
        try {
            dispatch(arguments, in, out);
            return 0;
        } catch (UsageException e) {
            report(e.getMessage(), err);
            return WRONG_USAGE;
        } catch (IOException e) {
            report(e.getMessage(), err);
            return FAILURE;
        } catch (InterruptedException _) {
            Thread.currentThread().interrupt();
            return FAILURE;
        }
    }

    static void report(String error, PrintStream err) {
        err.println("mumbai-gossip: " + Secrets.hide(FlagNames.translate(error)));
    }

    private static void dispatch(List<String> arguments, InputStream in, PrintStream out)
            throws UsageException, IOException, InterruptedException {
        String first = arguments.isEmpty() ? "" : arguments.getFirst();
        String command = wantsHelp(arguments) ? "--help" : first;
        List<String> rest = arguments.isEmpty() ? arguments : arguments.subList(1, arguments.size());
        boolean legacy = command.equals("decode") && rest.equals(List.of("--legacy"));

        boolean takesNoFlags = List.of("decode", "keygen", "demo", "--version").contains(command);
        if (takesNoFlags && !rest.isEmpty() && !legacy) {
            throw Options.unexpected(rest.getFirst(), " for " + command);
        }

        switch (command) {
            case "run" -> RunCommand.run(Options.parse(rest, System.getenv()), out);
            case "validate" -> ValidateCommand.run(Options.parse(rest, System.getenv()), out);
            case "decode" -> decode(in, out, new Codec(null, legacy));
            case "keygen" -> out.println(Keyring.generate());
            case "demo" -> MumbaiGossipProtocol.mumbaiEnterpriseDemo();
            case "--version" -> out.println(Version.NAME + " " + Version.NUMBER);
            case "--help" -> out.print(HELP + Options.help());
            default ->
                throw new UsageException(
                        command.isEmpty()
                                ? "a command is missing; see --help"
                                : "unknown command <hidden>; see --help");
        }
    }

    private static boolean wantsHelp(List<String> arguments) {
        int shortHelp = arguments.indexOf("-h");
        // After a flag such as --id, -h is a value.
        boolean isValue = shortHelp > 0 && Options.needsValue(arguments.get(shortHelp - 1));
        return arguments.contains("--help") || (shortHelp >= 0 && !isValue);
    }

    /** Decodes one datagram per line, in hexadecimal (MGP1-ERR-005). */
    private static void decode(InputStream lines, PrintStream answers, Codec codec) throws IOException {
        BufferedReader in = new BufferedReader(new InputStreamReader(lines, StandardCharsets.ISO_8859_1));
        OutputStream out = new BufferedOutputStream(answers);

        long number = 0;
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            number++;
            try {
                byte[] datagram = HexFormat.of().parseHex(line);
                out.write(CanonicalJson.bytes(codec.answer(datagram)));
            } catch (IllegalArgumentException _) {
                String error = "{\"error\":\"line " + number + " is not hexadecimal\"}";
                out.write(error.getBytes(StandardCharsets.US_ASCII));
            }
            out.write('\n');

            if (!in.ready()) {
                out.flush();
            }
            if (answers.checkError()) {
                // Nobody gets the answers, and the input may never end.
                return;
            }
        }
        out.flush();
    }
}
