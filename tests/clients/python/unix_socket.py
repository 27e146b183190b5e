"""gRPC for Python on a Unix socket, whose path it sends as the authority.

    python unix_socket.py unix:///PATH
"""

import sys

import grpc
from aetcd import rpc

with grpc.insecure_channel(sys.argv[1]) as channel:
    kv = rpc.KVStub(channel)
    # Later requests name the authority by its place in the table of header fields.
    for value in (b"1", b"2"):
        kv.Put(rpc.PutRequest(key=b"a", value=value), timeout=60)
        got = [row.value for row in kv.Range(rpc.RangeRequest(key=b"a"), timeout=60).kvs]
        if got != [value]:
            sys.exit(f"FAILED: {got!r} instead of {value!r}")
print("ok unix socket")
