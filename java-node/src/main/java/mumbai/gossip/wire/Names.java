package mumbai.gossip.wire;

/** Texts with a limited alphabet (chapters 4, 5 and 8). */
public final class Names {
    private Names() {}

    /** Whether a text is a node id: 1 to 64 characters of {@code A-Z a-z 0-9 . _ : -}. */
    public static boolean isNodeId(String text) {
        return isName(text, 1, 64);
    }

    /** Whether a text is the name of a cluster: 0 to 32 characters of the same alphabet. */
    public static boolean isCluster(String text) {
        return isName(text, 0, 32);
    }

    /** Whether a text is a valid {@code run} (chapter 17). */
    static boolean isRun(String text) {
        return isName(text, 11, 36);
    }

    static boolean isPingId(String text) {
        return isName(text, 1, 36);
    }

    /** Whether a text is {@code least} to {@code most} lower-case hexadecimal digits. */
    public static boolean isHex(String text, int least, int most) {
        return hasLength(text, least, most) && text.chars().allMatch(c -> isDigit(c) || (c >= 'a' && c <= 'f'));
    }

    private static boolean isName(String text, int least, int most) {
        if (!hasLength(text, least, most)) {
            return false;
        }

        for (int i = 0; i < text.length(); i++) {
            if (!isNameCharacter(text.charAt(i))) {
                return false;
            }
        }
        return true;
    }

    private static boolean hasLength(String text, int least, int most) {
        return text != null && text.length() >= least && text.length() <= most;
    }

    private static boolean isNameCharacter(char c) {
        boolean isLetter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        boolean isPunctuation = c == '.' || c == '_' || c == ':' || c == '-';
        return isLetter || isDigit(c) || isPunctuation;
    }

    private static boolean isDigit(int c) {
        return c >= '0' && c <= '9';
    }
}
