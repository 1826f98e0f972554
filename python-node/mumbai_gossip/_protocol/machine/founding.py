"""Who has the store, and who may found the cluster if nobody has it (chapter 8).

- A node *has the store* once it has synced with a member that had it, or has *founded* the cluster.
- Until then, its answers name the seed that it *awaits* in the field `loading`.
- It is *stranded* while no live member has the store either.
- A *mute* member is ALIVE but responds to no SYNC. Nobody can load from it, so it counts like a silent node.
"""

from ..._wire.identifiers import host_of
from ..._wire.message import Message
from ..lifecycle import FirstNode, Loading
from . import send
from .state import State


def _seeds(node: State) -> list[str]:
    """Returns the addresses that the seeds advertise."""
    return [node.founding.aliases.get(seed, seed) for seed in node.seeds]


def learn_alias(node: State, pong: Message) -> None:
    """Even from another source, which rejects a PONG, its `pingId` shows which node a seed is."""
    if not node.has_store and (probed := node.probes.target(pong.ping_id)) in node.seeds:
        node.founding.aliases[probed] = pong.address


def awaited(node: State) -> str | None:
    """Returns the `loading` field: the lowest ALIVE seed that is not mute, or this node if there is none."""
    if node.has_store:
        return None
    usable = (seed for seed in _seeds(node) if node.members.is_alive(seed) and not node.founding.is_mute(seed))
    return min(usable, default=node.config.address)


def offers_store(node: State, member: str) -> bool:
    """Returns whether a member has the store, and is not mute."""
    return node.members.awaited_by(member) is None and not node.founding.is_mute(member)


def partner_rank(node: State, member: str) -> tuple[bool, bool]:
    """Sorts the members with the store first, and the mute ones last. All stay eligible, because of MGP1-REC-013."""
    return node.founding.is_mute(member), not offers_store(node, member)


def is_stranded(node: State) -> bool:
    """Returns whether this node lacks the store, and no live member offers it."""
    return not node.has_store and not any(offers_store(node, member) for member in node.members.live())


def may_be_new_cluster(node: State) -> bool:
    """Returns whether this node and a live member both lack the store, so that silent seeds must be found soon."""
    return not node.has_store and any(node.members.awaited_by(member) for member in node.members.live())


def _is_looking(node: State) -> bool:
    """Returns whether it is too early for a loading node to found the cluster."""
    return isinstance(node.bootstrap, Loading) and node.now.mono < node.bootstrap.founds_after


def _may_found(node: State) -> bool:
    return not _is_looking(node) and is_stranded(node)


def co_founder(node: State) -> str | None:
    """Returns the seed to load from although it lacks the store, if seeds await each other in a circle with this node.

    They are a new cluster. A node that only joins through another is in no circle.
    """
    own = node.config.address
    seed = awaited(node)
    if seed == own or not _may_found(node):
        return None

    # Each step is taken only once, because the chain may end in a circle without this node.
    steps = {member: node.members.awaited_by(member) for member in node.members.live()}
    step = seed
    while step in steps:
        step = steps.pop(step)
    return seed if step == own else None


def _is_last_seed(node: State) -> bool:
    """Returns whether this node's only other seed is gone, and a member on another host awaits this node.

    A program on this host would answer even while the host is cut off. A node that is not among its own
    seeds may be a worker through which a job joins, so it counts only the members of its previous run.
    """
    own = node.config.address
    other_seeds = len(node.seeds) + len(node.founding.unresolved_seeds)
    if other_seeds > 1 or not node.is_synchronized or awaited(node) != own:
        return False

    waiting = (member for member in node.members.alive() if node.members.awaited_by(member) == own)
    elsewhere = (member for member in waiting if host_of(member) != host_of(own))
    return any(node.founding.is_own_seed or member in node.founding.earlier_members for member in elsewhere)


def start_alone_if_first(node: State) -> None:
    """A node without seeds and members starts a new cluster, so it has nothing to load."""
    seeks_earlier_members = bool(node.founding.earlier_members) and _is_looking(node)
    if node.has_seeds or not node.members.is_alone() or seeks_earlier_members:
        return

    if not node.has_joined:
        node.join = FirstNode()
    node.set_synchronized()
    node.set_has_store()
    node.update_readiness()


def note_mute_partner(node: State) -> None:
    """Counts an exchange that is about to be abandoned without any response, if its partner is ALIVE."""
    partner = node.sync.unresponsive_partner(node.now.mono)
    if not node.has_store and partner is not None and node.members.is_alive(partner):
        node.founding.ignored_exchanges[partner] += 1


def look_for_store(node: State) -> None:
    """While the node is stranded, founds the cluster or keeps asking the seed that it awaits."""
    if not is_stranded(node):
        return

    # Version 0 has no SYNC, so a node can only take what such members send.
    needs_no_seed = not node.has_seeds or node.members.has_live_legacy_member()
    if not _is_looking(node) and (needs_no_seed or _is_last_seed(node)):
        node.set_has_store()
        return

    seed = awaited(node)
    if seed is not None and seed != node.config.address:
        send.probe(node, seed)
        if node.sync.partner is None and co_founder(node) is not None:
            node.sync.prefer(seed, node.now.mono)


def explain_wait(node: State) -> str | None:
    """Names the seeds that a stranded node waits for, and the way out."""
    # Nodes that have found each other may be about to found the cluster.
    is_early = _is_looking(node) and not node.members.is_alone()
    if is_early or not is_stranded(node):
        return None

    seeds = _seeds(node)
    silent = [seed for seed in seeds if not node.members.is_live(seed) or node.founding.is_mute(seed)]
    silent += node.founding.unresolved_seeds
    if silent:
        advice = "start one of them, or check that it is reachable with the same cluster name and encryption key"
    elif seeds:
        advice = "they are waiting too, so see their logs"
    else:
        return None
    return (
        f"no member has the cluster's entries, so this node waits for its seeds ({', '.join(silent or seeds)}): "
        f"{advice}; if the whole cluster was down, you can instead restart one node without seeds"
    )
