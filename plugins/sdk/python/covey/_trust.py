"""Decides which certificates to trust, by the same rules as the command."""

from __future__ import annotations

import hashlib
import ssl
from typing import Any


def hash_in(token: str) -> str:
    """Return the SHA-256 of the CA that a token names, or an empty string."""
    parts = token.split("_")
    return parts[2] if len(parts) == 3 else ""


def has_hash(pem: bytes, digest: str) -> str:
    """Return the PEM of a single certificate if it has the digest, or else an empty string."""
    try:
        der = ssl.PEM_cert_to_DER_cert(pem.decode("ascii"))
    except ValueError:
        return ""
    return ssl.DER_cert_to_PEM_cert(der) if hashlib.sha256(der).hexdigest() == digest else ""


def trusting(ca: str) -> ssl.SSLContext:
    """Return a context that trusts the CAs in some PEM, or the system's if that is empty."""
    if not ca:
        return ssl.create_default_context()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=ca)
    roots = context.get_ca_certs()
    if roots and all(any(uri.startswith("covey:") for uri in _uris(root)) for root in roots):
        # A cluster's CA certifies only its nodes, and any of them may serve a request. So the name does not matter.
        context.check_hostname = False
        context.sslobject_class = _ApiObject
    return context


def unverified() -> ssl.SSLContext:
    """Return the context that fetches a CA, which is then checked by its hash. No token may travel with it."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def check_peer(context: ssl.SSLContext, connected: Any) -> None:
    """Finish the verification of a blocking socket. An event loop's connection does that in its handshake."""
    if context.sslobject_class is _ApiObject:
        _refuse_peer(connected.getpeercert())


def _uris(certificate: Any) -> list[str]:
    return [value for kind, value in certificate.get("subjectAltName", ()) if kind == "URI"]


def _refuse_peer(certificate: Any) -> None:
    if _uris(certificate):
        raise ssl.SSLCertVerificationError(1, "the certificate is for a node's peer port, not for its API")


class _ApiObject(ssl.SSLObject):
    def do_handshake(self) -> None:
        super().do_handshake()
        _refuse_peer(self.getpeercert())
