"""Uses the package that openapi-python-client generates. See ../test_generated_clients.py."""

import importlib
import json
import pkgutil
import re
import sys

from rollcall import AuthenticatedClient, Client, api, models
from rollcall.api.health import health_service
from rollcall.api.keys_and_values import kv_delete, kv_get, kv_put
from rollcall.api.services_of_the_agent import agent_service_register
from rollcall.types import File


def scenario(job, client):
    registration = models.ServiceRegistration(
        name="shop",
        port=8080,
        check=models.CheckDefinition(ttl="10m", status=models.CheckStatus.PASSING),
    )
    anonymous = agent_service_register.sync_detailed(client=Client(job["url"]), body=registration)
    registered = agent_service_register.sync_detailed(client=client, body=registration)
    [entry] = health_service.sync("shop", client=client, passing=True)
    value = File(payload=bytes(job["value"]))
    written = kv_put.sync(job["key"], client=client, body=value, flags=int(job["flags"]))
    [pair] = kv_get.sync(job["key"], client=client)
    # The generated function parses every 200 response as JSON, so a raw read bypasses it.
    raw = client.get_httpx_client().request(**kv_get._get_kwargs(job["key"], raw=""))
    return {
        "anonymous": anonymous.status_code,
        "registered": registered.status_code,
        "port": entry.service.port,
        "checks": [check.status for check in entry.checks if check.service_id == "shop"],
        "written": written,
        "conflict": kv_put.sync(job["key"], client=client, body=value, cas=0),
        "base64": pair.value,
        "flags": str(pair.flags),
        "raw": list(raw.content),
        "keys": kv_get.sync("shop/", client=client, keys=""),
        "deleted": kv_delete.sync(job["key"], client=client, cas=pair.modify_index),
        "missing": kv_get.sync_detailed(job["key"], client=client).status_code,
    }


def read(client, modules, call):
    module = importlib.import_module(modules[re.sub(r"[\W_]", "", call["id"]).lower()])
    query = dict(call["query"])
    if "dir" in query:
        query["dir_"] = models.ConsoleChangeDir(query.pop("dir"))
    if module.__name__.endswith("complete"):
        query["resource"] = models.ConsoleCompleteResource(query["resource"])
    response = module.sync_detailed(*call["path"], client=client, **query)
    return [response.status_code, response.status_code == 200 and response.parsed is not None]


def main():
    job = json.load(sys.stdin)
    client = AuthenticatedClient(job["url"], token=job["token"])
    if "calls" not in job:
        return scenario(job, client)
    modules = {
        module.name.rpartition(".")[2].replace("_", ""): module.name
        for module in pkgutil.walk_packages(api.__path__, "rollcall.api.")
    }
    return {call["id"]: read(client, modules, call) for call in job["calls"]}


print(json.dumps(main()))
