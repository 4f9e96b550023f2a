"""The workload of `blackbox/other_clients.rs` for grpcio, with the stubs that aetcd generated from etcd's protocol.

The arguments are endpoints: either all `HOST:PORT`, or all absolute paths of Unix sockets.
"""

import itertools
import os
import sys
import threading
import time
from collections.abc import Iterator

import grpc
from aetcd.rpc import rpc_pb2 as messages
from aetcd.rpc import rpc_pb2_grpc as stubs

LEASE_SECONDS = 10
REQUEST_TIMEOUT_SECONDS = 5
PAUSE_SECONDS = 0.05


def report(line: str) -> None:
    """Prints a line in one write, so that the lines of several threads do not mix."""
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def report_failure(error: grpc.RpcError) -> None:
    """Prints a failed call on one line."""
    report(f"failed {error.code()} {error.details()!r}")


def keep_lease_alive(channel: grpc.Channel, lease_id: int) -> None:
    """Renews the lease over one stream, and opens another when that one breaks."""

    def requests() -> Iterator[messages.LeaseKeepAliveRequest]:
        while True:
            yield messages.LeaseKeepAliveRequest(ID=lease_id)
            time.sleep(1)

    while True:
        try:
            for response in stubs.LeaseStub(channel).LeaseKeepAlive(requests()):
                report(f"renewed {response.TTL}")
        except grpc.RpcError as error:
            report_failure(error)
        time.sleep(PAUSE_SECONDS)


def watch_keys(channel: grpc.Channel, start_revision: int) -> None:
    """Reports every event, and continues after the last one when the stream breaks."""
    while True:
        create = messages.WatchCreateRequest(key=b"keys/", range_end=b"keys0", start_revision=start_revision)
        try:
            for response in stubs.WatchStub(channel).Watch(iter([messages.WatchRequest(create_request=create)])):
                for event in response.events:
                    report(f"event {event.kv.key.decode()} {event.kv.mod_revision}")
                    start_revision = event.kv.mod_revision + 1
        except grpc.RpcError as error:
            report_failure(error)
        time.sleep(PAUSE_SECONDS)


def write_and_read(store: stubs.KVStub, number: int) -> None:
    """Puts a key, reads it, and puts another in a transaction that depends on the first."""
    key = f"keys/put-{number}"
    put = store.Put(messages.PutRequest(key=key.encode(), value=key.encode()), timeout=REQUEST_TIMEOUT_SECONDS)
    report(f"put {key} {put.header.revision}")

    found = store.Range(messages.RangeRequest(key=key.encode()), timeout=REQUEST_TIMEOUT_SECONDS)
    report(f"get {key} {found.kvs[0].value.decode() if found.kvs else 'missing'}")

    dependent_key = f"keys/txn-{number}"
    condition = messages.Compare(key=key.encode(), target="VALUE", result="EQUAL", value=key.encode())
    operation = messages.RequestOp(request_put=messages.PutRequest(key=dependent_key.encode()))
    request = messages.TxnRequest(compare=[condition], success=[operation])
    transaction = store.Txn(request, timeout=REQUEST_TIMEOUT_SECONDS)
    report(f"txn {dependent_key} {transaction.header.revision} {str(transaction.succeeded).lower()}")


def main() -> None:
    """Runs until it is killed."""
    endpoints = sys.argv[1:]
    scheme = "unix" if endpoints[0].startswith("/") else "ipv4"
    channel = grpc.insecure_channel(f"{scheme}:{','.join(endpoints)}")
    store = stubs.KVStub(channel)
    lease = stubs.LeaseStub(channel).LeaseGrant(messages.LeaseGrantRequest(TTL=LEASE_SECONDS))
    leased = store.Put(messages.PutRequest(key=b"leased", lease=lease.ID))
    report(f"started {leased.header.revision}")

    threading.Thread(target=keep_lease_alive, args=(channel, lease.ID), daemon=True).start()
    threading.Thread(target=watch_keys, args=(channel, leased.header.revision + 1), daemon=True).start()
    for number in itertools.count():
        try:
            write_and_read(store, number)
        except grpc.RpcError as error:
            report_failure(error)
        time.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    main()
