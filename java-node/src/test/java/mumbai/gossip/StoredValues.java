package mumbai.gossip;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.annotation.JsonAnySetter;
import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.JsonTypeName;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.annotation.JsonValue;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.time.DayOfWeek;
import java.time.Month;
import java.util.ArrayList;
import java.util.Currency;
import java.util.Date;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TimeZone;
import java.util.TreeMap;
import java.util.UUID;
import java.util.function.Consumer;

/** The JSON that release 0.2.0 stored for ordinary values. Users' state files hold such texts, so never edit one. */
final class StoredValues {
    /** {@code json} has single quotes in place of double quotes. */
    record Stored(String name, String json, Class<?> type, Object value) {
        Stored(String name, String json, Object value) {
            this(name, json, value.getClass(), value);
        }

        @Override
        public String toString() {
            return name;
        }
    }

    public record Flag(boolean enabled, double rollout, String owner) {}

    public enum Tier {
        GOLD,
        SILVER;

        @Override
        public String toString() {
            return "Tier " + name().toLowerCase();
        }
    }

    public enum Code {
        OK;

        @JsonValue
        int code() {
            return 200;
        }
    }

    public enum Mode {
        @JsonProperty("on")
        ON
    }

    public record Plan(Tier tier, Date since, UUID id, byte[] secret, BigDecimal price) {}

    public record Formatted(
            @JsonFormat(pattern = "yyyy-MM-dd") Date day,
            @JsonFormat(shape = JsonFormat.Shape.STRING) Date at) {}

    public record Renamed(
            @JsonProperty("kill_switch") boolean killSwitch,
            @JsonIgnore String hidden) {}

    @JsonInclude(JsonInclude.Include.NON_NULL)
    public record Sparse(String a, String b) {}

    @JsonInclude(JsonInclude.Include.NON_DEFAULT)
    public static class Defaults {
        public int tries = 3;
        public int port;
    }

    public record Odd(boolean isOn, int xAxis, String URL) {}

    public record Derived(int cents) {
        public int getRupees() {
            return cents / 100;
        }
    }

    public record Box<T>(T content) {}

    public record Numbers(byte b, short s, long l, float f, char c, Integer none, float[] floats) {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "kind")
    @JsonSubTypes(@JsonSubTypes.Type(value = Circle.class, name = "circle"))
    public interface Shape {}

    public record Circle(int radius) implements Shape {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.CLASS)
    public interface Job {}

