"""Where the released tests do not pass with the checkout as they are, and why.

Only the exceptions in CONTRIBUTING.md are reasons. A program that stops working is a bug, and does not belong here.
"""

FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH = "217b640", "a2bc8c2", "a638fad", "eda15fc", "90cd4bb", "1af734e"
SEVENTH, EIGHTH, NINTH, TENTH = "7e7b3e0", "2cb5196", "3f27b14", "a0214a4"
ELEVENTH, TWELFTH, THIRTEENTH, FOURTEENTH, FIFTEENTH = "a473787", "c306719", "bfdc8cc", "857db52", "db81281"

# A released suite does not play its timelines over UDP on today's nodes, because it skips them on a busy machine.
# The checkout's suite plays their current versions, and conformance/case-history.toml lists the changed ones.
UNPLAYED_SUITE_CASES = "*/over-udp"

# The message ends with the age of the deletion, which depends on timing.
KEY_WAS_DELETED = 'assert!(line(&missing).starts_with("mumbai-gossip: no such key; a deleted it"));'

# Messages for people that were reworded. The tests run with today's text in place of the released text. Each item has
# the releases, the file, and the replacements.
REWORDED = [
    ([FIRST], "test_command_line.py", {'("failureTimeout", ': '("--failure-timeout-ms", '}),
    (
        [SECOND],
        "test_command_line.py",
        {
            "key `k` was refused: entry.size: key, value and": "cannot store 'k': the entry is 594 bytes",
            "is stored as text: it is not JSON": "is not JSON, so it is stored as a string",
        },
    ),
    (
        [SECOND],
        "test_production.py",
        {
            "^entry.shape: .* write it as text$": "^cannot store 'id': .* store it as a string$",
            "^metadata: .* write it as text$": "^invalid metadata: .* store it as a string$",
        },
    ),
    (
        [FIRST, SECOND],
        "test_restart.py",
        {
            "this node was away for": "this node was down for",
            "the cluster 'one': name another directory": "cluster `one`; use another state directory",
            "another node uses this state directory: name another one": "state directory is locked by another node",
        },
    ),
    (
        [SECOND],
        "test_restart.py",
        {
            " has version 2 of the format, and this node reads 1: ": (
                ": the file has format version 2, but this node reads only version 1; "
            ),
            "start a newer version of the node, or name another directory": (
                "upgrade the node, or use another state directory"
            ),
        },
    ),
    ([FIRST, SECOND], "test_sealed.py", {'"is a key"': '"looks like a key"', '"sealWindow"': '"--seal-window-ms"'}),
    (
        [FIRST, SECOND],
        "MumbaiGossipProtocolTest.java",
        {
            'full.getMessage().contains("entry.capacity")': 'full.getMessage().contains("the store is full")',
            '"the node a has failed': '"node a has failed',
            "start it again, and subscribe again": "start the node and subscribe again",
            '"the seed 127.0.0.1:"': '"no answer from 127.0.0.1:"',
            ' + " does not answer"': "",
        },
    ),
    ([SECOND], "MumbaiGossipProtocolTest.java", {"keeps; write it as text": "can hold; write it as a string"}),
    ([FIRST, SECOND], "ProcessTest.java", {'the seed " + seed + " does not answer"': 'no answer from " + seed'}),
    (
        [SECOND],
        "CommandLineTest.java",
        {
            "must be text in quotes": "must be a quoted string",
            "keeps; write it as text": "can hold; write it as a string",
            "is stored as text: it is not JSON": "is not JSON, so it is stored as a string",
            "start a newer version of the node": "upgrade the node",
            "has a name twice": "has a duplicate field",
            "must fit into 585 bytes": "the limit is 585",
            "more than 1 MB": "larger than 1 MB",
        },
    ),
    ([FIRST], "program/http.rs", {"send the token of this node": "add --http-token-file FILE"}),
    (
        [FIRST, SECOND],
        "program/http.rs",
        {
            "about to stop": "shutting down",
            "at least 16 characters": "at least 16 printable",
            "128 streams": "128 event streams",
            "running, but the entries": "running, but the initial sync",
            'assert_eq!(line(&missing), "mumbai-gossip: there is no such key\\n");': KEY_WAS_DELETED,
            "there is no parameter `prefx`, only `prefix`": "unknown parameter `prefx`; use `prefix`",
        },
    ),
    ([THIRD], "program/http.rs", {'assert_eq!(line(&missing), "mumbai-gossip: no such key\\n");': KEY_WAS_DELETED}),
    ([FIRST], "program/key_file.rs", {"line 2 is no key": "line 2 is not a key"}),
    ([FIRST], "program/operation.rs", {"is no address": "is not a valid address"}),
    (
        [FIRST, SECOND],
        "program/operation.rs",
        {
            "`nowhere.invalid:9100` has no address": "cannot resolve `nowhere.invalid:9100`",
            "`nowhere.invalid` has no address": "cannot resolve `nowhere.invalid`",
        },
    ),
    (
        [FIRST, SECOND],
        "program/restart.rs",
        {
            "this node was away for": "this node was down for",
            "it belongs to the cluster ``: name another directory": (
                "the state belongs to cluster ``; use another state directory"
            ),
        },
    ),
    (
        [SECOND],
        "program/restart.rs",
        {
            "it has version {found} of the format, and this node reads 1: ": (
                "the file has format version {found}, but this node reads only version 1; "
            ),
            "start a newer version of the node, or name another": "upgrade the node, or use another",
            "the node skips 1, the first is": "skipping 1, starting with",
            "(entry.shape), \\": "(entry.shape); \\",
            "and {0}.invalid is a copy of the file": "saved a copy of the file as {0}.invalid",
        },
    ),
    (
        [SECOND],
        "program/services.rs",
        {
            'program registers api/1, as "b:1": give each its own key': 'process has set api/1 to "b:1"',
            "line.ends_with(said)": "line.contains(said)",
            "it has fallen silent": "no data for 15 s",
            "waiting for the node to load": "has not finished its initial sync",
        },
    ),
    ([FIRST], "sealed.rs", {"must be from 0 to 299999": "must be at most 299999"}),
    ([SECOND], "cluster.rs", {"larger --max-members": "larger `Parameters::max_members`"}),
    ([SECOND], "loopback.rs", {"write that as text": "write it as a string"}),
]

