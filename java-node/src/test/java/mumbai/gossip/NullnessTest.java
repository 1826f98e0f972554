package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.lang.reflect.AnnotatedParameterizedType;
import java.lang.reflect.AnnotatedType;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;
import mumbai.gossip.config.Parameter;
import org.jspecify.annotations.NullMarked;
import org.junit.jupiter.api.Test;

/** Kotlin enforces nullness annotations, so API that was released without them must stay unmarked. */
class NullnessTest {
    private static final List<Class<?>> RELEASED_UNMARKED = Stream.of(
                    MumbaiGossipProtocol.class,
                    ChangeListener.class,
                    KeyChange.class,
                    Member.class,
                    MemberChange.class,
                    Statistics.class,
                    Parameter.class)
            .flatMap(type -> Stream.of(type.getNestMembers()))
            .toList();

    private static boolean isAnnotated(AnnotatedType type) {
        if (type.getAnnotations().length > 0) {
            return true;
        }
        return type instanceof AnnotatedParameterizedType generic
                && Stream.of(generic.getAnnotatedActualTypeArguments()).anyMatch(NullnessTest::isAnnotated);
    }

    private static boolean isMarked(Method method) {
        return method.isAnnotationPresent(NullMarked.class)
                || isAnnotated(method.getAnnotatedReturnType())
                || Stream.of(method.getAnnotatedParameterTypes()).anyMatch(NullnessTest::isAnnotated);
    }

    @Test
    void onlyMethodsThatWereReleasedWithAnnotationsHaveThem() {
        Set<String> marked = new TreeSet<>();
        for (Class<?> type : RELEASED_UNMARKED) {
            assertFalse(type.isAnnotationPresent(NullMarked.class), type::getName);
            assertFalse(type.getPackage().isAnnotationPresent(NullMarked.class), type::getPackageName);
            for (Field field : type.getFields()) {
                assertFalse(isAnnotated(field.getAnnotatedType()), field::toString);
            }

            for (Method method : type.getMethods()) {
                if (isMarked(method)) {
                    marked.add(method.getName() + "/" + method.getParameterCount());
                }
            }
        }

        assertEquals(
                "daemon/1 executor/1 get/2 getAll/2 getAllReadable/2 lease/1 objectMapper/1 stop/1 unreadable/1 watchKeys/3",
                String.join(" ", marked));
    }
}
