"""Features that divide the requests of a service between its versions."""

from tests.system.chaos.soak.lifecycle import steps
from tests.system.chaos.soak.lifecycle.pairs import feature
from tests.system.chaos.soak.lifecycle.steps import PROBE_S, WRITE_S
from tests.system.chaos.soak.lifecycle.truth import Omission

GROUP = "Release"
TAGGED = ("web", "cart", "pay", "shop")
PREVIEW_HOST = "{}.preview.example.org"


class Split:
    """The traffic split of a service, and the omission of each tag while it has no share."""

    def __init__(self, run, service, for_lookups):
        self.run, self.service, self.for_lookups = run, service, for_lookups
        self.omissions, self.without_share = {}, set()

    def _omission(self, tag):
        def selects(view, endpoint):
            follows = self.for_lookups or view.protocol == "gateway"
            return follows and self.run.world.instance_at[endpoint].tag == tag

        return self.omissions.setdefault(tag, Omission({("dc1", self.service)}, selects))

    def _change(self, without_share, *arguments):
        start = [self._omission(tag) for tag in without_share - self.without_share]
        end = [self._omission(tag) for tag in self.without_share - without_share]
        with self.run.omitting(WRITE_S, start, end):
            steps.operate(self.run, "routes", "split", *arguments)
        self.without_share = without_share

    def __enter__(self):
        self.run.world.lookup_splits[self.service] = self.for_lookups
        return self

    def set(self, **shares):
        arguments = [f"-lookups={str(self.for_lookups).lower()}", self.service]
        arguments += [f"{tag}={share}" for tag, share in shares.items()]
        self._change({tag for tag, share in shares.items() if not share}, *arguments)

    def __exit__(self, error, *_):
        if not error:
            self._change(set(), "-delete", self.service)
            del self.run.world.lookup_splits[self.service]


def deploy(run, models, tag):
    """Start an instance of another version beside each model, and wait until all pass."""
    versions = run.applications.versions
    version = run.random.choice([v for v in versions if v != models[0].version] or versions)
    instances = [model.successor(version) for model in models]
    for instance in instances:
        instance.tag = tag
    with run.changing(PROBE_S, listed=instances):
        for instance in instances:
            instance.start()
            run.applications.list_of(instance).append(instance)
    steps.wait_passing(run, instances)


def tagged(run, service, tag):
    return [instance for instance in run.instances(service) if instance.tag == tag]


def remove_canary(run, service):
    [instance] = tagged(run, service, "canary")
    run.applications.list_of(instance).remove(instance)
    steps.retire(run, [instance])


def release_canary(run, service, for_lookups):
    """The canary has no share or half of the requests during the event, and is then abandoned."""
    model = run.instance(service)
    with Split(run, service, for_lookups) as split:
        split.set(**{model.tag: 100, "canary": 0})
        deploy(run, [model], "canary")
        if run.choose((False, True), lambda has_share: f"the canary has {50 * has_share}%"):
            split.set(**{model.tag: 50, "canary": 50})
        yield
        split.set(**{model.tag: 100, "canary": 0})
        remove_canary(run, service)


def release_blue_green(run, service, for_lookups):
    """The new set waits without a share. The switch and the stop of the old set are one step."""
    old = run.instance(service).tag
    new = "green" if old == "blue" else "blue"

    def switch():
        steps.wait_passing(run, tagged(run, service, new))
        split.set(**{old: 0, new: 100})
        stopped = tagged(run, service, old)
        for instance, successor in zip(stopped, tagged(run, service, new), strict=True):
            instances = run.applications.list_of(instance)
            instances.remove(successor)
            instances[instances.index(instance)] = successor
        steps.retire(run, stopped)

    with Split(run, service, for_lookups) as split:
        split.set(**{old: 100, new: 0})
        deploy(run, run.instances(service), new)
        yield switch


@feature(GROUP, TAGGED, early=True)
def canary(run, service):
    yield from release_canary(run, service, for_lookups=False)


@feature(GROUP, TAGGED)
def canary_for_lookups(run, service):
    yield from release_canary(run, service, for_lookups=True)


@feature(GROUP, TAGGED, early=True)
def blue_green(run, service):
    yield from release_blue_green(run, service, for_lookups=False)


@feature(GROUP, TAGGED)
def blue_green_for_lookups(run, service):
    yield from release_blue_green(run, service, for_lookups=True)


@feature(GROUP, TAGGED)
def preview(run, service):
    """A host name reaches only the canary, which has no share."""
    model, gateway, host = run.instance(service), run.world.gateway, PREVIEW_HOST.format(service)
    with Split(run, service, for_lookups=False) as split:
        split.set(**{model.tag: 100, "canary": 0})
        deploy(run, [model], "canary")
        steps.operate(run, "routes", "preview", service, "canary", host)
        steps.wait_for_gateway(lambda: "canary" in gateway.get(f"/{service}/you", host)[1])
        gateway.previews[service] = host
        yield
        del gateway.previews[service]
        steps.operate(run, "routes", "preview", "-delete", service)
        remove_canary(run, service)
