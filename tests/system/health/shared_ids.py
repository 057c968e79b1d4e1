"""A scenario in which three hosts register the same service ID, for one server or a cluster."""

import concurrent.futures

REGISTER = "/v1/agent/service/register"


def client(address, servers):
    """Return a function that sends a PUT from this address, each time to the next server.

    The function returns the header X-Definition-Warnings, or else the body.
    """
    rotation = list(servers)

    def put(path, body=None, status=200):
        rotation.append(rotation.pop(0))
        response = rotation[0].request("PUT", path, body, source=address)
        assert response.status == status, f"{path}: {response.status} {response.text}"
        return response.headers.get("X-Definition-Warnings") or response.text

    return put


def web_instance(address):
    return {"Name": "web", "Port": 80, "Address": address, "Check": {"TTL": "1h"}}


def check_hosts_with_a_shared_id(servers, reader, subnet):
    """Each host's requests for the ID "web" apply to its own instance. reader verifies that."""
    addresses = a, b, c = [f"{subnet}{n}" for n in (7, 8, 9)]
    put = {
        address: client(address, servers[n:] + servers[:n]) for n, address in enumerate(addresses)
    }

    def register(address):
        put[address](REGISTER, web_instance(address))

    def assert_healthy(expected, reason=""):
        entries = reader.get("/v1/health/service/web?passing")
        over_http = {entry["Service"]["Address"] for entry in entries}
        answer = reader.query("web.service.consul").answer
        over_dns = {record.address for records in answer for record in records}
        assert over_http == over_dns == set(expected), (over_http, over_dns, expected, reason)

    def registered():
        return sorted(entry["ServiceAddress"] for entry in reader.get("/v1/catalog/service/web"))

    with concurrent.futures.ThreadPoolExecutor() as pool:  # any host can be the first
        list(pool.map(register, addresses))
    assert registered() == addresses, registered()
    for n, address in enumerate(addresses):
        assert_healthy(addresses[:n], "a heartbeat applies only to the instance of its host")
        put[address]("/v1/agent/check/pass/service:web")
    for address in addresses:
        register(address)
    assert_healthy(addresses)
    assert registered() == addresses, registered()

    put[b]("/v1/agent/service/maintenance/web?enable=true")
    assert_healthy([a, c])
    put[b]("/v1/agent/service/maintenance/web?enable=false")
    put[c]("/v1/agent/maintenance?enable=true")
    assert_healthy([a, b], "node maintenance applies only to the calling host")
    put[c]("/v1/agent/maintenance?enable=false")
    assert_healthy(addresses)

    put[b]("/v1/agent/check/register", {"Name": "disk", "TTL": "1h"}, status=400)
    put[b]("/v1/agent/check/register", {"Name": "queue", "ServiceID": "web", "TTL": "1h"})
    assert_healthy([a, c])
    put[b]("/v1/agent/check/pass/queue")
    assert_healthy(addresses)

    outsider = client(f"{subnet}250", servers[:1])
    assert "would apply to the server" in outsider("/v1/agent/maintenance?enable=true", status=400)
    conflict = outsider("/v1/agent/service/deregister/web", status=409)
    assert all(f"web@{address}" in conflict for address in addresses), conflict
    assert_healthy(addresses)

    put[b]("/v1/agent/service/deregister/web")
    assert_healthy([a, c])
    outsider(f"/v1/agent/service/deregister/web@{a}")
    assert_healthy([c])
    put[c]("/v1/agent/service/deregister/web")
    assert registered() == [], registered()
