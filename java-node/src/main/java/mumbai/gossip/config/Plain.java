package mumbai.gossip.config;

/** What a node with encryption keys does with plaintext datagrams. */
public enum Plain {
    /** Sends plaintext, and accepts both plaintext and encrypted datagrams. */
    SEND,
    /** Encrypts what it sends, but still accepts plaintext. */
    ACCEPT,
    /** Encrypts what it sends, and rejects plaintext. */
    REFUSE
}
