"""Services that publish routes in their metadata, some with malformed values."""

import json
import re

from tests.interop.gateways.gateway import snippet

REGISTER = "/v1/agent/service/register"
MALFORMED_NAME = "e\"v'il\n} server { listen 1; # `"


def register(server, name, port, meta, **fields):
    """Register an instance at 127.0.0.1, and return the header X-Route-Errors."""
    body = {"Name": name, "Address": "127.0.0.1", "Port": port, "Meta": meta, **fields}
    response = server.request("PUT", REGISTER, body)
    assert response.status == 200, response.text
    return response.headers.get("X-Route-Errors", "")


def retire(server, name):
    """Deregister the instance whose ID is its service's name, and remove the service's routes."""
    server.put(f"/v1/agent/service/deregister/{name}")
    server.delete(f"/v1/routes/claims/{name}")


def curl_body(command):
    return re.search(r"-d '(.*)'", command, re.DOTALL)[1]


def register_samples(server, port_for):
    """Register the services, each at port_for(label). Return the ports of the service orders."""
    documented = json.loads(curl_body(snippet("../../reference/routes", "curl")))["Meta"]
    assert documented.keys() == {"route-orders", "route-files"}, documented
    orders = {name: port_for(name) for name in ("orders-1", "orders-2")}
    for name, port in orders.items():
        register(server, "orders", port, documented, ID=name, Tags=["v1", "blue"])
    routes = [
        {"path": "/v1/orders/{id}/pay", "methods": ["POST"], "auth": True},
        {"path": "/v1/orders/latest", "methods": ["GET"], "auth": False},
        {"path": "/old", "strip": "/old", "rewrite": "/new"},
    ]
    meta = {"routes": json.dumps({"service": "pay_service", "routes": routes})}
    register(server, "pay_service", port_for("pay"), meta)
    meta = {
        "route-a": "/* host=shop.example.org; ~/v[0-9]+/(carts|baskets)/[^/]+ prio=5",
        "route-b": "GET /legacy/* strip=/legacy rewrite=/v0 timeout=30s ws label.gateway=any",
    }
    register(server, "shop", port_for("shop"), meta)
    meta = {
        "route-x": "/evil/*",
        "route-y": "GET /a;} server{listen",
        "route-z": '/b" deny host=a`b',
    }
    port = port_for("malformed")
    errors = register(server, MALFORMED_NAME, port, meta, ID=MALFORMED_NAME, Tags=["`$(reboot)"])
    assert "Meta route-" in errors, errors
    register(server, "bad-address", port, {"route-x": "/never/*"}, Address="127.0.0.1; deny all")
    return list(orders.values())
