"""A target, and the options for reaching its node."""

import ipaddress
import os
import re
import ssl
from contextlib import suppress
from pathlib import Path
from typing import TypedDict

from ._dial import Address
from ._node import Node
from ._token import tokens_in
from .core.batch import to_bytes

MAX_TOKEN = 1024
MAX_ADDRESSES = 16
_ADDRESS = re.compile(r"(?:\[([^\]]+)\]|([^\s:/,\[\]]+)):([0-9]{1,5})")


class Options(TypedDict, total=False):
    """Keyword arguments of every sender, receiver, worker and caller."""

    node: Node | None
    """This program's own node. The target is then a channel's name alone."""
    data_dir: str | os.PathLike[str] | None
    """Like `node`, for a data directory that another program of this user serves."""
    token: str | bytes | None
    """The secret that the node has too: by default, NETCHAN_TOKEN. Text can be all of a token file."""
    token_file: str | os.PathLike[str] | None
    """A file with the token, which is read again for each connection: by default, NETCHAN_TOKEN_FILE."""
    tls: bool | None
    """By default, TLS is used beyond loopback, and with any of the three files below."""
    tls_ca: str | os.PathLike[str] | None
    """A PEM file of authorities, one of which must have signed the node's certificate for its host."""
    tls_cert: str | os.PathLike[str] | None
    """A PEM file with a certificate to show to the node."""
    tls_key: str | os.PathLike[str] | None
    """A PEM file with the key of that certificate."""
    open_timeout: float | None
    """Seconds to wait for the node at the beginning: 10 by default, without a limit for None."""
    close_timeout: float | None
    """Seconds to wait for acknowledgements at the end: 30 by default, without a limit for None."""


class Endpoint:
    def __init__(self, target: str, options: Options) -> None:
        # A misspelt `tls_ca` must not pass for none.
        if unknown := options.keys() - Options.__optional_keys__:
            raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
        self.target, self.node = target, options.get("node")
        self.open_timeout = options.get("open_timeout", 10)
        self.close_timeout = options.get("close_timeout", 30)
        self.addresses: list[Address]
        self._token_file: Path | None = None
        self._tokens: list[bytes] = []
        if directory := _directory(target, options):
            # Only its user can open the directory's socket, so the node asks for no token there.
            self.addresses, self.channel, self.tls = [directory], target, None
        else:
            hosts = _hosts(target)
            self.addresses, self.channel = [*hosts], target.partition("/")[2]
            self._token_file = _token_file(options)
            self._tokens = _read_tokens(self._token_file) if self._token_file else _tokens(options)
            self.tls = _tls_context(all(_is_loopback(host) for host, _ in hosts), options)

    def tokens(self) -> list[bytes]:
        """Return the tokens to try now. While their file is unusable, those from before remain."""
        if self._token_file:
            with suppress(OSError, ValueError):
                self._tokens = _read_tokens(self._token_file)
        return self._tokens


def _directory(target: str, options: Options) -> Path | None:
    node, directory = options.get("node"), options.get("data_dir")
    if node is not None:
        if not isinstance(node, Node) or directory is not None:
            raise TypeError("node must be a netchan.Node, and cannot be used with data_dir")
        directory = node.data_dir
    if directory is not None and ":" in target:
        raise ValueError(f"with node or data_dir, the target is a channel's name alone, unlike {target!r}")
    return None if directory is None else Path(directory).absolute()


def _hosts(target: str) -> list[tuple[str, int]]:
    addresses, slash, _ = target.partition("/")
    hosts = []
    for address in addresses.split(","):
        match = _ADDRESS.fullmatch(address)
        if not (slash and match and 0 < int(match[3]) < 65_536):
            raise ValueError(f"{target!r} is not a target; use HOST:PORT/NAME, or NAME with node or data_dir")
        hosts.append((match[1] or match[2], int(match[3])))
    if len(hosts) > MAX_ADDRESSES:
        raise ValueError(f"a target can have at most {MAX_ADDRESSES} addresses")
    return hosts


def _token_file(options: Options) -> Path | None:
    file = options.get("token_file")
    if file is not None and options.get("token") is not None:
        raise TypeError("token_file cannot be used with token")
    if not options.keys() & {"token", "token_file"} and not os.environ.get("NETCHAN_TOKEN"):
        file = os.environ.get("NETCHAN_TOKEN_FILE") or None
    # The program may change its directory.
    return None if file is None else Path(file).absolute()


def _read_tokens(file: Path) -> list[bytes]:
    return [_encoded(token) for token in tokens_in(file.read_text(encoding="utf-8"))]


def _tokens(options: Options) -> list[bytes]:
    token = options.get("token", os.environ.get("NETCHAN_TOKEN") or None)
    if not isinstance(token, str):
        return [] if token is None else [_encoded(token)]
    # The program takes the variable as it is, and both sides must agree.
    return [_encoded(each) for each in (tokens_in(token) if "token" in options else [token.strip()])]


def _encoded(token: str | bytes) -> bytes:
    if not (encoded := to_bytes(token, "the token", MAX_TOKEN)):
        raise ValueError("the token is empty")
    return encoded


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _tls_context(is_loopback: bool, options: Options) -> ssl.SSLContext | None:
    wanted, authorities, certificate = options.get("tls"), options.get("tls_ca"), options.get("tls_cert")
    if wanted not in (True, False, None):
        raise TypeError("tls must be True, False or None")
    if options.get("tls_key") is not None and certificate is None:
        raise ValueError("tls_key needs tls_cert")
    if authorities is not None or certificate is not None:
        if wanted is False:
            raise ValueError("tls_ca and tls_cert cannot be used with tls=False")
    elif wanted is False or (wanted is None and is_loopback):
        return None
    for path in filter(None, (authorities, certificate, options.get("tls_key"))):
        os.stat(path)  # the error of `ssl` would not name a missing file
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols(["netchan/1"])
    if authorities is None:
        # The token's proofs cover the certificate, and so authenticate it.
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    else:
        context.load_verify_locations(authorities)
    if certificate is not None:
        context.load_cert_chain(certificate, options.get("tls_key"))
    return context
