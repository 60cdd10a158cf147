import subprocess

import pytest

from netchan import Settings, aio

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