# Single assertions that no longer hold, in the same form. The rest of each test still runs.
OUTDATED = [
    # The test needs a batch that does not fit into the time. A faster sync now delivers all of the released batch.
    (
        [EIGHTH, NINTH, TENTH, ELEVENTH, TWELFTH, THIRTEENTH, FOURTEENTH, FIFTEENTH],
        "cluster/shutdown.rs",
        {
            'write(&mut net, "during", 4_000, 500);': 'write(&mut net, "during", 12_000, 500);',
            "(1..3_500).contains(&lost(&mut net))": "(1..11_500).contains(&lost(&mut net))",
        },
    ),
    # A fallback to the IP address was wrongly silent. The tests compare both outputs, now without the warning.
    (
        [NINTH, TENTH],
        "program/proxy.rs",
        {
            "String::from_utf8([output.stdout, output.stderr].concat()).unwrap()": (
                "String::from_utf8([output.stdout, output.stderr].concat()).unwrap()"
                ".split_inclusive('\\n').filter(|line| !line.contains(\"using `Host: \")).collect()"
            )
        },
    ),
    # A proxy's 503 was wrongly taken as proof that no agent had the write. The mock now sends an agent's 503.
    (
        [SEVENTH, EIGHTH, NINTH, TENTH],
        "program/failover.rs",
        {
            "client.write_all(response.as_bytes()).ok()?;": (
                r'let refusal = "HTTP/1.1 503 X\r\ncontent-length: 15\r\n\r\n{\"error\":\"503\"}"; '
                "client.write_all(if status == 503 { refusal } else { &response }.as_bytes()).ok()?;"
            )
        },
    ),
    # The leave message can overtake a steady writer's last write. 2cb5196 loses that write too, but with other seeds.
    (
        [SEVENTH],
        "cluster/shutdown.rs",
        {
            "assert_eq!(net.machine(host(1)).entry_count(), written);": (
                "assert!(net.machine(host(1)).entry_count() + 1 >= written);"
            )
        },
    ),
    # An error hid every name that resembled a secret, including real file names. It now hides only our own formats.
    ([EIGHTH], "CommandLineTest.java", {"pUqJrVyVRj5jsiYEkM/tFQ+WyJIv4s3X": "1f" * 16}),
    ([EIGHTH], "test_output.py", {"pUqJrVyVRj5jsiYEkM/tFQ+WyJIv4s3X": "1f" * 32}),
    # The test takes the first line of the log for its warning. That line now says whether gossip is encrypted.
    (
        [FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH],
        "program/operation.rs",
        {'&closed, "--log-format", "json"]': '&closed, "--log-format", "json", "--log=warn"]'},
    ),
    # The test expects exactly the released routes and statuses, and the API has gained more.
    (
        [FIRST, SECOND, THIRD, FOURTH, FIFTH],
        "program/http.rs",
        {"assert_eq!(seen, documented);": "assert!(seen.is_subset(&documented));"},
    ),
    # Refusing a registration without `ttl` broke programs of a638fad.
    ([FOURTH], "program/http.rs", {'"/keys/c?register", "1", 409': '"/keys/c?register&ttl=9", "1", 409'}),
    # The node wrongly took the state file of a later version for a damaged file. It now refuses to start.
    ([FIRST], "program/restart.rs", {"cut, &newer]": "cut]"}),
    ([FIRST], "test_restart.py", {""", valid.replace('"version":1', '"version":2')):""": "):"}),
]

