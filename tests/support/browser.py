"""A headless Chromium with one page, controlled through the DevTools protocol over a pipe."""

import base64
import json
import os
import select
import shutil
import subprocess
import time
from pathlib import Path

from tests.support.harness import until

TIMEOUT_S = 30
FLAGS = [
    "--headless=new",
    "--remote-debugging-pipe",
    "--no-sandbox",
    "--no-first-run",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-extensions",
    "--hide-scrollbars",
    "--force-color-profile=srgb",
]
# An idle page still runs its blocking query and polls the cluster status.
BACKGROUND_REQUESTS = ("index=", "/v1/status/cluster")
# The code, the virtual key code and the text of keys that are not letters.
KEYS = {
    "Enter": ("Enter", 13, "\r"),
    "Escape": ("Escape", 27, ""),
    "Tab": ("Tab", 9, ""),
    "ArrowDown": ("ArrowDown", 40, ""),
    "ArrowUp": ("ArrowUp", 38, ""),
    "ArrowLeft": ("ArrowLeft", 37, ""),
    "ArrowRight": ("ArrowRight", 39, ""),
    " ": ("Space", 32, " "),
}


def find_chromium():
    return os.environ.get("CHROMIUM") or shutil.which("chromium")


def element(selector):
    """Return the JavaScript expression for the first element that matches a CSS selector."""
    return f"document.querySelector({json.dumps(selector)})"


