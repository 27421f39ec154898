"""Sends the same random requests to etcd and to Muster, and compares the responses.

    compare.py ETCD MUSTER REQUESTS SEED...

Each request goes over gRPC or through the JSON gateway. Requests and responses are dictionaries in the
gateway's notation. Muster's revisions have gaps, so they are translated to etcd's; a revision without
a counterpart is a difference.
"""

import json
import queue
import sys
import threading
import time
from http.client import HTTPConnection

import grpc
from aetcd import rpc
from google.protobuf.json_format import MessageToDict, ParseDict

from random_requests import FUTURE, RandomRequests, encoded

# For each path in the gateway: the stub, the method and the type of the request.
METHODS = {
    "kv/range": (rpc.KVStub, "Range", rpc.RangeRequest),
    "kv/put": (rpc.KVStub, "Put", rpc.PutRequest),
    "kv/deleterange": (rpc.KVStub, "DeleteRange", rpc.DeleteRangeRequest),
    "kv/txn": (rpc.KVStub, "Txn", rpc.TxnRequest),
    "kv/compaction": (rpc.KVStub, "Compact", rpc.CompactionRequest),
    "lease/grant": (rpc.LeaseStub, "LeaseGrant", rpc.LeaseGrantRequest),
    "lease/revoke": (rpc.LeaseStub, "LeaseRevoke", rpc.LeaseRevokeRequest),
    "lease/keepalive": (rpc.LeaseStub, "LeaseKeepAlive", rpc.LeaseKeepAliveRequest),
    "lease/timetolive": (rpc.LeaseStub, "LeaseTimeToLive", rpc.LeaseTimeToLiveRequest),
    "lease/leases": (rpc.LeaseStub, "LeaseLeases", rpc.LeaseLeasesRequest),
}
EVERYTHING = {"key": encoded(b"\0"), "range_end": encoded(b"\0")}
# Maximum time to wait for a server, in seconds.
PATIENCE = 60


def as_dict(message):
    return MessageToDict(message, preserving_proto_field_name=True)


def with_revisions(value, translate):
    """Translates all revisions in a message, and drops the fields that identify a server."""
    if isinstance(value, list):
        return [with_revisions(item, translate) for item in value]
    if not isinstance(value, dict):
        return value
    return {
        name: translate(int(item)) if name.endswith("revision") else with_revisions(item, translate)
        for name, item in value.items()
        if name not in ("cluster_id", "member_id", "raft_term")
    }


class Store:
    """A connection to etcd or to Muster, with one stream for all watches."""

    def __init__(self, address):
        self.channel = grpc.insecure_channel(address, [("grpc.initial_reconnect_backoff_ms", 100)])
        grpc.channel_ready_future(self.channel).result(PATIENCE)
        self.http = HTTPConnection(address, timeout=PATIENCE)
        self.stubs = {stub: stub(self.channel) for stub in (rpc.KVStub, rpc.LeaseStub)}
        self.watch_requests, self.watch_responses = queue.Queue(), queue.Queue()
        self.stream = rpc.WatchStub(self.channel).Watch(iter(self.watch_requests.get, None))
        threading.Thread(target=self.receive, daemon=True).start()
        # What each watch has received since the last comparison, without the grouping into responses.
        self.received = {}

    def call(self, path, request, is_json=False):
        """Returns the response, or the code and the text of the error."""
        if is_json:
            self.http.request("POST", f"/v3/{path}", json.dumps(request))
            answer = json.loads(self.http.getresponse().read())
            if "code" in answer:
                return {"code": answer["code"], "message": answer["message"]}
            return answer.get("result", answer)
        stub, name, kind = METHODS[path]
        method, message = getattr(self.stubs[stub], name), ParseDict(request, kind())
        try:
            if path == "lease/keepalive":
                [response] = method(iter([message]), timeout=PATIENCE)
                return as_dict(response)
            return as_dict(method(message, timeout=PATIENCE))
        except grpc.RpcError as error:
            return {"code": error.code().value[0], "message": error.details()}

    def receive(self):
        try:
            for response in self.stream:
                self.watch_responses.put(as_dict(response))
        except grpc.RpcError as error:
            self.watch_responses.put(error)

    def send_to_watches(self, request):
        self.watch_requests.put(ParseDict(request, rpc.WatchRequest()))

    def next_for_watches(self, timeout):
        """Records the next response of the stream, and returns it."""
        response = self.watch_responses.get(timeout=timeout)
        assert isinstance(response, dict), response
        flags = {name: item for name, item in response.items() if name not in ("header", "events", "watch_id")}
        news = response.get("events", []) + ([flags] if flags.keys() - {"canceled"} else [])
        if news:
            self.received.setdefault(response.get("watch_id", "0"), []).extend(news)
        return response

    def change_watches(self, request, flag):
        """Sends a request, and waits for the response with this flag."""
        self.send_to_watches(request)
        while not (response := self.next_for_watches(PATIENCE)).get(flag):
            pass
        return response

    def take_events(self, revision):
        """Waits until all watches have reached a revision, and returns what they have received."""
        end = time.monotonic() + PATIENCE
        self.send_to_watches({"progress_request": {}})
        while time.monotonic() < end:
            try:
                response = self.next_for_watches(0.05)
            except queue.Empty:
                # etcd ignores the request while a watch is behind.
                self.send_to_watches({"progress_request": {}})
                continue
            is_progress = response.get("watch_id") == "-1" and not response.get("created")
            if is_progress and int(response["header"]["revision"]) >= revision:
                received, self.received = self.received, {}
                return received
        raise AssertionError(f"the watches did not reach the revision {revision}")


