"""A token that is given as text, which is often all of a token file (docs/access.md)."""

import hashlib
import re

_GENERATED = r"(?<![\w-])netchan_[A-Za-z0-9_-]{43}(?![\w-])"
_TOKEN_LINE = re.compile(rf"\s*({_GENERATED})\s*(#.*)?")
_COMMENT = re.compile(rf"\s*#([#=*-]*(\s|$)|\S*{_GENERATED})")


def tokens_in(text: str) -> list[str]:
    """Return at least one token, or raise `ValueError`. No message quotes the text."""
    numbered = enumerate(re.split(r"\r\n?|\n", text.removeprefix("\ufeff")), 1)
    filled = {number: line for number, line in numbered if line.strip()}
    lines = {number: line for number, line in filled.items() if not _COMMENT.match(line)}
    if not lines:
        raise ValueError("the token is empty, or only a comment")
    if not re.search(_GENERATED, text):
        if lines == filled:
            return [text.strip()]
        first, *others = (line.strip() for line in lines.values())
        if not others and not first.startswith("#"):
            return [first]
    generated = {number: match[1] for number, line in lines.items() if (match := _TOKEN_LINE.fullmatch(line))}
    for number, line in lines.items():
        if number not in generated and not any(_replaces(token, line) for token in generated.values()):
            raise ValueError(f"line {number} of the token is neither a generated token nor a `# ` comment")
    return list(dict.fromkeys((lines | generated).values()))


def _replaces(token: str, passphrase: str) -> bool:
    return hashlib.sha256((token[16:] + passphrase).encode()).hexdigest().startswith(token[8:16])
