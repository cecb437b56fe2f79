"""Accesses the keys of a single store directly. It shares no code with the SQL nodes. Field numbers are kvproto's."""

import struct
from typing import Any

from upgrade.nodes import wait_until

from .cluster import Cluster
from .rpc import Fields, call, decode, encode

API_V2 = 2
LOGICAL_BITS = 18
SCAN_LIMIT = 100
LOCK_TTL_MS = 3000


def comparable(key: bytes) -> bytes:
    """The encoding of region boundaries and of names in meta keys."""
    groups = (key[start : start + 8] for start in range(0, len(key) + 1, 8))
    return b"".join(group.ljust(8, b"\0") + bytes([0xF7 + len(group)]) for group in groups)


def from_comparable(encoded: bytes) -> bytes:
    return b"".join(encoded[start : start + encoded[start + 8] - 0xF7] for start in range(0, len(encoded), 9))


def meta_key(name: bytes) -> bytes:
    return b"m" + comparable(name) + struct.pack(">Q", ord("s"))


def keyspace_prefix(keyspace_id: int) -> bytes:
    return b"x" + keyspace_id.to_bytes(3, "big")


def table_prefix(table_id: int) -> bytes:
    return b"t" + struct.pack(">Q", table_id + (1 << 63))


class Keys:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        cluster.await_bootstrap()

    def timestamp(self) -> int:
        header = encode({1: self.cluster.ask_pd("cluster")["id"]})
        parts = decode(call(self.cluster.pd_leader().status_port, "/pdpb.PD/Tso", {1: header, 2: 1})[3][0])
        return int(parts[1][0] << LOGICAL_BITS | sum(parts[2]))

    def safe_point(self) -> int:
        return int(self.cluster.ask_pd("gc/safepoint")["gc_safe_point"])

    def lock(self, key: bytes, value: bytes) -> int:
        """Prewrites a transaction of one key, and returns its start timestamp."""
        start = self.timestamp()
        response, _ = self._send(key, "KvPrewrite", {2: encode({2: key, 3: value}), 3: key, 4: start, 5: LOCK_TTL_MS})
        assert not response[2], response
        return start

    def put(self, key: bytes, value: bytes) -> None:
        start = self.lock(key, value)
        response, _ = self._send(key, "KvCommit", {2: start, 3: key, 4: self.timestamp()})
        assert not response[2], response

    def is_locked(self, key: bytes) -> bool:
        response, _ = self._send(key, "KvGet", {2: key, 3: self.timestamp()})
        return any(decode(error)[1] for error in response[2])

    def versions(self, key: bytes) -> int:
        response, _ = self._send(key, "MvccGetByKey", {2: key})
        return len(decode(response[3][0])[2])

    def compact(self) -> None:
        """Makes TiKV rewrite all commit records, which removes those below its copy of the safe point."""
        call(self.cluster.stores[0].status_port, "/debugpb.Debug/Compact", {1: 1, 2: b"write", 5: 1, 6: 1})

    def count(self, prefix: bytes) -> int:
        """Counts the keys and locks that have a prefix, up to `SCAN_LIMIT` in each region."""
        start, end, count = prefix, (int.from_bytes(prefix, "big") + 1).to_bytes(len(prefix), "big"), 0
        while start and start < end:
            response, start = self._send(start, "KvScan", {2: start, 3: SCAN_LIMIT, 4: self.timestamp(), 5: 1}, end)
            count += len(response[2]) + len(response[3])
        return count

    def _send(self, key: bytes, method: str, request: dict[int, int | bytes], end: bytes = b"") -> tuple[Fields, bytes]:
        """Returns the response and the end of the key's region. `end` is the end of a scan."""
        results: list[tuple[Fields, bytes]] = []

        def attempt() -> bool:
            region = self._region(key)
            if not region:
                return False
            region_end = from_comparable(bytes.fromhex(region["end_key"]))
            epoch = encode({1: region["epoch"]["conf_ver"], 2: region["epoch"]["version"]})
            leader = encode({1: region["leader"]["id"], 2: region["leader"]["store_id"]})
            api_version = API_V2 if key.startswith(b"x") else 0
            fields = {1: encode({1: region["id"], 2: epoch, 3: leader, 21: api_version}), **request}
            if end:
                fields[7] = min(end, region_end or end)
            response = call(self.cluster.stores[0].status_port, f"/tikvpb.Tikv/{method}", fields)
            results.append((response, region_end))
            return not response[1]

        wait_until(f"{method} to reach the region of {key!r}", attempt)
        return results[-1]

    def _region(self, key: bytes) -> Any:
        """Returns None if PD does not know the region or its leader yet."""
        wanted = comparable(key)
        for region in self.cluster.ask_pd("regions")["regions"]:
            start, end = bytes.fromhex(region["start_key"]), bytes.fromhex(region["end_key"])
            if start <= wanted and (not end or wanted < end) and region.get("leader", {}).get("id"):
                return region
        return None
