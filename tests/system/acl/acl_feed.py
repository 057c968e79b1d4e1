"""A reader of /v1/x/feed for the ACL tests."""

import http.client
import json
import re

from tests.support.harness import TIMEOUT_S


class Feed:
    def __init__(self, server, target, token):
        self.connection = http.client.HTTPConnection("127.0.0.1", server.http_port, TIMEOUT_S)
        self.connection.request("GET", target, headers={"X-Consul-Token": token})
        self.response = self.connection.getresponse()

    def read_to(self, index=0):
        """Return the text up to a change at or after index, or the body of an error. Then close."""
        text = ""
        while line := self.response.readline().decode():
            text += line
            match = re.search(r'"Index":(\d+)}$', line.rstrip())
            if match and int(match[1]) >= index:
                break
        self.connection.close()
        return text

    def objects_to(self, index=0):
        assert self.response.status == 200
        return [json.loads(line) for line in self.read_to(index).splitlines()]
