"""Random events of a release: instances, splits, previews, holds, restores and maintenance."""

from dataclasses import dataclass

from tests.system.routes.release_model import PREVIEW_HOST, SERVICE, TAGS, random_split

SPLIT = f"/v1/routes/split/{SERVICE}"


@dataclass(frozen=True)
class State:
    """What the registry has. Instances are identified by their ports."""

    tags: dict
    passing: frozenset
    split: dict  # empty if there is none
    preview: str | None  # its tag

    def is_idle(self, tag):
        return self.split.get(tag) == 0

    def with_tag(self, tag):
        return {port for port in self.passing if self.tags[port] == tag}

    def usable(self):
        """Return the instances that the split gives requests."""
        shared = {port for port in self.passing if self.split.get(self.tags[port], 0) > 0}
        return shared or {port for port in self.passing if self.tags[port] not in self.split}


class Fleet:
    """Applies one random event for each step(). ports has the possible ports of each tag."""

    def __init__(self, node, rng, versions, ports, service=SERVICE):
        self.node, self.rng, self.versions, self.ports = node, rng, versions, ports
        self.service = service
        self.split_path = f"/v1/routes/split/{service}"
        self.preview_path = f"/v1/routes/preview/{service}/{PREVIEW_HOST}"
        self.snapshots = []
        self.log = []
        self.output = None  # of the last event, if it was an operator's command
        self.state = self.read()

    def read(self):
        entries = self.node.get(f"/v1/health/service/{self.service}")
        passing = [e for e in entries if all(c["Status"] == "passing" for c in e["Checks"])]
        split = self.node.request("GET", self.split_path)
        groups = split.json()["Splits"] if split.status == 200 else []
        previews = self.node.get(f"/v1/routes/previews?service={self.service}")
        return State(
            {e["Service"]["Port"]: e["Service"]["Tags"][0] for e in entries},
            frozenset(e["Service"]["Port"] for e in passing),
            {group["Tag"]: group["Weight"] for group in groups},
            previews[0]["Tag"] if previews else None,
        )

    def step(self):
        """Return the event: its name, and the tag or the split that it concerns."""
        events = [self.start] * 4 + [self.change_split] * 3 + [self.change_preview, self.restore]
        if self.state.tags:
            events += [self.stop, self.stop, self.maintain, self.change_check, self.change_check]
        self.output = None
        self.log.append(self.rng.choice(events)())
        self.state = self.read()
        return self.log[-1]

    def start(self, tag=None, status=None):
        tag = tag or self.rng.choice(TAGS)
        port = self.rng.choice(self.ports[tag])
        status = status or self.rng.choice(("passing", "passing", "critical"))
        instance = {"Name": self.service, "ID": str(port), "Address": "127.0.0.1", "Port": port}
        instance |= {"Tags": self.versions[tag].tags(), "Meta": self.versions[tag].meta()}
        instance["Check"] = {"TTL": "1h", "Status": status}
        self.node.put("/v1/agent/service/register", instance)
        return "start", tag, port, status

    def choose_instance(self):
        port = self.rng.choice(sorted(self.state.tags))
        return self.state.tags[port], port

    def stop(self):
        tag, port = self.choose_instance()
        self.output = self.node.output("services", "deregister", f"-id={port}")
        return "stop", tag, port

    def maintain(self):
        tag, port = self.choose_instance()
        flag = "-enable" if port in self.state.passing else "-disable"
        self.output = self.node.output("maint", flag, f"-service={port}")
        return "maintenance", tag, port, flag

    def change_check(self):
        tag, port = self.choose_instance()
        result = "fail" if port in self.state.passing else "pass"
        self.node.put(f"/v1/agent/check/{result}/service:{port}")
        return "check", tag, port, result

    def change_split(self):
        if self.state.split:
            self.save()  # a restore can then return each earlier split
        if self.rng.random() < 0.15:
            self.node.delete(self.split_path)
            return "split", None
        split = random_split(self.rng)
        is_forced = self.rng.random() < 0.3
        body = {"Splits": [{"Tag": tag, "Weight": share} for tag, share in split.items()]}
        response = self.node.request("PUT", self.split_path + "?force" * is_forced, body)
        assert response.status in (200, 409), response.text
        return "forced split" if is_forced else "split", split, response.status

    def change_preview(self):
        tag = self.rng.choice((*TAGS, None))
        if tag is None:
            self.node.delete(self.preview_path)
        else:
            self.node.put(f"{self.preview_path}?force", {"Tag": tag})
        return "preview", tag

    def save(self):
        self.snapshots.append(self.node.request("GET", "/v1/snapshot").body)
        return "save", len(self.snapshots) - 1

    def restore(self):
        if not self.snapshots:
            return self.save()
        number = self.rng.randrange(len(self.snapshots))
        self.node.put("/v1/snapshot", self.snapshots[number])
        return "restore", number

    def clear(self):
        for port in self.state.tags:
            self.node.put(f"/v1/agent/service/deregister/{port}")
        self.node.delete(f"/v1/kv/routes/{self.service}/?recurse")
        self.node.delete(f"/v1/routes/claims/{self.service}")

    def describe(self):
        return "\n".join(map(str, [*self.versions.values(), *self.log, self.state]))
