"""`dqlitefs address` without a cluster, on two machines and a client. test_clients.py moves it with a leader."""

import itertools
import select
import signal
import socket
import struct
import subprocess
import time
from contextlib import ExitStack

import pytest
from harness import PROGRAM, Workspace, run, until
from segment import FLOATING, Segment

V4, V6 = FLOATING
PORT = 8080
ETH_P_ALL, ETH_P_ARP, ETH_P_IPV6, SO_TIMESTAMP = 3, 0x806, 0x86DD, 29
SOLICITATION, ADVERTISEMENT = 135, 136


@pytest.fixture(scope="module")
def segment():
    with Workspace() as workspace:
        segment = Segment(workspace, 2)
        segment.ip("-n", segment.names[0], "route", "add", "default", "via", segment.hosts[-1])
        segment.ip("-n", segment.names[0], "route", "add", "default", "via", segment.hosts6[-1])
        yield segment


@pytest.fixture
def hold(segment):
    holders = []

    def start(machine, *words):
        holders.append(segment.start(machine, PROGRAM, "address", *(words or FLOATING), stderr=subprocess.PIPE))
        for _ in FLOATING:
            assert b"holding" in holders[-1].stderr.readline()
        return holders[-1]

    yield start
    for holder in holders:
        holder.terminate()
        holder.communicate(timeout=60)


@pytest.fixture
def reached(segment):
    """Returns the machine at which the client's datagram to an address arrives, or None."""

    def open_socket(machine):
        with segment.threads(machine) as thread:
            opened = stack.enter_context(thread.submit(socket.socket, socket.AF_INET6, socket.SOCK_DGRAM).result())
        opened.bind(("::", PORT))
        return opened

    def send(address):
        client.sendto(b".", (address if ":" in address else f"::ffff:{address}", PORT))
        for server in select.select(servers, [], [], 0.2)[0]:
            return server.recv(1) and servers.index(server)
        return None

    with ExitStack() as stack:
        *servers, client = map(open_socket, range(3))
        yield lambda: [send(address) for address in FLOATING]


@pytest.fixture
def overhear(segment):
    """Iterates over a machine's messages from now on: (the kernel's time, address, "announces" or "asks")."""

    def messages(tap, ignored):
        while True:
            data, ((*_, stamp),), _, (_, protocol, direction, *_) = tap.recvmsg(200, 64)
            if protocol == ETH_P_ARP and data[7] == 1:
                address, announces = socket.inet_ntoa(data[24:28]), data[14:18] == data[24:28]
            elif protocol == ETH_P_IPV6 and data[24] == 0xFF and data[40] in (SOLICITATION, ADVERTISEMENT):
                address, announces = socket.inet_ntop(socket.AF_INET6, data[48:64]), data[40] == ADVERTISEMENT
            else:
                continue
            if direction == socket.PACKET_OUTGOING and address not in ignored and not address.startswith("fe80"):
                seconds, microseconds = struct.unpack("ll", stamp)
                yield seconds + microseconds / 1e6, address, "announces" if announces else "asks"

    def start(machine):
        with segment.threads(machine) as thread:
            tap = stack.enter_context(thread.submit(socket.socket, socket.AF_PACKET, socket.SOCK_DGRAM).result())
        tap.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
        tap.bind(("eth0", ETH_P_ALL))
        tap.settimeout(60)
        return messages(tap, {*segment.hosts, *segment.hosts6})

    with ExitStack() as stack:
        yield start


def take(count, messages):
    return list(itertools.islice(messages, count))


@pytest.mark.parametrize("count", [20, pytest.param(80, marks=pytest.mark.soak)])
def test_most_addresses_stay_below_the_arp_limit_of_a_switch(hold, overhear, count):
    addresses, messages = {f"10.213.7.{100 + i}" for i in range(16)}, overhear(0)
    hold(0, *addresses)
    sent = take(count, messages)
    assert all(later[0] - first[0] >= 1 for first, later in zip(sent, sent[8:]))
    while addresses - {address for _, address, verb in sent if verb == "announces"}:
        sent.append(next(messages))


def test_advertisements_are_a_second_apart_and_end(hold, overhear):
    messages = (message for message in overhear(0) if message[1] == V6)
    hold(0)
    sent = take(4, messages)
    times = [when for when, _, verb in sent if verb == "announces"]
    assert 1 <= len(times) <= 3 and all(b - a >= 1 for a, b in itertools.pairwise(times))


def test_holder_that_wakes_beside_its_successor_announces_nothing(hold, overhear, reached):
    messages = overhear(0)
    first = hold(0)
    take(len(FLOATING), messages)
    first.send_signal(signal.SIGSTOP)
    try:
        hold(1)
        time.sleep(2)  # the pause
        messages = overhear(0)
    finally:
        first.send_signal(signal.SIGCONT)
    assert {message[1:] for message in take(4, messages)} == {(V4, "asks"), (V6, "asks")}
    until("the client reaches the successor", lambda: reached() == [1, 1])


