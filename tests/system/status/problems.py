"""Reads the problems of a cluster."""

from tests.support.gauges import metric
from tests.support.harness import until


def problems(node, **options):
    return node.get("/v1/x/status", **options)["Problems"]


def wait_problem(node, condition, **fields):
    """Wait until the node lists a problem of the condition with these fields, and return it."""

    def matching():
        wanted = {"Condition": condition, **fields}
        return [each for each in problems(node) if wanted.items() <= each.items()]

    return until(f"{condition} {fields} on {node.name}", matching)[0]


def wait_resolved(node, condition):
    def is_resolved():
        return all(each["Condition"] != condition for each in problems(node))

    until(f"the end of {condition} on {node.name}", is_resolved)


def wait_healthy(*nodes):
    """Wait until every node has heard from all servers, and lists no problem."""

    def is_healthy(node):
        status = node.get("/v1/x/status")
        return not status["Problems"] and not status["UncheckedServers"]

    try:
        until("a healthy cluster", lambda: all(map(is_healthy, nodes)))
    except AssertionError as error:
        error.add_note(str([node.get("/v1/x/status") for node in nodes]))
        raise


def wait_counted(node, condition, severity, count, name="rollcall_condition"):
    series = f'{name}{{condition="{condition}",severity="{severity}"}}'
    until(f"{series} to be {count}", lambda: metric(node, series) == count)


def is_settled(node):
    return node.request("GET", "/v1/status/settled").status == 200
