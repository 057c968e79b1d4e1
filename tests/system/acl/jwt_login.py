"""Signs JWTs with openssl, and logs in with them through the CLI."""

import base64
import json
import subprocess
import time

from tests.system.acl.acl_secrets import track


def openssl(*args, stdin=b""):
    return subprocess.run(["openssl", *args], input=stdin, capture_output=True, check=True).stdout


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def generate_key(path):
    openssl("genrsa", "-out", path, "2048")
    return path


def public_key(key):
    return openssl("rsa", "-in", key, "-pubout").decode()


def jwks(key):
    modulus = openssl("rsa", "-in", key, "-noout", "-modulus").decode().strip().partition("=")[2]
    return {"keys": [{"kty": "RSA", "e": "AQAB", "n": base64url(bytes.fromhex(modulus))}]}


def sign(key, claims):
    """Return a JWT. By default it expires in ten minutes. A claim that is None is omitted."""
    claims = {"exp": int(time.time()) + 600, **claims}
    payload = json.dumps({name: value for name, value in claims.items() if value is not None})
    text = base64url(b'{"alg":"RS256"}') + "." + base64url(payload.encode())
    return text + "." + base64url(openssl("dgst", "-sha256", "-sign", key, stdin=text.encode()))


def create_method(server, name, config, *flags, kind="jwt", status=0):
    args = ["-name", name, "-type", kind, "-max-token-ttl=0", *flags]
    args += ["-config", json.dumps(config)]
    server.output("acl", "auth-method", "create", *args, status=status)


def bind_service(server, method, name, *flags):
    args = ["-method", method, *flags, "-bind-type", "service", "-bind-name", name]
    server.output("acl", "binding-rule", "create", *args)


def login(server, method, jwt, *flags, succeeds=True):
    """Run `rollcall login`. Return the new secret, or the error message if it must fail."""
    bearer, sink = server.directory / "bearer", server.directory / "sink"
    bearer.write_text(jwt)
    args = ["-method", method, f"-bearer-token-file={bearer}", f"-token-sink-file={sink}", *flags]
    output = server.output("login", *args, status=0 if succeeds else 1)
    if not succeeds:
        return output
    secret = track(sink.read_text())
    sink.unlink()
    return secret


def check_login(server, method, jwt, succeeds):
    """Log in with the expected result, and log out after a success."""
    result = login(server, method, jwt, succeeds=succeeds)
    if succeeds:
        server.output("logout", token=result)
