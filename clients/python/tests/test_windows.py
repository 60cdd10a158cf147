import struct

from scripted import LOG, Scripted

from netchan.core import batch
from netchan.core.frames import Type
from netchan.core.receiver import ReceiverSession

MIB = 1024 * 1024


def windows(*pauses):
    """Return a receiver's window in MiB after it has consumed each one in so many seconds."""
    node = Scripted(session := ReceiverSession("a", 0), round_trip=0.05)
    node.opened()
    node.frames()
    sent, granted, sizes = 0, 1, []
    for pause in pauses:
        for offset in range(sent, granted):
            node.data(batch.encode(LOG, offset, [batch.encode_record(0, bytes(MIB - 72), None, ())]))
            session.next_record()
        node.now += pause
        [(kind, credit)] = node.frames()
        assert kind == Type.CREDIT
        sent, granted = granted, struct.unpack("<Q", credit)[0] // MIB
        sizes.append(granted - sent)
    return sizes


def test_a_window_grows_only_while_it_limits_the_rate(monkeypatch):
    monkeypatch.setattr(batch, "decode_records", lambda *_: [])  # the scripted batches all have one time
    assert windows(0.05, 0.05, 0.05, 0.05, 1, 1, 1, 1) == [2, 4, 8, 8, 4, 2, 1, 1]
    assert windows(0.11, 0.11, 5) == [1, 1, 1]
