"""A running server loads a new CA and new certificates."""

import contextlib
import os
import shutil
import signal
import ssl
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from tests.support.harness import until
from tests.support.pki import Pki
from tests.system.dns.helpers import tcp_query
from tests.system.tls.helpers import (
    WAIT_S,
    certificate_serial,
    curl,
    https_port,
    mtls_config,
    session_resumer,
)

pytestmark = pytest.mark.ci


@pytest.fixture
def node(server, pki, tmp_path):
    return server(config=mtls_config(pki, tmp_path))


@pytest.fixture
def request_on_old_connection(node, pki):
    """A function that sends a request on a connection that was opened before the test."""
    context = pki.context(pki.client)
    connection = HTTPSConnection("localhost", https_port(node), context=context, timeout=30)

    def request():
        connection.request("GET", "/v1/status/leader")
        return connection.getresponse().read()

    with contextlib.closing(connection):
        request()
        yield request


def test_replaced_ca_decides_which_clients_are_accepted(
    node, pki, tmp_path, request_on_old_connection
):
    def switch(old, new):
        shutil.copy(new.ca, node.config["tls"]["https"]["ca_file"])
        node.signal(signal.SIGHUP)
        until(
            "the rejection of the old CA's client",
            lambda: "unknown ca" in curl(node, pki.ca, pair=old.client).stderr,
            WAIT_S,
        )
        result = curl(node, pki.ca, pair=new.client)
        assert result.returncode == 0, result.stderr

    other = Pki(node.binary, tmp_path / "other")
    switch(pki, other)
    switch(other, pki)
    assert request_on_old_connection()


def renew(node, pki, sighup):
    """Replace the certificate files, and wait until the server presents the new certificate."""
    settings, old_serial = node.config["tls"]["https"], certificate_serial(node, pki)
    certificate, key = pki.issue("-server")
    os.replace(key, settings["key_file"])
    os.replace(certificate, settings["cert_file"])
    if sighup:
        node.signal(signal.SIGHUP)
    until("the new certificate", lambda: certificate_serial(node, pki) != old_serial, WAIT_S)


def test_renewal_keeps_connections_and_invalidates_sessions(node, pki, request_on_old_connection):
    query = tcp_query("consul.service.consul", "A", 7)
    resumers = [
        session_resumer(node.config["ports"]["dns_tls"], pki, version, query)
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)
    ]
    assert all(resume() for resume in resumers)

    renew(node, pki, sighup=True)
    renew(node, pki, sighup=False)
    assert request_on_old_connection()
    assert not any(resume() for resume in resumers)


def test_invalid_certificate_file_is_ignored(node, pki):
    serial = certificate_serial(node, pki)
    Path(node.config["tls"]["https"]["cert_file"]).write_text("-----BEGIN CERTIFICATE-----\nhalf")
    node.wait_logged("keeping the previous ones", timeout_s=WAIT_S)
    assert certificate_serial(node, pki) == serial
