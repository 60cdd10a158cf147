"""The rules by which a channel refuses a record (spec/10-publish.md)."""

import json
import re
import struct
from itertools import accumulate
from typing import NamedTuple, NoReturn

from ..errors import Code, Refused
from . import batch
from .keys import partition_of

NEEDS_KEY, LIMITS_KEY, JSON, ENCODED = 1, 2, 4, 8
MAX_KEY = 1024
MAX_DEPTH = 128
NOT_ENCODED = "the channel has binary, compressed or encrypted values; for such bytes, use encoded=True"
_BINARY_CODECS = ("postcard", "messagepack", "cbor")
_MOVED_LENGTH = 49
_STRING = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"')
_BRACKET = re.compile(r"[][{}]")


class Rules(NamedTuple):
    flags: int = 0
    partition: int = 0
    partitions: int = 0  # 0 if a key may be in any

    def refusal(self, encoded: bytes, is_parsed: bool) -> Refused | None:
        """Check an encoded record. With `is_parsed`, its payload is known to have the syntax of JSON."""
        if is_parsed and self == (JSON, 0, 0) and encoded.count(b"[") + encoded.count(b"{") <= MAX_DEPTH:
            return None  # spares most senders of values the decoding
        record = batch.decode_record(encoded)
        if why := self._key_fault(record, encoded):
            return Refused(Code.DENIED, why)
        if not record.payload and record.is_deletion:
            return None
        if self.flags & ENCODED:
            why = NOT_ENCODED
        elif self.flags & JSON and not _is_json(record.payload, is_parsed):
            why = f"the channel needs JSON, and the payload is not one value of at most {MAX_DEPTH} levels"
        return Refused(Code.CONTENT, why) if why else None

    def _key_fault(self, record: batch.Record, encoded: bytes) -> str | None:
        key = record.key
        if self.flags & NEEDS_KEY:
            if key is None:
                return "the channel keeps the latest record of each key, so each record needs a key"
            if struct.unpack_from("<I", encoded, 12)[0] > batch.MAX_HEADERS - _MOVED_LENGTH:
                return f"the channel needs {_MOVED_LENGTH} bytes of a record's headers for its cleaning"
        if key is None:
            return None
        if self.flags & LIMITS_KEY and len(key) > MAX_KEY and not record.is_deletion:
            return f"the key has {len(key)} bytes, but the channel's index finds only keys of up to {MAX_KEY}"
        if self.partitions and (right := partition_of(key, self.partitions)) != self.partition:
            return f"the key belongs to partition {right}, not to partition {self.partition}"
        return None


def needs_encoding(content: str | None) -> bool:
    """Return true if a channel with this content has the rule `ENCODED`."""
    return content is not None and (content in _BINARY_CODECS or "+" in content)


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(name)


# Numbers stay text, since `int` refuses long ones.
_DECODER = json.JSONDecoder(parse_int=str, parse_float=str, parse_constant=_refuse_constant)


def _is_json(payload: bytes, is_parsed: bool) -> bool:
    try:
        text = payload.decode()
        if not is_parsed:
            _DECODER.decode(text)
    except (ValueError, RecursionError):
        return False
    if text.count("[") + text.count("{") <= MAX_DEPTH:
        return True
    brackets = _BRACKET.findall(_STRING.sub("", text))
    return max(accumulate(1 if each in "[{" else -1 for each in brackets), default=0) <= MAX_DEPTH
