/** Converts between the application's values and JSON, with Jackson. */
@NullMarked
package mumbai.gossip.values;

import org.jspecify.annotations.NullMarked;
