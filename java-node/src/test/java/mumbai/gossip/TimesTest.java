package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.annotation.JsonFormat;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.Month;
import java.time.MonthDay;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.FieldSource;

/** The default mapper reads a {@code java.time} value back exactly, and invents none. */
class TimesTest {
    /** The second 02:30 of a night in which the clocks go back. */
    private static final ZonedDateTime TIME = ZonedDateTime.parse("2026-10-25T02:30:00.123456789+01:00[Europe/Paris]");

    private static final List<Object> TIMES = List.of(
            TIME,
            TIME.toInstant(),
            Instant.MAX,
            LocalDate.from(TIME),
            LocalDateTime.from(TIME),
            LocalTime.from(TIME),
            OffsetDateTime.from(TIME),
            OffsetTime.from(TIME),
            YearMonth.from(TIME),
            MonthDay.from(TIME),
            Month.MARCH,
            TIME.getOffset(),
            Duration.ofSeconds(-90, 1),
            Period.of(1, 14, 3));

    private final MumbaiGossipProtocol node = new MumbaiGossipProtocol("a", "127.0.0.1", 0);

    record Schedule(
            Optional<Instant> start,
            Optional<Instant> end,
            Year year,
            ZoneId zone,
            Map<ZonedDateTime, Duration> slots,
            @JsonFormat(pattern = "dd.MM.yyyy") LocalDate day,
            @JsonFormat(shape = JsonFormat.Shape.NUMBER) Instant created) {}

    @ParameterizedTest
    @FieldSource("TIMES")
    void aTimeIsAStringThatReadsBackEqual(Object time) {
        node.setLocalData("k", time);
        assertEquals(String.class, node.getClusterData("k").getClass());
        assertEquals(time, node.get("k", time.getClass()));
    }

    @ParameterizedTest
    @FieldSource("TIMES")
    void aNumberIsNoTime(Object time) {
        for (Object number : List.of(3, "3", 1.5, 1_700_000_000_000L, "1700000000", List.of(2026, 1, 2), "")) {
            node.setLocalData("k", number);
            assertThrows(ValueTypeException.class, () -> node.get("k", time.getClass()), number::toString);
        }
    }

    @Test
    void aNumberIsNoTimeInAFieldWhoseFormatIsText() {
        record Formatted(
                @JsonFormat(shape = JsonFormat.Shape.STRING) Instant plain,
                @JsonFormat(pattern = "dd.MM.yyyy") LocalDate patterned) {}

        for (String field : List.of("plain", "patterned")) {
            node.setLocalData("k", Map.of(field, 1_700_000));
            assertThrows(ValueTypeException.class, () -> node.get("k", Formatted.class), field);
        }
    }

    @Test
    void aNumberIsNoMonthEvenInAFieldWhoseFormatIsNumeric() {
        record Numbered(
                @JsonFormat(shape = JsonFormat.Shape.NUMBER) Month month) {}

        node.setLocalData("k", new Numbered(Month.MARCH));
        assertEquals(new Numbered(Month.MARCH), node.get("k", Numbered.class));

        node.setLocalData("k", Map.of("month", 2));
        assertThrows(ValueTypeException.class, () -> node.get("k", Numbered.class));
    }

    @Test
    void anInstantIsNoLocalTime() {
        node.setLocalData("k", TIME.toInstant());
        assertThrows(ValueTypeException.class, () -> node.get("k", LocalDate.class));
        assertThrows(ValueTypeException.class, () -> node.get("k", LocalDateTime.class));
    }

    @Test
    void timesReadBackAsOptionalFieldsAsKeysAndInTheApplicationsFormat() {
        Schedule schedule = new Schedule(
                Optional.of(TIME.toInstant()),
                Optional.empty(),
                Year.of(2026),
                TIME.getZone(),
                Map.of(TIME, Duration.ofHours(1)),
                TIME.toLocalDate(),
                Instant.ofEpochSecond(1_700_000_000));
        node.setLocalData("k", schedule);
        assertEquals(schedule, node.get("k", Schedule.class));
    }
}
