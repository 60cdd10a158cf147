import os
import subprocess

import pytest

import netchan
from netchan._token import tokens_in

TOKEN = "netchan_" + "A" * 43


@pytest.mark.parametrize("by_file", [False, True])
def test_a_comment_is_no_part_of_a_token(tmp_path, by_file):
    text, file = f"\ufeff# Ansible managed\r\n\r\n {TOKEN} # for web1\r\n", tmp_path / "token"
    file.write_bytes(text.encode())
    options = {"flags": ["--token-file", str(file)]} if by_file else {"token": text}
    with netchan.Node(tmp_path / "data", listen="127.0.0.1:0", **options) as node:
        for token in text, TOKEN:
            netchan.Sender(f"{node.address}/a", token=token).close()
        with pytest.raises(netchan.Refused):
            netchan.Sender(f"{node.address}/a", token=b"# Ansible managed")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("# Ansible managed\n", "only a comment"),
        (f"#{TOKEN}", "only a comment"),
        (f"production\n{TOKEN}", "line 1"),
        (f"production\n# {TOKEN}", "line 1"),
        (f"# a\nTOKEN={TOKEN}", "line 2"),
        (f"{TOKEN}\n{TOKEN.lower()}", "several tokens"),
    ],
)
def test_an_unclear_token_is_refused(tmp_path, text, cause):
    with pytest.raises(ValueError, match=cause):
        netchan.Node(tmp_path, token=text)


def test_a_passphrase_keeps_its_meaning(tmp_path):
    for text in "#s3cret", "a # b", "one\ntwo":
        assert tokens_in(f"{text}\n") == [text]
    file = tmp_path / "token"
    file.write_text("# old\nthe passphrase\n")
    assert tokens_in(file.read_text()) == ["the passphrase"]
    subprocess.run([os.environ["NETCHAN"], "token", "--file", file], check=True)
    assert tokens_in(file.read_text()) == file.read_text().splitlines()[1:]
