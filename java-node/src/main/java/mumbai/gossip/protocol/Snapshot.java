package mumbai.gossip.protocol;

import java.util.List;
import mumbai.gossip.wire.Entry;

/**
 * What a node continues with after a restart. Registrations are not part of it, because they ended
 * with the earlier run.
 *
 * @param updated the value by which others know the earlier run
 * @param members the addresses of all members, the live ones first, and of removed ones
 * @param entries the entries, including tombstones, even those that have expired and are archived
 */
public record Snapshot(long updated, List<String> members, List<Entry> entries) {}
