#!/usr/bin/env python3
"""Asks a real CoreDNS 10,000 questions about a generated cluster, and writes objects, requests and responses for dns/src/coredns_test.rs."""

import gzip
import ipaddress
import json
import pathlib
import random
import socket
import struct
import subprocess
import sys
import threading

sys.dont_write_bytecode = True
from api import Api, peer, until

QUESTIONS = 10_000
# CoreDNS finds its own Service by the address that it listens on: the world's.
SERVER, UPSTREAM = ("192.0.2.10", 1053), ("127.0.0.1", 2053)
ZONE = "cluster.local"
NAMESPACES = ["shop", "blog", "a-b"]
A, NS, CNAME, SOA, PTR, MX, TXT, AAAA, SRV, HTTPS, ANY = 1, 2, 5, 6, 12, 15, 16, 28, 33, 65, 255
PORTS = [("http", "TCP", 80), ("https", "TCP", 443), ("dns", "UDP", 53), ("signal", "SCTP", 9)]
# kubeadm's, without its cache.
COREFILE = """.:1053 {{
    kubernetes cluster.local in-addr.arpa ip6.arpa {{
        kubeconfig {}
        pods insecure
        fallthrough in-addr.arpa ip6.arpa
        ttl 30
    }}
    forward . 127.0.0.1:2053
}}
"""
chance = random.Random(53)


def dashed(address):
    return address.replace(".", "-").replace(":", "-")


