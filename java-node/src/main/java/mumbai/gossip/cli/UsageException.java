package mumbai.gossip.cli;

/** An error in the command line or configuration file. The message is one line. */
final class UsageException extends Exception {
    private static final long serialVersionUID = 1L;

    UsageException(String message) {
        super(message);
    }
}
