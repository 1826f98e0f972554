package mumbai.gossip.values;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.lang.classfile.Annotation;
import java.lang.classfile.AttributedElement;
import java.lang.classfile.Attributes;
import java.lang.classfile.ClassFile;
import java.lang.classfile.ClassModel;
import java.util.ArrayList;
import java.util.List;

/** Reads annotations from a class file, because reflection omits an annotation whose class is missing at run time. */
final class CompiledAnnotations {
    private CompiledAnnotations() {}

    /** Returns one list of annotation names for the class, and one for each annotated field, method and parameter. */
    static List<List<String>> of(Class<?> type) {
        ClassModel model;
        try (InputStream file = type.getResourceAsStream("/" + type.getName().replace('.', '/') + ".class")) {
            if (file == null) {
                return List.of();
            }
            model = ClassFile.of().parse(file.readAllBytes());
        } catch (IOException e) {
            throw new UncheckedIOException("cannot read the class file of " + type.getName(), e);
        }

        List<AttributedElement> elements = new ArrayList<>(List.of(model));
        elements.addAll(model.fields());
        elements.addAll(model.methods());

        List<List<Annotation>> groups = new ArrayList<>();
        for (AttributedElement element : elements) {
            element.findAttribute(Attributes.runtimeVisibleAnnotations())
                    .ifPresent(found -> groups.add(found.annotations()));
            element.findAttribute(Attributes.runtimeVisibleParameterAnnotations())
                    .ifPresent(found -> groups.addAll(found.parameterAnnotations()));
        }
        return groups.stream()
                .map(group -> group.stream().map(CompiledAnnotations::name).toList())
                .toList();
    }

    private static String name(Annotation annotation) {
        return annotation.classSymbol().packageName() + "."
                + annotation.classSymbol().displayName();
    }
}