def test_own_address_stays_the_first_also_after_a_new_lease(segment, hold):
    def listed():
        return [info["local"] for info in segment.ask(1, "-4", "address", "show", "eth0")[0]["addr_info"]]

    own = segment.hosts[1]
    hold(1)
    assert listed() == [own, V4]
    for verb in "delete", "add":
        segment.ip("-n", segment.names[1], "address", verb, f"{own}/24", "dev", "eth0")
    until("the order is restored", lambda: listed() == [own, V4])


def test_client_with_a_warm_cache_follows_the_newer_holder_and_returns_when_that_ends(segment, hold, reached):
    hold(0)
    until("the client reaches the first", lambda: reached() == [0, 0])
    second = hold(1)
    until("it reaches the second, though the first still holds them", lambda: reached() == [1, 1])
    second.terminate()
    assert second.wait(60) == 0 and not segment.addresses(1) & set(FLOATING)
    until("it reaches the first again", lambda: reached() == [0, 0])


def test_held_address_is_usable_at_once_and_is_the_source_of_no_connection(segment, hold):
    hold(0)
    assert segment.run(0, PROGRAM, "address", "--wait", *FLOATING).code == 0
    # The machine's own addresses are now the newer ones, as after a DHCP lease has run out, and match no network.
    for own, length in (segment.hosts[0], 24), (segment.hosts6[0], 64):
        segment.ip("-n", segment.names[0], "address", "add", own.replace("213", "214"), "dev", "eth0", "nodad")
        segment.ip("-n", segment.names[0], "route", "add", own.replace("213", "215"), "dev", "eth0")
        assert segment.ask(0, "route", "get", own.replace("213", "215"))[0]["prefsrc"] not in FLOATING
        segment.ip("-n", segment.names[0], "address", "delete", f"{own}/{length}", "dev", "eth0")
        far = own.replace("213", "215")
        until("it is no source", lambda far=far: segment.ask(0, "route", "get", far)[0]["prefsrc"] not in FLOATING)
        segment.ip("-n", segment.names[0], "address", "add", f"{own}/{length}", "dev", "eth0", "nodad")
    assert segment.ask(0, "route", "get", "fd00:213::101")[0]["prefsrc"] == segment.hosts6[0]


@pytest.mark.parametrize("address", FLOATING)
def test_last_answer_of_a_stopping_application_reaches_its_client(segment, hold, address):
    holder = hold(1)
    with segment.threads(1) as there, segment.threads(-1) as away:
        listen = there.submit(socket.create_server, ("::", PORT), family=socket.AF_INET6, dualstack_ipv6=True)
        with listen.result() as server, away.submit(socket.create_connection, (address, PORT), 60).result() as client:
            with server.accept()[0] as connection:
                holder.terminate()
                assert f"waiting for the connections to {address}".encode() in holder.stderr.readline()
                connection.sendall(b"bye")
            assert client.recv(3) == b"bye"
    assert holder.wait(60) == 0 and address not in segment.addresses(1)


def test_next_holder_adopts_what_a_killed_one_has_left(segment, hold):
    killed = hold(1)
    killed.kill()
    killed.wait()
    lifetimes = [info["valid_life_time"] for info in segment.ask(1, "address", "show", "eth0")[0]["addr_info"]]
    assert sum(seconds <= 6 for seconds in lifetimes) == len(FLOATING)
    successor = hold(1)
    successor.send_signal(signal.SIGINT)
    assert successor.wait(60) == 0 and not segment.addresses(1) & set(FLOATING)


@pytest.mark.soak
def test_addresses_outlast_their_lifetime_only_with_a_holder(segment, hold):
    with segment.start(0, "ip", "monitor", "address", stdout=subprocess.PIPE, text=True) as monitor:
        kept, killed = hold(0), hold(1)
        killed.kill()
        until("they expire", lambda: not segment.addresses(1) & set(FLOATING))
        result = segment.run(1, PROGRAM, "address", "--wait", V4)
        assert result.code == 1 and "has not come" in result.err, result
        monitor.terminate()
        assert "Deleted" not in monitor.stdout.read()
    assert kept.poll() is None and segment.addresses(0) >= set(FLOATING)


def test_address_that_cannot_be_renewed_leaves_the_other_and_returns(segment, hold):
    def disable_ipv6(value):
        assert segment.run(1, "sh", "-c", f"echo {value} >/proc/sys/net/ipv6/conf/eth0/disable_ipv6").code == 0

    holder = hold(1)
    disable_ipv6(1)
    assert V6.encode() in next(line for line in holder.stderr if b"released" in line)
    assert segment.run(1, PROGRAM, "address", "--wait", V6, V4).code == 0
    disable_ipv6(0)
    segment.ip("-n", segment.names[1], "address", "add", f"{segment.hosts6[1]}/64", "dev", "eth0", "nodad")
    assert V6.encode() in next(line for line in holder.stderr if b"holding" in line)
    assert segment.addresses(1) >= set(FLOATING)