# Tests that are not run. Each item has a reason, the releases to which it applies, and the tests by language.
DIFFERENCES = [
    (
        "Extra requests chose the IP address for a write, which a proxy could then route to another cluster.",
        [TENTH],
        {
            "rust": [
                "program::proxy::a_proxy_that_redirects_or_drops_the_name_gets_a_write_once_by_address",
                "program::proxy::a_default_site_at_the_ip_address_is_not_taken_for_an_agent",
                "program::proxy::both_answers_are_reported_if_the_name_and_the_address_fail",
            ]
        },
    ),
    (
        "A stopping node wrongly dropped all but 1,500 writes of a batch, although it had the time to send them.",
        [SEVENTH],
        {
            "rust": [
                "cluster::shutdown::writes_that_outpace_the_broadcasts_of_a_stopping_node_are_stored_with_a_warning"
            ]
        },
    ),
    (
        "The OpenAPI document wrongly required the field `complete`, which a snapshot need not have.",
        [FIRST, SECOND],
        {"rust": ["program::http::programs_without_a_library_use_the_cluster"]},
    ),
    (
        "The node no longer writes its state through a link, which the test uses to simulate a full disk.",
        [FIRST, SECOND],
        {
            "python": ["test_command_line.py::Usage::test_errors_that_can_end_by_themselves_are_status_1"],
            "java": ["CommandLineTest#aFullDiskIsStatus1"],
        },
    ),
    (
        "The test expects a refusal of input that now works: a dictionary with integer keys.",
        [FIRST, SECOND],
        {"python": ["test_production.py::PublishedSurface::test_errors_of_callers_raise"]},
    ),
    (
        "The test expects a refusal of input that now works: a seed with port 0.",
        [FIRST, SECOND],
        {"java": ["CommandLineTest#wrongUsageIsOneLineAndStatus2"]},
    ),
    (
        "The test expects a refusal that broke programs of a2bc8c2, and that is now a warning.",
        [THIRD],
        {
            "python": [
                "test_arguments.py::test_parameter_errors_name_the_keyword",
                "test_arguments.py::test_an_assignment_to_config_that_cannot_take_effect_raises",
            ],
        },
    ),
    (
        "A stopped node's registration wrongly kept its place in the store. A clean stop now deletes it.",
        [FIRST],
        {
            "python": [
                "test_production.py::PublishedSurface::"
                "test_registrations_of_a_stopped_node_disappear_and_it_can_start_again",
            ],
            "java": ["MumbaiGossipProtocolTest#aNodeThatStopsLeavesAndComesBackWithItsEntries"],
        },
    ),
]


def differing_tests(release, language):
    return {test for _, releases, tests in DIFFERENCES if release.name in releases for test in tests.get(language, ())}


def replacements(release):
    """Yields the name of a test file, a text in that file, and the text that takes its place."""
    for releases, file, texts in (*REWORDED, *OUTDATED):
        if release.name in releases:
            yield from ((file, old, new) for old, new in texts.items())
