"""Creates tokens, and checks that their secrets appear in none of a server's files."""

import json

from tests.support.harness import MANAGEMENT_TOKEN, until

SECRETS = {MANAGEMENT_TOKEN}  # every secret that this process has passed to track()


def track(secret):
    SECRETS.add(secret)
    return secret


def request(server, method, path, body=None, token=...):
    """Send a request with the token in the URL, from where it could most easily reach a log."""
    token = server.token if token is ... else token
    if token:
        path += f"{'&' if '?' in path else '?'}token={token}"
    return server.request(method, path, body, token=None)


def call(server, method, path, body=None, token=...):
    """Like request(), for a request that must succeed. Return its JSON."""
    response = request(server, method, path, body, token)
    assert response.status == 200, f"{method} {path}: {response.status} {response.text}"
    return response.json() if response.body else None


def create_token(server, **fields):
    token = call(server, "PUT", "/v1/acl/token", fields)
    track(token["SecretID"])
    return token


def cli_json(server, *args, **options):
    return json.loads(server.output(*args, "-format=json", **options))


def start_without_tokens(create_server):
    """Start a server with default deny and an audit log file. ACLs are not bootstrapped."""
    server = create_server(start=False, config={"acl": {"enabled": True, "default_policy": "deny"}})
    server.config["audit"] = {"enabled": True, "path": str(server.directory / "audit")}
    server.start(wait=False)
    until("a leader", lambda: server.request("GET", "/v1/status/leader").text.startswith('"1'), 30)
    return server


def start_bootstrapped(create_server):
    """Like start_without_tokens(), but requests then use the token from `acl bootstrap`."""
    server = start_without_tokens(create_server)
    server.token = track(cli_json(server, "acl", "bootstrap")["SecretID"])
    server.wait_ready()
    return server


def assert_no_secret_on_disk(server):
    """Search the data directory, the logs and all other files except the configuration."""
    for path in server.directory.rglob("*"):
        if path.is_file() and not path.is_symlink() and path != server.config_path:
            data = path.read_bytes()
            assert not any(secret.encode() in data for secret in SECRETS), f"a secret is in {path}"


def stop_and_check_files(server):
    """Stop the server, check its audit log, and search for secrets. Return the audit entries."""
    server.stop()
    path = server.directory / "audit"
    entries = [json.loads(line) for line in path.read_text().splitlines()]
    numbers = [entry["seq"] for entry in entries]
    assert numbers == list(range(1, len(entries) + 1)), f"the audit log has a gap: {numbers}"
    unused = set(login_accessors(entries)) - {entry["accessor"] for entry in entries}
    assert not unused, f"the audit log has no request with these tokens from logins: {unused}"
    assert path.stat().st_mode & 0o777 == 0o600, f"{path} has mode {path.stat().st_mode:o}"
    assert_no_secret_on_disk(server)
    return entries


def login_accessors(entries):
    logins = [e for e in entries if (e["path"], e["status"]) == ("/v1/acl/login", 200)]
    return [entry["token_accessor"] for entry in logins]