def test_ordinary_forms_of_the_file_hold_the_same_addresses(segment, hold, tmp_path):
    text = f"\ufeff# moves\r\nAddress = {V4}/24, {V4}\r\naddress=[FD00:213:0::0100]  ; the same\r\ndevice = eth0\r\n"
    (tmp_path / "a.conf").write_text(text)
    before = segment.addresses(1)
    hold(1, "--config", tmp_path / "a.conf")
    assert segment.addresses(1) - before == set(FLOATING)


@pytest.mark.parametrize("address", ["10.213.7.50/32", "fd00:213::50/128", "10.213.7.51/24"])
@pytest.mark.parametrize("lifetime", ["forever", "600"])
def test_own_address_of_the_machine_is_neither_taken_nor_deleted(segment, address, lifetime):
    change = ["-n", segment.names[1], "address"]
    segment.ip(*change, "add", address, "dev", "eth0", "valid_lft", lifetime, "preferred_lft", lifetime)
    before = segment.addresses(1)
    result = segment.run(1, PROGRAM, "address", V4, address)
    assert result.code == 1 and "this machine's own address, on eth0" in result.err, result
    assert segment.addresses(1) == before
    segment.ip(*change, "delete", address, "dev", "eth0")


def test_check_finds_an_address_that_another_machine_has(segment):
    for taken in segment.hosts[0], segment.hosts6[0]:
        assert segment.run(1, PROGRAM, "address", "--check", taken).code == 0
        result = segment.run(1, PROGRAM, "address", "--check=unused", taken)
        assert result.code == 1 and f"another machine on eth0 has {taken}" in result.err, result
    result = segment.run(1, PROGRAM, "address", "--check=unused", *FLOATING)
    assert (result.code, result.out) == (0, f"{V4} can be held on eth0\n{V6} can be held on eth0\n"), result
    assert not segment.addresses(1) & set(FLOATING)


@pytest.mark.parametrize(
    ("words", "code", "complaint"),
    [
        ([], 2, "needs an ADDRESS"),
        (["app.example"], 2, "is no IP address"),
        ([f"{V4}:80"], 2, "without a port"),
        (["10.213.7.010"], 2, "is no IP address"),
        (["/24"], 2, "is no IP address"),
        (["1" * 300], 2, "is no IP address"),
        (["127.0.0.2"], 2, "special use"),
        (["fe80::100"], 2, "special use"),
        (["--config=/dev/null"], 2, "add 'address = IP'"),
        ([V4, "--check", "--wait"], 2, "only one of"),
        (["10.213.7.255"], 1, "broadcast address"),
        (["10.213.9.1"], 1, "choose a free address of the nodes' network; one that a provider routes needs"),
        (["fd00:9::1"], 1, "none of this machine's networks"),
        ([V4, "--device=eth9"], 1, "'ip link' lists"),
        ([V4, "--device=eth0-with-a-long-name"], 1, "'ip link' lists"),
        ([V4, "--device=lo"], 1, "no Ethernet interface"),
    ],
)
def test_bad_input_is_refused_with_one_line(segment, words, code, complaint):
    for machine in 0, 1:  # with and without a default route
        result = segment.run(machine, PROGRAM, "address", *words)
        assert result.code == code and complaint in result.err and result.err.count("\n") == 1, result


@pytest.mark.parametrize("capability", ["net_raw", "net_admin"])
def test_missing_capability_is_named(segment, capability):
    result = run([*segment.prefixes()[1], "setpriv", f"--bounding-set=-{capability}", PROGRAM, "address", V4])
    assert result.code == 1 and f"CAP_{capability.upper()}" in result.err, result
    assert V4 not in segment.addresses(1)


@pytest.mark.parametrize("address", FLOATING)
def test_check_passes_while_a_holder_adds_the_address(segment, hold, tmp_path, address):
    """The first look misses the address, and the route to it is then a local one."""
    trace = tmp_path / "trace"
    trace.touch()
    strace = ["strace", "-D", "-o", trace, "-e", "trace=socket,recvfrom", "-e", "inject=socket:signal=STOP:when=2"]
    check = segment.start(0, *strace, PROGRAM, "address", address, "--check")
    until("the check stands before its second question", lambda: "stopped by SIGSTOP" in trace.read_text())
    hold(0)
    # A worker of the kernel adds the route of an IPv6 address.
    until("the route is a local one", lambda: segment.run(0, "ip", "route", "get", address).out.startswith("local "))
    check.send_signal(signal.SIGCONT)
    assert check.wait(60) == 0 and "RTN_LOCAL" in trace.read_text()


def test_list_of_many_addresses_is_read_to_its_end(segment, tmp_path):
    def change(verb):
        lines = [f"address {verb} 10.9.{i // 200}.{i % 200 + 1}/32 dev eth0" for i in range(600)]
        (tmp_path / "batch").write_text("\n".join(lines))
        segment.ip("-n", segment.names[1], "-batch", str(tmp_path / "batch"))

    change("add")
    result = segment.run(1, PROGRAM, "address", "--check", "10.9.2.200")
    change("delete")
    assert result.code == 1 and "this machine's own address, on eth0" in result.err, result
