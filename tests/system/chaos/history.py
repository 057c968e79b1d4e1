"""The operations of the clients: one Op for each request, with times from one monotonic clock.

An operation takes effect, if at all, at one moment between `start` and `end`. Its state is OK
(`result` has the response), FAIL (it certainly had no effect) or UNKNOWN (it may take effect at
any later time, so `end` is infinite).

    kind      key       arg                   result when OK
    read      register  mode                  (value or None, ModifyIndex)
    write     register  value                 True
    delete    register  None                  True
    cas       register  (ModifyIndex, value)  True, False
    add       element   set                   True
    list      set       mode                  the elements' names
    acquire   lock      session               True, False
    release   lock      session               True, False
    holder    lock      mode                  session or None
    renew     session   None                  True; FAIL if it is gone
    destroy   session   None                  True

History.ttl has the TTL of a session. A session without a TTL lasts until `destroy`. Values and
element names are unique in a history, so that the checker can distinguish the writes."""

import math
import threading
import time

OK, FAIL, UNKNOWN = "ok", "fail", "unknown"
STALE, DEFAULT, CONSISTENT = "stale", "default", "consistent"


class Op:
    """One request. `conn` names the connection it went over, `index` is its X-Consul-Index."""

    __slots__ = ("client", "conn", "kind", "key", "arg", "result", "index", "start", "end", "state")

    def __init__(
        self,
        client,
        kind,
        key,
        arg=None,
        *,
        result=None,
        state=OK,
        start=0.0,
        end=0.0,
        conn=None,
        index=None,
    ):
        self.client, self.conn, self.kind, self.key, self.arg = client, conn, kind, key, arg
        self.result, self.state, self.index = result, state, index
        self.start, self.end = start, math.inf if state == UNKNOWN else end

    def __repr__(self):
        end = "..." if self.end == math.inf else f"{self.end:.3f}"
        said = self.state if self.state != OK else self.result
        if isinstance(said, (list, set, frozenset)):
            said = f"{len(said)} names"
        request = f"{self.kind} {self.key} {self.arg}"
        return f"[{self.start:.3f} {end}] {self.client}: {request} -> {said}"


class History:
    """Operations of one epoch, from many threads."""

    def __init__(self):
        self.ops = []
        self.ttl = {}  # session -> seconds, of those that have one
        self._lock = threading.Lock()

    def begin(self, client, kind, key, arg=None, conn=None):
        """An operation that is about to be sent; it is part of the history at once, as UNKNOWN."""
        op = Op(client, kind, key, arg, state=UNKNOWN, start=time.monotonic(), conn=conn)
        with self._lock:
            self.ops.append(op)
        return op

    @staticmethod
    def done(op, state, result=None, index=None):
        """The answer to `op` has come. UNKNOWN leaves it open."""
        op.result, op.index, op.state = result, index, state
        if state != UNKNOWN:
            op.end = time.monotonic()
