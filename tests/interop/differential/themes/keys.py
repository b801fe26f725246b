"""Keys and values; with Raft also compare-and-set, sessions, locks and transactions."""

from urllib.parse import quote

from ..accepted import Accepted
from ..steps import Step, Theme

CONTENDED_KEYS = "a", "a/", "a/b", "a/b/c"
KEYS = *CONTENDED_KEYS, "a/B", "ab", "c/d e", "c/é", "c/1+1"
PREFIXES = "", "a", "a/", "a/b", "c/", "x/y/"
SESSIONS = "s0", "s1", "s2"
VERBS = (
    *("set", "set", "cas", "lock", "unlock", "get", "get-tree", "delete", "delete-tree"),
    *("check-index", "check-session", "check-not-exists"),
)


def path_of(key):
    return f"kv/<run>/{quote(key)}"


class Keys(Theme):
    state_paths = ("kv/<run>/?recurse",)

    def writes(self):
        plain = {self.put: 20, self.delete: 7, self.delete_tree: 3}
        if not self.options.raft:
            return plain
        return plain | {
            self.remember: 5,
            self.put_cas: 7,
            self.delete_cas: 7,
            self.create_session: 13,
            self.destroy_or_renew: 7,
            self.lock_or_unlock: 18,
            self.transact: 10,
            self.lose_lock: 3 if self.options.slow else 0,
        }

    def read(self):
        key = path_of(self.rng.choice(KEYS))
        prefix = path_of(self.rng.choice(PREFIXES))
        queries = "recurse", "keys", "keys&separator=/", "recurse&stale"
        trees = [f"{prefix}?{query}" for query in queries]
        return self.rng.choice([key, key, f"{key}?raw", *trees, "session/list", "session/node/n1"])

    def put(self, agent):
        query = self.rng.choice(["", "", "?flags=7", f"?flags={2**64 - 1}"])
        yield self._put(agent, self.rng.choice(KEYS), query)

    def delete(self, agent):
        yield Step(agent, "DELETE", path_of(self.rng.choice(KEYS)))

    def delete_tree(self, agent):
        yield Step(agent, "DELETE", f"{path_of(self.rng.choice(PREFIXES))}?recurse")

    def remember(self, agent):
        yield Step(agent, "REMEMBER", self._key())

    def put_cas(self, agent):
        key = self._key()
        yield self._put(agent, key, f"?cas={self._index(key)}")

    def delete_cas(self, agent):
        key = self._key()
        if not self.includes(Accepted.DELETE_MISSING):
            yield self._put(agent, key, "?cas=0")
        if self.rng.maybe(0.7):
            yield Step(agent, "DELETE", f"{path_of(key)}?cas={self._index(key)}")
        else:
            operations = [self._operation("delete-cas", key), *self._operations()[1:]]
            yield Step(agent, "PUT", "txn", operations)

    def create_session(self, agent):
        rng = self.rng
        body = {"Name": rng.choice(SESSIONS), "LockDelay": "0s"}
        body |= rng.some(Behavior=rng.choice(["release", "delete"]), TTL="3600s")
        body |= rng.choice([{}, {}, {"Checks": []}, {"NodeChecks": []}, {"Checks": ["serfHealth"]}])
        yield Step(agent, "PUT", "session/create", body)

    def destroy_or_renew(self, agent):
        verb = self.rng.choice(["destroy", "renew"])
        yield Step(agent, "PUT", f"session/{verb}/{self._session()}")

    def lock_or_unlock(self, agent):
        verb = self.rng.choice(["acquire", "acquire", "release"])
        yield self._put(agent, self._key(), f"?{verb}={self._session()}")

    def transact(self, agent):
        yield Step(agent, "PUT", "txn", self._operations())

    def lose_lock(self, agent):
        """A holder's session ends. Another session tries at once, and after the lock delay."""
        key = self._key()
        expires = self.rng.maybe(0.3)
        body = {"Name": "short", **self.rng.some(Behavior="delete")}
        body |= {"TTL": "10s", "LockDelay": "0s"} if expires else {"LockDelay": "6s"}
        yield Step(agent, "PUT", "session/create", body)
        yield self._put(agent, key, "?acquire=<session short>")
        if expires:
            yield Step(agent, "WAIT", "22")  # a session lasts for twice its TTL
        else:
            yield Step(agent, "PUT", "session/destroy/<session short>")
        attempt = self._put(agent, key, f"?acquire={self._session()}")
        yield from (attempt, Step(agent, "WAIT", "8"), attempt)

    def _put(self, agent, key, query):
        return Step(agent, "PUT", path_of(key) + query, self.rng.choice(["", "1", "2", "<long>"]))

    def _key(self):
        return self.rng.choice(CONTENDED_KEYS)

    def _session(self):
        return f"<session {self.rng.choice(SESSIONS)}>"

    def _index(self, key):
        return self.rng.choice([0, f"<index {key}>", f"<index {key}>", f"<remembered {key}>"])

    def _operations(self):
        verbs = self.rng.choices(VERBS, k=self.rng.randint(1, 3))
        return [self._operation(verb, self._key()) for verb in verbs]

    def _operation(self, verb, key):
        fields = {"Verb": verb, "Key": f"<run>/{key}"}
        if verb in ("set", "cas", "lock", "unlock"):
            fields |= self.rng.some(Value=self.rng.choice(["MQ==", "Mg=="]), Flags=7)
        if verb in ("cas", "delete-cas", "check-index"):
            fields["Index"] = self._index(key)
        if verb in ("lock", "unlock", "check-session"):
            fields["Session"] = self._session()
        return {"KV": fields}
