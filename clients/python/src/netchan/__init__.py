"""A client for netchan: durable channels without a broker.

The classes here block. `netchan.aio` has the same for asyncio, and `netchan.core` the protocol without IO.
"""

from . import aio
from ._endpoint import Options
from ._node import Node
from .blocking import Caller, Lookup, Receiver, Sender, Worker
from .core.batch import Record
from .core.fields import Position, Start
from .core.lookup import History, Newest
from .core.settings import Settings
from .core.values import NewRecord
from .core.worker import Job, Later, Reject
from .errors import (
    CallFailed,
    Closed,
    Code,
    Conflict,
    Error,
    Gap,
    ProtocolError,
    Refused,
    Timeout,
    Truncated,
    Uncertain,
)

__all__ = [
    "CallFailed",
    "Caller",
    "Closed",
    "Code",
    "Conflict",
    "Error",
    "Gap",
    "History",
    "Job",
    "Later",
    "Lookup",
    "NewRecord",
    "Newest",
    "Node",
    "Options",
    "Position",
    "ProtocolError",
    "Receiver",
    "Record",
    "Refused",
    "Reject",
    "Sender",
    "Settings",
    "Start",
    "Timeout",
    "Truncated",
    "Uncertain",
    "Worker",
    "aio",
]
