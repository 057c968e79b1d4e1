"""The metadata in which the library stores routes without an ID means the same as -route."""


def test_unnamed_routes_equal_those_of_the_command_line(server):
    node = server()

    def routes():
        return sorted((route["ID"], route["Methods"]) for route in node.get("/v1/routes"))

    meta = {"route-": "GET /a", "route--2": ";GET,put /c", "route--3": ";/d auth=none"}
    node.put("/v1/agent/service/register", {"Name": "web", "Port": 1, "Meta": meta})
    from_library = routes()
    flags = [f"-route={line.lstrip(';')}" for line in meta.values()]
    node.output("services", "register", "-name=web", "-port=1", *flags)
    assert len(from_library) == 3 and routes() == from_library


def test_command_line_warns_about_ignored_input(server):
    args = ["services", "register", "-name=web", "-port=1", "-route=id GET /z"]
    result = server().cli(*args, env={"CONSUL_HTTP_SSL": "junk"})
    assert result.returncode == 0
    assert b'Warning: these routes are not served: 1 (Routes: "id"' in result.stderr
    assert result.stderr.count(b"Warning: ignoring CONSUL_HTTP_SSL ") == 1
