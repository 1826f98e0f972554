package mumbai.gossip.values;

import java.util.List;
import org.jspecify.annotations.Nullable;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.cfg.SerializerFactoryConfig;
import tools.jackson.databind.ser.BeanPropertyWriter;
import tools.jackson.databind.ser.BeanSerializerFactory;
import tools.jackson.databind.ser.SerializerFactory;

/** Lets a type discriminator be a property too, as Jackson 2 did. No setting does that. */
final class RepeatedTypeIds extends BeanSerializerFactory {
    private static final long serialVersionUID = 1L;

    RepeatedTypeIds(@Nullable SerializerFactoryConfig config) {
        super(config);
    }

    @Override
    public SerializerFactory withConfig(SerializerFactoryConfig config) {
        return new RepeatedTypeIds(config);
    }

    @Override
    protected void _verifyNoTypeIdPropertyConflict(
            SerializationContext context, BeanDescription.Supplier description, List<BeanPropertyWriter> properties) {}
}
