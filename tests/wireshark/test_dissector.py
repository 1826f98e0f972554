"""Runs the Wireshark dissector in a real tshark."""

import json
import os
import random
import re
import shutil
import struct
import tempfile
import zlib
from pathlib import Path
from xml.etree import ElementTree

import pytest

from support import ROOT, SUITE, built, require, run

DISSECTOR = "spec/wireshark/mumbai-gossip.lua"
MANUAL = (ROOT / "docs/observe.md").read_text().partition("## Read a capture in Wireshark")[2].split("\n## ")[0]
REFERENCE = (ROOT / "spec/wireshark/README.md").read_text()
NOW_MS = 1_760_000_000_000
PORT = 9100
DECODE_AS = ("-d", f"udp.port=={PORT},mgp")
INFO = ("-o", 'gui.column.format:"Info","%i"')
ENVELOPE = {"protocolVersion": 1, "type": "GOSSIP", "senderId": "a", "address": "10.0.0.1:9100", "updated": 1}
# The rejected vectors that the dissector does not label. Their fields have the right types but invalid values, and
# `then-second-stream` repeats a zlib stream, so it ends with the right checksum.
NOT_CHECKED = re.compile(
    r"ENV-00[45]/(cluster|senderId|address)-bad-|ENV-004/canonical-cluster|FRM-011/then-second-stream"
    r"|MSG-001/(metadata-513|\w+-pingId-(empty|37|space)|prefix-(64|upper|g|newline)|more-(g|upper)|digests-)"
)


@pytest.fixture
def directory():
    """A working directory that every user can read, unlike `tmp_path`."""
    require("tshark")
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


def unprivileged(directory, *command):
    """Runs a command without the user's Wireshark settings, and not as root, for whom some builds disable Lua."""
    user = []
    if os.geteuid() == 0:
        run("chmod", "-R", "a+rX", directory)
        user = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
    result = run(*user, *command, cwd=directory, HOME=str(directory), XDG_CONFIG_HOME=str(directory))
    assert "Lua" not in result.stderr
    return result.stdout


