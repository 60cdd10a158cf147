import os
import subprocess
import time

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


def test_each_token_of_a_text_is_tried(tmp_path):
    wrong = [TOKEN.replace("A", letter) for letter in "BC"]
    with netchan.Node(tmp_path, listen="127.0.0.1:0", token=TOKEN) as node:
        with netchan.Sender(f"{node.address}/a", token="\n".join([*wrong, TOKEN])) as sender:
            sender.append(["one"])
        with pytest.raises(netchan.Refused, match="AUTH_FAILED"):
            netchan.Sender(f"{node.address}/a", token="\n".join(wrong))


@pytest.mark.parametrize("by_variable", [False, True])
def test_a_node_and_its_sender_follow_their_token_file(tmp_path, monkeypatch, by_variable):
    file = tmp_path / "token"
    file.write_text(TOKEN)
    options = {} if by_variable else {"token_file": file}
    if by_variable:
        monkeypatch.setenv("NETCHAN_TOKEN_FILE", str(file))
    with (
        netchan.Node(tmp_path / "data", listen="127.0.0.1:0", **options) as node,
        netchan.Sender(f"{node.address}/a", **options) as sender,
    ):
        sender.append(["before"])
        file.write_text(TOKEN.replace("A", "B"))
        deadline = time.monotonic() + 60
        while accepts(node, TOKEN):
            assert time.monotonic() < deadline
            time.sleep(0.1)
        sender.append(["after"], timeout=60)


def accepts(node, token):
    try:
        netchan.Sender(f"{node.address}/a", token=token).close()
    except netchan.Refused:
        return False
    return True
