"""Patterns of channel names (spec/18-patterns.md)."""

import re
from fnmatch import fnmatchcase

from .fields import encode_text

_PATTERN = re.compile(r"([^\s\x00-\x1f\x7f-\x9f@:#]+)(@[0-9*]+)?")


class Pattern:
    def __init__(self, text: str) -> None:
        match, levels = _PATTERN.fullmatch(text), text.split("/")
        if (
            not match
            or {"", ".", ".."} & set(match[1].split("/"))
            or any("**" in level and level != "**" for level in levels)
            or "**/**" in text
        ):
            raise ValueError(f"{text!r} is not a pattern; use one like 'logs/*' or 'logs/**'")
        self.encoded = encode_text(text, "a pattern", 255)
        # A cursor of this name marks a run in which no channel matched (NC-PAT-028).
        self.placeholder = match[1].replace("*", "_") + (match[2] or "").replace("*", "").removesuffix("@")
        self._levels = [re.sub(r"[?\[]", r"[\g<0>]", level) for level in levels]

    def matches(self, name: str) -> bool:
        levels = name.split("/")
        reached = {0}  # the numbers of levels that the pattern so far can cover
        for part in self._levels:
            if part == "**":
                reached = set(range(min(reached), len(levels) + 1))
            else:
                reached = {at + 1 for at in reached if at < len(levels) and fnmatchcase(levels[at], part)}
            if not reached:
                return False
        return len(levels) in reached
