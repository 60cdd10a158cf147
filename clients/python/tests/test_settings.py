import subprocess
from typing import Any

import pytest
from conftest import fill

from netchan import Refused, Settings, aio

LIMITS = {"keep_size": 10**8, "keep_records": 900, "keep_free": 5000, "least_size": 7000, "least_records": 3}
LIMITS |= {"hold_cursors": 2 * 10**8, "ceiling": 10**10, "when_full": "trim-oldest", "partitions": 2}


def test_settings_mean_the_same_as_the_flags_of_the_program(api, node):
    # `create` fails if the channel exists with other settings.
    with api.Sender(target := node.target(), settings=Settings(**LIMITS)):
        node.command("create", target, *(f"--{name.replace('_', '-')}={it}" for name, it in LIMITS.items()))
    with api.Sender(target := node.target(), settings=Settings(expire_idle=3600)):
        node.command("create", target, "--expire-idle=1h")
    for kind in api.Sender, api.Caller:
        with kind(target := node.target(), settings=Settings(queue=True, unsealable=True, keep_age=3600)):
            with pytest.raises(subprocess.CalledProcessError):
                node.command("create", target, "--keep-age=2h")
            node.command("create", target, "--queue", "--unsealable", "--keep-age=1h")


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("partitions", 0),
        ("partitions", 256),
        ("keep_age", "7d"),
        ("ceiling", -1),
        ("keep_size", "1G"),
        ("when_full", "wait"),
        ("hold_cursors", 1),
    ],
)
def test_an_invalid_setting_is_named(name, value):
    with pytest.raises((ValueError, TypeError), match=name):
        aio.Sender("127.0.0.1:1/a", settings=Settings(queue=True, **{name: value}))


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"settings": Settings(queue=True)}, "queue"),
        ({"settings": Settings(hold_cursors=10**9)}, "hold"),
        ({"settings": Settings(keys="indexed")}, "index"),
        ({"durability": "sync"}, "durability"),
    ],
)
def test_a_channel_that_protects_less_refuses_the_sender(
    api: Any, target: str, options: dict[str, Any], named: str
) -> None:
    fill(target, ["first"], durability="os")
    for kind in [api.Sender, api.Caller] if "settings" in options else [api.Sender]:
        with pytest.raises(Refused, match=f"UNPROTECTED.*{named}"), kind(target, **options):
            pass
    fill(target, ["second"], settings=Settings(keep_age=3600))


def test_a_sender_outlasts_a_change_of_its_channel_and_a_restart(api: Any, node: Any, target: str) -> None:
    with api.Sender(target, settings=Settings(queue=True)) as sender:
        node.command("set", target, "--hold-cursors=none")
        node.restart()
        sender.send("job")
        sender.flush()