    public record Backup(String disk) implements Job {}

    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "type", visible = true)
    @JsonTypeName("http")
    public record Endpoint(String type, int port) {}

    public static class Bean {
        private String host;
        private int port;
        private boolean active;
        private Boolean primary;

        public String getHost() {
            return host;
        }

        public void setHost(String v) {
            host = v;
        }

        public int getPort() {
            return port;
        }

        public void setPort(int v) {
            port = v;
        }

        public boolean isActive() {
            return active;
        }

        public void setActive(boolean v) {
            active = v;
        }

        public Boolean isPrimary() {
            return primary;
        }

        public void setPrimary(Boolean v) {
            primary = v;
        }
    }

    public static class Acronym {
        private String address;

        public String getURL() {
            return address;
        }

        public void setURL(String v) {
            address = v;
        }
    }

    public static class Lombok {
        private int xAxis;

        public int getXAxis() {
            return xAxis;
        }

        public void setXAxis(int v) {
            xAxis = v;
        }
    }

    public static class Ide {
        private String eTag;

        public String geteTag() {
            return eTag;
        }

        public void seteTag(String v) {
            eTag = v;
        }
    }

    public static class Final {
        private final String name;

        Final() {
            this(null);
        }

        private Final(String text) {
            name = text;
        }

        public String getName() {
            return name;
        }
    }

    public static class GetterOnly {
        private final List<String> list = new ArrayList<>();

        public List<String> getHosts() {
            return list;
        }
    }

    public static class TwoConstructors {
        public String name = "none";
        public int tries = 3;

        public TwoConstructors() {}

        public TwoConstructors(String name, int tries) {
            this.name = name;
            this.tries = tries;
        }
    }

    public static class Created {
        public final int port;

        @JsonCreator
        public Created(@JsonProperty("port") int port) {
            this.port = port;
        }
    }

    public static class Wrapped {
        private final String text;

        @JsonCreator
        public Wrapped(String text) {
            this.text = text;
        }

        @JsonValue
        String text() {
            return text;
        }
    }

    public static class Any {
        private final Map<String, Object> rest = new TreeMap<>();

        @JsonAnyGetter
        public Map<String, Object> rest() {
            return rest;
        }

        @JsonAnySetter
        void put(String k, Object v) {
            rest.put(k, v);
        }
    }

    public static class Outer {
        @JsonUnwrapped
        public Sparse inner;
    }

    @JsonFormat(shape = JsonFormat.Shape.ARRAY)
    public static class Point {
        public int y;
        public int x;
    }

    public static class Private {
        private int port = 1;
    }

    public record Greetings(Map<Locale, String> texts) {}

    public record Sets(
            Set<Tier> tiers,
            Map<Tier, Integer> limits,
            Map<Integer, String> byId,
            Map<Date, String> byDay,
            Map<Month, Integer> byMonth) {}

    public record Jdk(URI uri, Locale locale, Currency currency, TimeZone zone) {}

    private StoredValues() {}

    static List<Stored> all() {
        Date date = new Date(1700006400000L);
        UUID id = new UUID(1, 2);
        return List.of(
                new Stored("record", "{'enabled':true,'owner':'ops','rollout':0.5}", new Flag(true, 0.5, "ops")),
                new Stored("null field", "{'enabled':false,'owner':null,'rollout':1}", new Flag(false, 1, null)),
                new Stored("enum with toString", "'GOLD'", Tier.GOLD),
                new Stored("enum with JsonValue", "200", Code.OK),
                new Stored("enum with JsonProperty", "'on'", Mode.ON),
                new Stored("DayOfWeek", "'MONDAY'", DayOfWeek.MONDAY),
                new Stored("Month", "'MARCH'", Month.MARCH),
                new Stored("Date", "1700006400000", date),
                new Stored("UUID", "'00000000-0000-0001-0000-000000000002'", id),
                new Stored("bytes", "'Af5/'", new byte[] {1, -2, 127}),
                new Stored("BigDecimal", "19.9", new BigDecimal("19.9")),
                new Stored("BigInteger", "1.1805916207174113e+21", BigInteger.TWO.pow(70)),
                new Stored("text", "'a/b \\'\u0915\\' \ud83d\ude80'", "a/b \"\u0915\" \ud83d\ude80"),
                new Stored(
                        "nested",
                        "{'id':'00000000-0000-0001-0000-000000000002','price':100,'secret':'Bw==','since':1700006400000,"
                                + "'tier':'SILVER'}",
                        new Plan(Tier.SILVER, date, id, new byte[] {7}, new BigDecimal("100"))),
                new Stored(
                        "JsonFormat dates",
                        "{'at':'2023-11-15T00:00:00.000+00:00','day':'2023-11-15'}",
                        new Formatted(date, date)),
                new Stored("JsonProperty", "{'kill_switch':true}", new Renamed(true, null)),
                new Stored("NON_NULL", "{'a':'a'}", new Sparse("a", null)),
                new Stored("NON_DEFAULT", "{'port':1,'tries':0}", with(new Defaults(), it -> {
                    it.tries = 0;
                    it.port = 1;
                })),
                new Stored("record names", "{'URL':'u','isOn':true,'xAxis':1}", new Odd(true, 1, "u")),
                new Stored("record getter", "{'cents':250,'rupees':2}", new Derived(250)),
                new Stored("generic", "{'content':[1,'a']}", new Box<>(List.of(1, "a"))),
                new Stored(
                        "numbers",
                        "{'b':-1,'c':'c','f':0.1,'floats':[0.1],'l':9007199254740992,'none':null,'s':2}",
                        new Numbers((byte) -1, (short) 2, 1L << 53, 0.1f, 'c', null, new float[] {0.1f})),
                new Stored("type by name", "{'kind':'circle','radius':2}", Shape.class, new Circle(2)),
                new Stored(
                        "type by class",
                        "{'@class':'mumbai.gossip.StoredValues$Backup','disk':'c'}",
                        Job.class,
                        new Backup("c")),
                new Stored("bean", "{'active':true,'host':'h','port':1,'primary':true}", with(new Bean(), it -> {
                    it.setHost("h");
                    it.setPort(1);
                    it.setActive(true);
                    it.setPrimary(true);
                })),
                new Stored("getURL", "{'url':'u'}", with(new Acronym(), it -> it.setURL("u"))),
                new Stored("getXAxis", "{'xaxis':5}", with(new Lombok(), it -> it.setXAxis(5))),
                new Stored("geteTag", "{'eTag':'e'}", with(new Ide(), it -> it.seteTag("e"))),
                new Stored("final field", "{'name':'n'}", new Final("n")),
                new Stored(
                        "getter only",
                        "{'hosts':['h']}",
                        with(new GetterOnly(), it -> it.getHosts().add("h"))),
                new Stored("two constructors", "{'name':'n','tries':1}", new TwoConstructors("n", 1)),
                new Stored("type id as property", "{'port':80,'type':'http'}", new Endpoint("http", 80)),
                new Stored("JsonCreator", "{'port':1}", new Created(1)),
                new Stored("JsonValue", "'w'", new Wrapped("w")),
                new Stored("JsonAnyGetter", "{'k':1}", with(new Any(), it -> it.put("k", 1))),
                new Stored(
                        "JsonUnwrapped", "{'a':'a','b':'b'}", with(new Outer(), it -> it.inner = new Sparse("a", "b"))),
                new Stored("bean as array", "[1,2]", with(new Point(), it -> {
                    it.y = 1;
                    it.x = 2;
                })),
                new Stored(
                        "keys",
                        "{'byDay':{'2023-11-15T00:00:00.000+00:00':'d'},'byId':{'7':'a'},'byMonth':{'MAY':1},"
                                + "'limits':{'GOLD':1},'tiers':['GOLD']}",
                        new Sets(
                                Set.of(Tier.GOLD),
                                Map.of(Tier.GOLD, 1),
                                Map.of(7, "a"),
                                Map.of(date, "d"),
                                Map.of(Month.MAY, 1))),
                new Stored(
                        "JDK types",
                        "{'currency':'INR','locale':'en_GB','uri':'urn:a','zone':'Asia/Kolkata'}",
                        new Jdk(
                                URI.create("urn:a"),
                                Locale.UK,
                                Currency.getInstance("INR"),
                                TimeZone.getTimeZone("Asia/Kolkata"))),
                new Stored("Locale with script", "'zh_TW_#Hant'", Locale.forLanguageTag("zh-Hant-TW")),
                new Stored(
                        "Locale key",
                        "{'texts':{'zh_TW_#Hant':'a'}}",
                        new Greetings(Map.of(Locale.forLanguageTag("zh-Hant-TW"), "a"))));
    }

    private static <T> T with(T value, Consumer<T> change) {
        change.accept(value);
        return value;
    }
}