def cluster():
    """The objects, and the names that are worth asking for."""
    objects = [{"kind": "Namespace", "metadata": {"name": name}} for name in NAMESPACES + ["empty"]]
    own = {"name": "kube-dns", "namespace": "kube-system"}
    objects.append({"kind": "Service", "metadata": own, "spec": {"clusterIP": "10.96.0.10", "ports": [{"port": 53, "protocol": "UDP"}]}})
    objects.append({
        "kind": "EndpointSlice", "addressType": "IPv4", "endpoints": [{"addresses": [SERVER[0]]}],
        "metadata": {**own, "labels": {"kubernetes.io/service-name": "kube-dns"}}, "ports": [{"port": SERVER[1], "protocol": "UDP"}],
    })
    names, addresses, namespaces = [], ["10.96.0.10", SERVER[0]], {}
    for number in range(1, 151):
        metadata = {"name": f"s{number}", "namespace": chance.choice(NAMESPACES)}
        namespaces[number] = metadata["namespace"]
        name = f"s{number}.{metadata['namespace']}.svc.{ZONE}"
        names += [name] * 6 + [f"_{port}._{protocol}.{name}" for port, protocol in [("http", "tcp"), ("dns", "udp"), ("dns", "tcp"), ("signal", "sctp")]]
        names += [f"{prefix}.{name}" for prefix in chance.sample(["http.tcp", "_._tcp", "_http._", "_._", "_tcp", "*", "a._http._tcp"], 2)]
        if number % 10 == 0:
            inside = [f"s{other}.{namespaces[other]}.svc.{ZONE}" for other in (1, 3, number - 1, number - 10 or number, number)]
            target = ["www.example.test", "absent.example.test", "192.0.2.1", f"absent.shop.svc.{ZONE}", *inside][number // 10 % 9]
            objects.append({"kind": "Service", "metadata": metadata, "spec": {"type": "ExternalName", "externalName": target}})
            continue
        families = chance.choice([["IPv4"]] * 3 + [["IPv6"], ["IPv4", "IPv6"]])
        ports = [("", "TCP", 80)] if number % 7 == 0 else chance.sample(PORTS, chance.randint(1, 3))
        is_headless = number % 3 == 0
        ports = [] if number % 33 == 0 else ports
        ips = ["None"] if is_headless else [f"10.96.1.{number}" if family == "IPv4" else f"fd00:96::1:{number}" for family in families]
        spec = {
            "clusterIP": ips[0], "clusterIPs": ips, "ipFamilies": families, "selector": {"app": "none"},
            "ipFamilyPolicy": "SingleStack" if len(families) == 1 else "RequireDualStack",
            "ports": [{"name": port, "protocol": protocol, "port": value} for port, protocol, value in ports],
        }
        objects.append({"kind": "Service", "metadata": metadata, "spec": spec})
        addresses += [] if is_headless else ips
        hosts = chance.sample(range(1, 250), {3: 40, 6: 100}.get(number) or chance.choice([0, 1, 2, 3, 5]))
        has_hostnames = chance.random() < 0.5
        for family in families:
            endpoints = []
            for host in hosts:
                address = f"10.244.0.{host}" if family == "IPv4" else f"fd00:244::{host}"
                conditions = chance.choice([{"ready": True}] * 4 + [{}, {"ready": False}, {"ready": False, "serving": True, "terminating": True}])
                endpoints.append({"addresses": [address], "conditions": conditions, **({"hostname": f"h{host}"} if has_hostnames else {})})
                names += [f"h{host}.{name}", f"{dashed(address)}.{name}"] if len(endpoints) < 6 else []
                addresses.append(address)
            objects.append({
                "kind": "EndpointSlice", "addressType": family, "endpoints": endpoints,
                "metadata": {**metadata, "name": f"s{number}-{family.lower()}", "labels": {"kubernetes.io/service-name": f"s{number}"}},
                "ports": [{"name": port, "protocol": protocol, "port": 8000 + value} for port, protocol, value in ports],
            })
    for namespace in NAMESPACES + ["empty", "absent"]:
        names += [f"{prefix}{namespace}.{kind}.{ZONE}" for prefix in ["", "absent.", "www.example.test."] for kind in ["svc", "pod"]] * 3
        names += [f"{dashed(address)}.{namespace}.pod.{ZONE}" for address in chance.sample(addresses, 20) + ["10.1.2"]]
        names += [f"{prefix}.10-244-0-7.{namespace}.pod.{ZONE}" for prefix in ["www", "_http._tcp", "a.b.c"]]
    names += [ZONE, ZONE, ZONE, f"svc.{ZONE}", f"pod.{ZONE}", f"dns-version.{ZONE}", f"ns.dns.{ZONE}", f"other.{ZONE}", "www.example.test", "absent.example.test"] * 12
    return objects, names, addresses + ["10.96.9.9", "192.0.2.1", "2001:db8::1"] * 10


def request(name, kind, edns_bytes=0):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    edns = struct.pack("!BHHIH", 0, 41, edns_bytes, 0, 0) if edns_bytes else b""
    return struct.pack("!6H", 1, 0x100, 1, 0, 0, bool(edns)) + labels + struct.pack("!BHH", 0, kind, 1) + edns


def ask(message, by_tcp):
    with socket.socket(type=socket.SOCK_STREAM if by_tcp else socket.SOCK_DGRAM) as client:
        client.settimeout(30)
        client.connect(SERVER)
        client.sendall(struct.pack("!H", len(message)) + message if by_tcp else message)
        return client.recv(struct.unpack("!H", client.recv(2, socket.MSG_WAITALL))[0], socket.MSG_WAITALL) if by_tcp else client.recv(65535)


def upstream_response(query):
    """Only www.example.test exists, with one A record. The test has the same server."""
    end = query.index(0, 12) + 5
    exists = query[12:end - 5].lower() == b"\3www\7example\4test"
    record = b"\xc0\x0c" + struct.pack("!HHIH4B", A, 1, 30, 4, 192, 0, 2, 80) if exists and query[end - 4:end - 2] == b"\0\1" else b""
    return query[:2] + struct.pack("!5H", 0x8180 if exists else 0x8183, 1, bool(record), 0, 0) + query[12:end] + record


def serve_upstream():
    def datagrams(server):
        while True:
            query, client = server.recvfrom(4096)
            server.sendto(upstream_response(query), client)

    def stream(connection):
        while len(length := connection.recv(2, socket.MSG_WAITALL)) == 2:
            response = upstream_response(connection.recv(struct.unpack("!H", length)[0], socket.MSG_WAITALL))
            connection.sendall(struct.pack("!H", len(response)) + response)

    def connections(server):
        while True:
            threading.Thread(target=stream, args=[server.accept()[0]], daemon=True).start()

    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind(UPSTREAM)
    for serve, server in [(datagrams, udp), (connections, socket.create_server(UPSTREAM))]:
        threading.Thread(target=serve, args=[server], daemon=True).start()


with Api() as api:
    objects, names, addresses = cluster()
    lines = [{"coredns": subprocess.check_output([peer("coredns"), "-version"], text=True).split()[0]}]
    lines += [{"object": api.write(wanted)} for wanted in objects]
    serve_upstream()
    api.start("coredns", "-conf", api.file("Corefile", COREFILE.format(api.kubeconfig())))
    until("CoreDNS", lambda: ask(request(names[0], A), True)[3] & 15 == 0 and ask(request(f"absent.shop.svc.{ZONE}", A), True)[3] & 15 == 3)
    asked = set()
    while len(asked) < QUESTIONS:
        if chance.random() < 0.1:
            name, kind = ipaddress.ip_address(chance.choice(addresses)).reverse_pointer, PTR
        else:
            name, kind = chance.choice(names), chance.choice([A] * 6 + [AAAA] * 4 + [SRV] * 4 + [CNAME, TXT, MX, HTTPS, SOA, NS, PTR, ANY])
        if chance.random() < 0.1:
            name = "".join(chance.choice([letter, letter.upper()]) for letter in name)
        question = request(name, kind, chance.choice([0, 1232])), chance.random() < 0.2
        if question not in asked:
            asked.add(question)
            lines.append({"request": question[0].hex(), "tcp": question[1], "response": ask(*question).hex()})
    text = "".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines)
    (pathlib.Path(__file__).parent / "../dns/recorded/coredns.jsonl.gz").write_bytes(gzip.compress(text.encode(), mtime=0))
