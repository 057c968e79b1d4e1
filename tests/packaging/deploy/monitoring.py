"""Real Prometheus and Alertmanager processes, for tests of the files in deploy/monitoring."""

import http.client
import http.server
import json
import math
import re
import subprocess
import threading
from contextlib import closing
from urllib.parse import urlencode

from tests.packaging.deploy.shipped import DEPLOY, load_yaml
from tests.support.harness import until
from tests.support.ports import free_ports
from tests.support.programs import require


class Prometheus:
    def __init__(self, program, folder):
        self.program, self.folder, self.log_path = program, folder, folder / "log"
        self.port, self.process = free_ports(1)[0], None

    def start(self, config):
        (self.folder / "prometheus.yml").write_text(config)
        flags = [
            f"--config.file={self.folder}/prometheus.yml",
            f"--storage.tsdb.path={self.folder}/data",
            f"--web.listen-address=127.0.0.1:{self.port}",
        ]
        with self.log_path.open("wb") as log:
            self.process = subprocess.Popen([self.program, *flags], stdout=log, stderr=log)
        until("Prometheus", lambda: re.search("Server is ready|level=error", self.log()))

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def log(self):
        return self.log_path.read_text()

    def get(self, path, **parameters):
        assert self.process.poll() is None, self.log()[-2000:]
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=10)) as connection:
            connection.request("GET", f"/api/v1/{path}?{urlencode(parameters)}")
            response = json.load(connection.getresponse())
        assert response["status"] == "success", (parameters, response)
        return response["data"]

    def has_data(self, expression):
        results = self.get("query", query=expression)["result"]
        return any(math.isfinite(float(result["value"][1])) for result in results)


class Monitoring:
    """Runs both programs until `cleanup` closes. receive() gets each notification."""

    def __init__(self, cleanup, folder, rules, jobs, receive, interval_s=1):
        self.folder = folder
        folder.mkdir()
        (folder / "alerts.yaml").write_text(rules)
        alertmanager = self.start_alertmanager(cleanup, self.start_webhook(cleanup, receive))
        config = {
            "global": dict.fromkeys(("scrape_interval", "evaluation_interval"), f"{interval_s}s"),
            "rule_files": [str(folder / "alerts.yaml")],
            "alerting": {"alertmanagers": [{"static_configs": [{"targets": [alertmanager]}]}]},
            "scrape_configs": jobs,
        }
        self.prometheus = Prometheus(require("prometheus"), folder)
        cleanup.callback(self.prometheus.stop)
        self.prometheus.start(json.dumps(config))

    def start_webhook(self, cleanup, receive):
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                receive(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response(200)
                self.end_headers()

            def log_message(self, *_):
                pass

        webhook = cleanup.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=webhook.serve_forever, daemon=True).start()
        cleanup.callback(webhook.shutdown)
        return f"127.0.0.1:{webhook.server_port}"

    def start_alertmanager(self, cleanup, webhook):
        text = (DEPLOY / "monitoring/alertmanager.yaml").read_text()
        [config] = load_yaml(text.replace("127.0.0.1:5001", webhook))
        config["route"].update(group_wait="1s", group_interval="1s")
        (self.folder / "alertmanager.yml").write_text(json.dumps(config))
        address, log_path = f"127.0.0.1:{free_ports(1)[0]}", self.folder / "alertmanager.log"
        command = [
            require("prometheus-alertmanager"),
            f"--config.file={self.folder}/alertmanager.yml",
            f"--storage.path={self.folder}/alertmanager",
            f"--web.listen-address={address}",
            "--cluster.listen-address=",
        ]
        with log_path.open("wb") as log:
            process = cleanup.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
        cleanup.callback(process.kill)
        until("Alertmanager", lambda: "Listening" in log_path.read_text())
        return address