class Browser:
    """The caller owns the profile directory, and must call close()."""

    def __init__(self, binary, profile, width=1440, height=900):
        self.events, self.last_id, self.buffer, self.session = [], 0, b"", None
        self.pending_requests = set()  # excludes BACKGROUND_REQUESTS
        self.before_next_command = None  # a function that send() calls once
        child_input, self.input = os.pipe()
        self.output, child_output = os.pipe()
        # Chromium uses descriptors 3 and 4. Unlike dash, bash can duplicate those above 9.
        script = f'exec "$@" 3<&{child_input} 4>&{child_output}'
        options = [f"--user-data-dir={profile}", f"--window-size={width},{height}"]
        self.process = subprocess.Popen(
            ["bash", "-c", script, "bash", binary, *FLAGS, *options, "about:blank"],
            pass_fds=(child_input, child_output),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        os.close(child_input)
        os.close(child_output)
        try:
            page = until("the browser's page", self._find_page, TIMEOUT_S)
            attached = self.send("Target.attachToTarget", targetId=page["targetId"], flatten=True)
            self.session = attached["sessionId"]
            for domain in ("Page", "Runtime", "Network", "Log"):
                self.send(f"{domain}.enable")
            self.resize(width, height)
        except BaseException:
            self.close()
            raise

    def _find_page(self):
        targets = self.send("Target.getTargets")["targetInfos"]
        return next((target for target in targets if target["type"] == "page"), None)

    def close(self):
        self.process.terminate()
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        os.close(self.input)
        os.close(self.output)

    def _receive(self, deadline):
        """Return the next message, or None at the deadline."""
        while b"\0" not in self.buffer:
            if not select.select([self.output], [], [], max(0, deadline - time.monotonic()))[0]:
                return None
            data = os.read(self.output, 1 << 20)
            if not data:
                raise RuntimeError("the browser exited")
            self.buffer += data
        text, self.buffer = self.buffer.split(b"\0", 1)
        message = json.loads(text)
        method, params = message.get("method"), message.get("params", {})
        if method == "Page.javascriptDialogOpening":  # the warning about unsaved changes
            self._post("Page.handleJavaScriptDialog", accept=True)
        elif method == "Network.requestWillBeSent":
            if not any(part in params["request"]["url"] for part in BACKGROUND_REQUESTS):
                self.pending_requests.add(params["requestId"])
        elif method in ("Network.loadingFinished", "Network.loadingFailed"):
            self.pending_requests.discard(params["requestId"])
        return message

    def _post(self, method, **params):
        self.last_id += 1
        message = {"id": self.last_id, "method": method, "params": params}
        if self.session:
            message["sessionId"] = self.session
        os.write(self.input, json.dumps(message).encode() + b"\0")
        return self.last_id

    def send(self, method, **params):
        """Run a DevTools command, and return its result."""
        if hook := self.before_next_command:
            self.before_next_command = None
            hook()
        command_id, deadline = self._post(method, **params), time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline and (message := self._receive(deadline)):
            if message.get("id") != command_id:
                self.events.append(message)
            elif "error" in message:
                raise RuntimeError(f"{method}: {message['error']}")
            else:
                return message["result"]
        raise TimeoutError(method)

    def _read_events(self, wait_s=0):
        """Read the events that have arrived. Wait up to wait_s for the first."""
        deadline = time.monotonic() + wait_s
        while message := self._receive(deadline):
            self.events.append(message)
            deadline = 0

    def wait_idle(self):
        """Wait until the page has rendered the responses to all its requests."""

        def idle():
            self.run("new Promise((f) => requestAnimationFrame(() => requestAnimationFrame(f)))")
            self._read_events(0.03)
            return not self.pending_requests

        # The check is repeated because a response may trigger another request.
        until("the page's requests to finish", lambda: idle() and idle(), TIMEOUT_S)

    def open(self, url):
        self.send("Page.navigate", url=url)
        self._read_events()
        self.pending_requests.clear()  # they belong to the previous page

    def run(self, script):
        """Return the value of a JavaScript expression. A promise is awaited."""
        options = {"awaitPromise": True, "returnByValue": True, "userGesture": True}
        result = self.send("Runtime.evaluate", expression=script, **options)
        if details := result.get("exceptionDetails"):
            raise RuntimeError(details.get("exception", {}).get("description") or str(details))
        return result["result"].get("value")

    def wait(self, script, timeout_s=TIMEOUT_S):
        """Wait until an expression is true. Return its value, or True for an element."""
        test = f"(x => x instanceof Node || x)({script})"
        return until(script, lambda: self.run(test), timeout_s)

    def text(self, selector="body"):
        return self.run(f'{element(selector)}?.innerText || ""')

    def key(self, key, ctrl=False):
        code, number, text = KEYS.get(key, (f"Key{key.upper()}", ord(key[0].upper()), key))
        event = {"key": key, "code": code, "windowsVirtualKeyCode": number}
        event["modifiers"] = 2 if ctrl else 0
        typed = {"text": text} if text and not ctrl else {}
        self.send("Input.dispatchKeyEvent", type="keyDown", **event, **typed)
        self.send("Input.dispatchKeyEvent", type="keyUp", **event)

    def type(self, text):
        self.send("Input.insertText", text=text)

    def click(self, expression):
        """Wait until a JavaScript expression yields an element, and click its center."""
        x, y = self.wait(f"""((it) => {{
            it?.scrollIntoView({{ block: 'center' }});
            const r = it?.getBoundingClientRect();
            return r && [r.left + r.width / 2, r.top + r.height / 2];
        }})({expression})""")
        for kind in ("mouseMoved", "mousePressed", "mouseReleased"):
            self.send("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)

    def resize(self, width, height=900):
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 760}
        self.send("Emulation.setDeviceMetricsOverride", **metrics)

    def set_color_scheme(self, scheme):
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.send("Emulation.setEmulatedMedia", features=features)

    def screenshot(self, path):
        Path(path).write_bytes(base64.b64decode(self.send("Page.captureScreenshot")["data"]))

    def errors(self):
        """Return the script errors and security policy violations since the previous call."""
        self._read_events()
        errors = []
        for event in self.events:
            method, params = event.get("method"), event.get("params", {})
            if method == "Runtime.exceptionThrown":
                details = params["exceptionDetails"]
                errors.append(details.get("exception", {}).get("description") or details["text"])
            elif method == "Runtime.consoleAPICalled" and params["type"] == "error":
                args = (arg.get("description") or arg.get("value") for arg in params["args"])
                errors.append(" ".join(map(str, args)))
            elif method == "Log.entryAdded" and params["entry"]["source"] == "security":
                errors.append(params["entry"]["text"])
        self.events = []
        return errors
