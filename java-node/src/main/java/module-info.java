/** A node of the Mumbai Gossip Protocol: members, failure detection and a shared key/value store. */
module mumbai.gossip {
    requires com.fasterxml.jackson.databind;
    requires java.logging;
    // Only the command line needs it.
    requires static com.fasterxml.jackson.dataformat.toml;

    exports mumbai.gossip;
    exports mumbai.gossip.config;
    // It makes the log manager of the command line.
    exports mumbai.gossip.cli to
            java.logging;
}
