"""A certificate authority, and one certificate for all processes on the loopback address."""

import ssl
import subprocess
from pathlib import Path

from upgrade.nodes import HOST

NEW_CERTIFICATE = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2")


class Certificates:
    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.authority, authority_key = directory / "ca.pem", directory / "ca.key"
        self.certificate, self.key = directory / "node.pem", directory / "node.key"
        authority: list[str | Path] = ["-subj", "/CN=authority", "-out", self.authority, "-keyout", authority_key]
        authority += ["-addext", "keyUsage=keyCertSign"]
        node: list[str | Path] = ["-subj", "/CN=node", "-out", self.certificate, "-keyout", self.key]
        node += ["-CA", self.authority, "-CAkey", authority_key]
        node += ["-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=IP:{HOST}"]
        for options in (authority, node):
            subprocess.run([*NEW_CERTIFICATE, *options], check=True, capture_output=True)

    def client_context(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.authority)
        context.load_cert_chain(self.certificate, self.key)
        return context
