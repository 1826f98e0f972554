package mumbai.gossip.cli;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.time.LocalDateTime;
import java.time.ZoneOffset;
import java.util.TimeZone;
import java.util.logging.Formatter;
import java.util.logging.LogRecord;

/**
 * Writes the local time, the level and the message. {@code SimpleFormatter} would delay the start, because it loads
 * locale data and walks the stack.
 */
final class TextFormatter extends Formatter {
    private static final int TIME_LENGTH = "2000-01-01 00:00:00.000".length();

    @Override
    public String format(LogRecord line) {
        ZoneOffset offset = ZoneOffset.ofTotalSeconds(TimeZone.getDefault().getOffset(line.getMillis()) / 1_000);
        LocalDateTime time = LocalDateTime.ofInstant(line.getInstant(), offset);
        // An odd number of nanoseconds keeps toString from dropping trailing zeros.
        String digits = time.withNano(time.getNano() | 1).toString();

        StringWriter text = new StringWriter();
        text.append(digits.replace('T', ' '), 0, TIME_LENGTH).append(' ');
        text.append(line.getLevel().getName()).append(' ').append(formatMessage(line));
        if (line.getThrown() != null) {
            line.getThrown().printStackTrace(new PrintWriter(text.append(System.lineSeparator())));
        }
        return text.append(System.lineSeparator()).toString();
    }
}