def write_capture(directory, datagrams):
    """Writes capture.pcap. A datagram is a payload with a source port of its own, or (source, destination, payload)."""
    records = [struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, 65535, 101)]
    for index, datagram in enumerate(datagrams):
        source, destination, payload = datagram if isinstance(datagram, tuple) else (61000 + index, PORT, datagram)
        size = 28 + len(payload)
        records.append(struct.pack("<IIII", NOW_MS // 1000, 0, size, size))
        records.append(struct.pack(">BxH4xBB2xII", 0x45, size, 64, 17, 0x0A000001, 0x0A000002))
        records.append(struct.pack(">HHH2x", source, destination, size - 20) + payload)
    (directory / "capture.pcap").write_bytes(b"".join(records))


def tshark(directory, *options):
    shutil.copy(ROOT / DISSECTOR, directory)
    return unprivileged(directory, "tshark", "-nX", "lua_script:mumbai-gossip.lua", "-r", "capture.pcap", *options)


def dissect(directory, *options):
    """Returns, for each packet, the values of the dissector's fields by name. A Lua error fails the test.

    The fields of each heartbeat and entry are also listed together, under a key such as ("entry.key", "cpu").
    """
    packets = []
    # tshark prints the noncharacters U+FFFE and U+FFFF, which XML forbids, so private-use characters stand in for them.
    hide, restore = str.maketrans("\ufffe\uffff", "\uf8fe\uf8ff"), str.maketrans("\uf8fe\uf8ff", "\ufffe\uffff")
    for packet in ElementTree.fromstring(tshark(directory, "-T", "pdml", *options).translate(hide)):
        shown = {}
        for field in packet.iterfind(".//field[@show]"):
            field.set("show", field.get("show").translate(restore))
        for field in packet.iter():
            name = field.get("name", "")
            assert not name.startswith("_ws.lua.error"), field.attrib
            if name.startswith("mgp."):
                shown.setdefault(name[4:], []).append(field.get("show"))
            if name in ("mgp.heartbeat.address", "mgp.entry.key"):
                shown[name[4:], field.get("show")] = {part.get("name")[4:]: part.get("show") for part in field}
        packets.append(shown)
    return packets


def message(**fields):
    return json.dumps(ENVELOPE | {"timestamp": NOW_MS, "data": {}} | fields).encode()


def vectors(*patterns):
    files = sorted(file for pattern in patterns for file in (ROOT / "fixtures/v1").glob(pattern))
    return [vector for file in files for vector in json.loads(file.read_text())["vectors"]]


def printable(text):
    return re.sub(r"[\x00-\x1f\x7f]", lambda control: f"\\u{ord(control[0]):04x}", text)


def doubles(text):
    return json.loads(text, parse_int=float)


def assert_shows(shown, expected):
    """Compares the fields of a packet with the meaning of an accepted vector."""
    meaning, data = expected["message"], expected["message"]["data"]
    assert "malformed" not in shown
    names = {"sender": "senderId", "legacy": "dialect", "ping_id": "pingId"}
    for field in ("type", "cluster", "address", "updated", "timestamp", "prefix", "more", *names):
        assert shown.get(field, [""]) == [str((meaning | data).get(names.get(field, field), ""))], field
    for field in ("metadata", "digests"):
        assert doubles(shown.get(field, ["{}"])[0]) == doubles(json.dumps(data.get(field, {})))

    # The dissector also lists the items that a node skips.
    skipped = [printable(item["name"]) for item in expected["skipped"]]
    heartbeats, entries = data.get("heartbeats", {}), {printable(k): v for k, v in data.get("localData", {}).items()}
    assert sorted(shown.get("heartbeat.address", []) + shown.get("entry.key", [])) == sorted(
        [*heartbeats, *entries, *skipped]
    )
    assert len(shown.get("skipped", [])) <= len(skipped)
    for address, age in heartbeats.items():
        assert shown["heartbeat.address", address] == {"heartbeat.age": str(age)}
    for key, entry in entries.items():
        item = shown["entry.key", key]
        assert "skipped" not in item
        assert doubles(item.get("entry.value", "null")) == doubles(json.dumps(entry["value"]))
        assert item["entry.timestamp"] == str(entry["timestamp"])
        assert item.get("entry.source", "v0") == entry["sourceNode"]
        for flag in ("deleted", "registered"):
            assert (item.get(f"entry.{flag}") in ("1", "True")) == entry[flag]


def test_accepted_vectors_are_recognized_and_show_their_meaning(directory):
    accepted = [it for it in vectors("decode/*", "legacy/*") if it["expect"]["verdict"] == "accepted"]
    write_capture(directory, [bytes.fromhex(vector["datagram"]) for vector in accepted])
    for vector, shown in zip(accepted, dissect(directory), strict=True):
        try:
            assert_shows(shown, vector["expect"])
        except (AssertionError, KeyError) as error:
            error.add_note(vector["id"])
            raise


def test_rejected_and_encrypted_vectors_are_labeled(directory):
    rejected = [it for it in vectors("decode/*", "legacy/*") if it["expect"]["verdict"] == "rejected"]
    # Wireshark does not pass an empty datagram to a dissector.
    labeled = [it for it in rejected + vectors("sealed/decode.json") if it["datagram"]]
    steps = [step for it in vectors("timeline/*", "sealed/timeline.json") for step in it["steps"]]
    others = [step["receive"] for step in steps if "datagram" in step.get("receive", {})]
    write_capture(directory, [bytes.fromhex(it["datagram"]) for it in labeled + others])

    for vector, shown in zip(labeled, dissect(directory, *DECODE_AS)[: len(labeled)], strict=True):
        datagram, expected = bytes.fromhex(vector["datagram"]), vector["expect"]
        if datagram[0] == 0xE1 and len(datagram) >= 38:
            time = str(int.from_bytes(datagram[5:11]))
            assert shown == {"frame": ["sealed"], "key_id": [datagram[1:5].hex()], "timestamp": [time]}, vector["id"]
        elif expected["reason"] != "seal.missing" and "legacy" not in shown:
            reasons = [expected["reason"], *vector.get("orReasons", [])]
            if expected["reason"] == "legacy.invalid":
                # A message that is in neither dialect gets the reason that a node without the profile gives.
                reasons.append("version.unsupported")
            if NOT_CHECKED.search(vector["id"]):
                reasons.append(None)
            assert shown.get("malformed", [None])[0] in reasons, vector["id"]


def test_other_protocols_keep_their_traffic(directory):
    generator = random.Random(1)
    query = bytes.fromhex("e1a701000001000000000000") + b"\x14" + b"a" * 20 + b"\x07example\0\0\1\0\1"
    texts = [b'{"type":"PING"}', b'{"type":"log","senderId":"a","timestamp":1}', b'{"protocolVersion":1}', b"{"]
    noise = [start + generator.randbytes(60) for start in (b"", b"{", b"\x78\x9c", b"\xe1") for _ in range(100)]
    write_capture(directory, [(40000, 53, query), query, *texts, *map(zlib.compress, texts), *noise])
    assert not any(dissect(directory))
    assert "Standard query 0xe1a7 A aaaa" in tshark(directory, "-c1")


def test_messages_are_recognized_on_the_ports_of_other_protocols_and_after_other_json(directory):
    ours = [(50000, port, payload) for port in (53, 8000, 9200) for payload in (message(), zlib.compress(message()))]
    write_capture(directory, [b'{"other":1}', message(), *ours, message()])
    assert [shown.get("sender") for shown in dissect(directory)] == [None] + [["a"]] * 8


def test_the_info_column_labels_each_kind_of_datagram_and_keeps_text_as_text(directory):
    entry = {"timestamp": 2**53 - 1, "sourceNode": "a"}
    compressor = zlib.compressobj(9)
    bomb = b"".join(compressor.compress(b" " * 1_000_000) for _ in range(60)) + compressor.flush()
    rows = {
        message(data={"heartbeats": {"10.0.0.2:1": 1}, "localData": {"a": entry, "b": entry}}):
            "GOSSIP from a, heartbeats=1, entries=2",
        message(senderId="%s%n\n\x1b[2J\u202e"): "GOSSIP from %s%n??[2J???",
        b'{"message_type":"gossip","sender_id":"old","timestamp":1.5,"data":{}}': "Legacy v0-python, GOSSIP from old",
        b"\xe1\1\2\3\4" + NOW_MS.to_bytes(6) + bytes(30): "Encrypted with key 01020304",
        message(updated="1"): "GOSSIP from a, Malformed: envelope.updated",
        message()[:-1]: "Malformed: json.syntax",
        b'{"type":"PING",' + message()[1:]: "Malformed: json.duplicate",
        b'{"data":NaN,' + message()[1:]: "Malformed: json.syntax",
        zlib.compress(message()) + b"x": "Malformed: inflate.invalid",
        (50000, PORT, message()): "GOSSIP from a",
        (50000, PORT, b"garbage"): "Malformed: frame.unknown",
        (50000, PORT, bomb): "Malformed: inflate.too-big",
        (50000, PORT, b'{"a":' + b"[" * 60_000): "Malformed: json.depth",
    }  # fmt: skip
    write_capture(directory, rows)
    assert tshark(directory, *INFO).splitlines() == list(rows.values())


def test_a_datagram_that_the_capture_truncated_is_not_malformed(directory):
    write_capture(directory, [(50000, port, message(padding="x" * 500)) for port in (PORT, 9200)])
    run("editcap", "-s", 300, "capture.pcap", "short.pcap", cwd=directory)
    (directory / "short.pcap").replace(directory / "capture.pcap")
    assert tshark(directory, "-Y", "!mgp.malformed").count(" Truncated in the capture\n") == 2


@pytest.mark.parametrize("port", [PORT, 9200])
def test_the_first_ip_fragment_of_a_message_is_not_malformed(directory, port):
    write_capture(directory, [(50000, port, message(padding="x" * 500))])
    whole = (directory / "capture.pcap").read_bytes()
    capture, datagram, more_fragments = whole[:24], whole[60:], 0x2000
    for place, part in ((more_fragments, datagram[:256]), (256 // 8, datagram[256:])):
        size = 20 + len(part)
        capture += struct.pack("<IIII", NOW_MS // 1000, 0, size, size)
        capture += struct.pack(">BxHHHBB2xII", 0x45, size, 1, place, 64, 17, 0x0A000001, 0x0A000002) + part
    (directory / "capture.pcap").write_bytes(capture)
    assert tshark(directory, "-Y", "mgp && !mgp.malformed", *INFO) == "GOSSIP from a\n"
    assert tshark(directory, "-Y", "mgp && !mgp.malformed", *INFO, "-o", "ip.defragment:FALSE") == "First IP fragment\n"


def test_a_disabled_dissector_shows_nothing_on_any_port(directory):
    write_capture(directory, [(50000, port, message()) for port in (PORT, 9200)])
    assert dissect(directory, "--disable-protocol", "mgp") == [{}, {}]


def test_other_protocols_do_not_match_the_filter_for_the_dissector(directory):
    write_capture(directory, [b"other", message()])
    for test in ("mgp", 'frame.protocols contains "mgp"'):
        assert tshark(directory, "-Y", test, "-T", "fields", "-e", "frame.number") == "2\n"


def test_lua_5_1_gives_every_uncompressed_vector_the_same_summary_as_tshark(directory):
    require("lua5.1")
    datagrams = [bytes.fromhex(it["datagram"]) for it in vectors("decode/*", "legacy/*")]
    # The stand-in for Wireshark neither inflates nor checks UTF-8.
    texts = [it for it in datagrams if it.startswith(b"{") and it.decode(errors="replace").encode() == it]
    assert len(texts) > 100
    write_capture(directory, texts)
    (directory / "datagrams").write_text("".join(f"{text.hex()}\n" for text in texts))
    summaries = run("lua5.1", Path(__file__).with_name("stand_in.lua"), ROOT / DISSECTOR, directory / "datagrams")
    assert summaries.stdout.splitlines() == tshark(directory, *DECODE_AS, *INFO).splitlines()


def test_a_datagram_that_an_icmp_error_quotes_is_not_shown_again(directory):
    write_capture(directory, [(50000, PORT, message(padding="x" * 700))])
    capture = (directory / "capture.pcap").read_bytes()
    packet = capture[40:]
    for quoted in (packet[:548], packet):
        size = 28 + len(quoted)
        capture += struct.pack("<IIII", NOW_MS // 1000, 0, size, size)
        capture += struct.pack(">BxH4xBB2xIIBB6x", 0x45, size, 64, 1, 0x0A000002, 0x0A000001, 3, 3) + quoted
    (directory / "capture.pcap").write_bytes(capture)
    assert [shown.get("frame") for shown in dissect(directory)] == [["json"], None, None]


def test_the_manual_lists_every_field_and_its_filters_select_what_it_says(directory):
    entry = {"timestamp": 1, "sourceNode": "a"}
    # One datagram for each filter, in the order of the manual.
    write_capture(directory, [
        message(type="PONG", senderId="rust1", data={"pingId": "p", "heartbeats": {"10.0.0.2:1": 30}}),
        message(data={"localData": {"cpu": entry | {"deleted": False}}}),
        message(data={"localData": {"old": entry | {"deleted": True}}}),
        message(data={"heartbeats": {"10.0.0.2:1": 31}}),
        b"\xe1\1\2\3\4" + NOW_MS.to_bytes(6) + bytes(30),
        b'{"type":"GOSSIP","senderId":"old","timestamp":1,"data":{}}',
        message(data={"localData": {"k": None}}),
    ])  # fmt: skip
    filters = re.findall(r"^\| `(mgp\..*?)` \|", REFERENCE, re.MULTILINE)
    # Starting tshark is slow, so one expression checks that each filter matches its own datagram and no other.
    own = [f"(frame.number == {number} && ({it}))" for number, it in enumerate(filters, 1)]
    foreign = [f"(frame.number != {number} && ({it}))" for number, it in enumerate(filters, 1)]
    expression = f"({' || '.join(own)}) && !({' || '.join(foreign)})"
    assert tshark(directory, "-Y", expression, "-T", "fields", "-e", "frame.number").split() == list("1234567")


def test_the_commands_of_the_manual_show_every_datagram_of_an_interop_capture(directory):
    # Only a failed scenario leaves a capture. The shell exits with status 3 on SIGTERM, so `leave` fails.
    node = ["sh", "-c", "trap 'kill $!; wait; exit 3' TERM; \"$@\" & wait", "sh", SUITE, "reference-node", "run"]
    node += ["--id", "{id}", "--port", "{port}", "--seed", "{seed}", "--advertise", "{advertise}"]
    # The value is long enough to be compressed.
    value = json.dumps("monsoon " * 30)
    node += ["--set", f"weather={value}"]
    options = "--scenario leave --impl rust --name wrapped --nodes wrapped,rust --bundle bundle"
    run(built(SUITE), "interop", *options.split(), "--", *node, cwd=directory, status=1)
    shutil.copy(directory / "bundle/wrapped_rust/leave/capture.pcap", directory)

    export, show = re.search(r"```sh\n(.*?)\n```", MANUAL, re.DOTALL)[1].splitlines()
    run(SUITE, *export.split()[1:], cwd=directory)
    assert (directory / "mgp" / DISSECTOR).read_bytes() == (ROOT / DISSECTOR).read_bytes()
    rows = unprivileged(directory, *show.split()).splitlines()

    packets = dissect(directory)
    assert len(rows) == len(packets)
    assert [shown for shown in packets if "type" not in shown or "malformed" in shown or "skipped" in shown] == []
    assert {shown["frame"][0] for shown in packets} == {"json", "zlib"}
    assert {"wrapped-1", "rust-2"} <= {shown["sender"][0] for shown in packets}
    assert any("heartbeat.age" in shown for shown in packets)
    assert any(shown.get(("entry.key", "weather"), {}).get("entry.value") == value for shown in packets)