class Comparison:
    def __init__(self, etcd, muster, seed):
        self.etcd, self.muster = Store(etcd), Store(muster)
        self.to_muster, self.to_etcd = {0: 0}, {0: 0}
        self.requests = RandomRequests(seed)
        self.watches = []
        self.counts = {"responses": 0, "errors": 0, "events": 0}
        # An earlier seed has left keys, leases and revisions.
        for store in (self.etcd, self.muster):
            for lease in store.call("lease/leases", {}).get("leases", []):
                store.call("lease/revoke", lease)
            store.call("kv/deleterange", EVERYTHING)
        self.call("kv/put", {"key": encoded(b"a")})
        self.call("kv/compaction", {"revision": self.requests.newest})
        self.requests.oldest = self.requests.compacted = self.requests.newest
        self.watch({**EVERYTHING, "prev_kv": True})

    def run(self, count):
        for _ in range(count):
            path, request = self.requests.next()
            if path == "watch":
                self.watch(request)
            elif path == "kv/compaction":
                self.compare_events()
                if "code" not in self.call(path, request):
                    self.requests.compacted = request["revision"]
            else:
                self.call(path, request)
        self.compare_events()
        for store in (self.etcd, self.muster):
            store.stream.cancel()

    def call(self, path, request):
        is_json = self.requests.chance(0.3)
        wanted = self.etcd.call(path, request, is_json)
        found = self.muster.call(path, self.for_muster(request), is_json)
        revisions = [int(response.get("header", {}).get("revision", 0)) for response in (wanted, found)]
        if revisions[0] > self.requests.newest and revisions[1] > max(self.to_etcd):
            self.requests.newest = revisions[0]
            self.to_muster[revisions[0]], self.to_etcd[revisions[1]] = revisions[1], revisions[0]
        for response in (wanted, found):
            # The order of these lists is not defined, and the remaining time depends on the clock.
            response.get("keys", []).sort()
            response.get("leases", []).sort(key=str)
            if "grantedTTL" in response:
                response["TTL"] = 0 < int(response["TTL"]) <= int(response["grantedTTL"])
        self.expect(f"{path} {json.dumps(request)}", wanted, found)
        self.counts["errors" if "code" in wanted else "responses"] += 1
        return wanted

    def watch(self, create):
        """Creates a watch, and cancels the oldest one apart from the first if there are many."""
        request = {"create_request": create}
        wanted = self.etcd.change_watches(request, "created")
        self.expect(json.dumps(request), wanted, self.muster.change_watches(self.for_muster(request), "created"))
        if 0 < create.get("start_revision", 0) < self.requests.compacted and not wanted.get("canceled"):
            for store in (self.etcd, self.muster):
                while not store.next_for_watches(PATIENCE).get("compact_revision"):
                    pass
                # Until the client cancels it too, etcd answers no request for progress.
                store.send_to_watches({"cancel_request": {"watch_id": wanted.get("watch_id", "0")}})
        elif not wanted.get("canceled"):
            self.watches.append(wanted.get("watch_id", "0"))
        if len(self.watches) > 6:
            self.compare_events()
            cancel = {"cancel_request": {"watch_id": self.watches.pop(1)}}
            self.expect(json.dumps(cancel), *(store.change_watches(cancel, "canceled") for store in (self.etcd, self.muster)))

    def compare_events(self):
        # A new revision, so that no answer to an earlier request for progress is mistaken for this one.
        self.call("kv/put", {"key": encoded(b"c")})
        wanted = self.etcd.take_events(self.requests.newest)
        found = self.muster.take_events(self.to_muster[self.requests.newest])
        for watch in sorted({*wanted, *found}):
            self.expect(f"watch {watch}", wanted.get(watch, []), found.get(watch, []))
            self.counts["events"] += len(wanted.get(watch, []))

    def for_muster(self, request):
        return with_revisions(request, lambda number: self.to_muster[number] if 0 < number < FUTURE else number)

    def expect(self, what, wanted, found):
        wanted = with_revisions(wanted, lambda number: number)
        found = with_revisions(found, lambda number: self.to_etcd.get(number, f"Muster's {number}"))
        if wanted != found:
            sys.exit(f"seed {self.requests.seed}: {what}\n  etcd:   {json.dumps(wanted)}\n  Muster: {json.dumps(found)}")


if __name__ == "__main__":
    etcd, muster, count, *seeds = sys.argv[1:]
    for seed in seeds:
        comparison = Comparison(etcd, muster, int(seed))
        comparison.run(int(count))
        print(f"seed {seed}: equal {comparison.counts}")
