"""Clusters of nodes of each release and of this checkout, in all languages, plain and with a key."""

from contextlib import ExitStack

from peers import peer
from promises import LANGUAGES, WORK, promise, wait_for
from releases import NEW, RELEASES

COUNT = 3_000


def check_cluster(first, second, keys):
    """The nodes of one release load entries; those of the other release join them."""
    kind = f"{'sealed' if keys != '-' else 'plain'}, {second.name} nodes join {first.name} nodes"
    with ExitStack() as stack:

        def start(language, release, seed="-"):
            return stack.enter_context(peer(language, release, seed=seed, keys=keys))

        earlier, later = [], []
        with promise(f"{kind}: the nodes start"):
            for language in LANGUAGES:
                earlier.append(start(language, first, earlier[0].address if earlier else "-"))
            earlier[0].load("load/", COUNT)
            # Each joins by a node in another language.
            for language, seed in zip(LANGUAGES, earlier[1:] + earlier[:1], strict=True):
                later.append(start(language, second, seed.address))
        nodes = earlier + later

        ids, joined = {node.id for node in nodes}, False
        with promise(f"{kind}: all list all"):
            for node in nodes:
                def missing():
                    return ids - {node.id} - {id for id, state in node.members().items() if state == "ALIVE"}
                wait_for(lambda: f"{node.id} lists {sorted(missing())}", lambda: not missing(), 30)
            joined = True
        if not joined:
            # All else would fail too, after a long time.
            return

        with promise(f"{kind}: {COUNT} entries arrive everywhere"):
            wanted = {f"load/{number}": number for number in range(COUNT)}
            for node in nodes:
                wait_for(f"{node.id} has them all", lambda: node.entries() == wanted, 30)

        with promise(f"{kind}: writes and registrations of each node are seen by all"):
            for node in nodes:
                node.set(f"set/{node.id}", "größer")
                node.register(f"service/{node.id}", "127.0.0.1:8080")
            wanted = {**{f"set/{id}": "größer" for id in ids}, **{f"service/{id}": "127.0.0.1:8080" for id in ids}}
            for node in nodes:
                wait_for(f"{node.id} has them all", lambda: wanted.items() <= node.entries().items(), 30)

        with promise(f"{kind}: deletions by each node are seen by all"):
            for node, other in zip(nodes, nodes[1:] + nodes[:1], strict=True):
                node.delete(f"set/{other.id}")
            for node in nodes:
                wait_for(f"{node.id} has none of them", lambda: not any(key.startswith("set/") for key in node.entries()), 30)

        with promise(f"{kind}: leaves are seen by all, and end registrations"):
            left, rest = [earlier[1], later[2]], [node for node in nodes if node not in (earlier[1], later[2])]
            for node in left:
                node.leave()
            for node in rest:
                for id in (it.id for it in left):
                    wait_for(f"{node.id} marks {id} DEAD", lambda: node.members().get(id) == "DEAD", 30)
                    assert f"service/{id}" not in node.entries(), f"{node.id} shows the registration of {id}"


def main():
    keys = WORK / "cluster.key"
    keys.write_text("1f" * 32 + "\n")
    for release in RELEASES:
        for first, second in ((release, NEW), (NEW, release)):
            for file in ("-", keys):
                check_cluster(first, second, file)


main()
