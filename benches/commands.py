"""Compares the rates of commands in two builds: python3 benches/commands.py OLD NEW [RECORDS] [ROUNDS]

It first checks that NEW continues from the state that OLD has saved.
"""

import os
import sqlite3
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from statistics import median

COMMANDS = {
    "send": "send plain in.log",
    "send --resume": "send a --resume in.log",
    "recv": "recv a --from earliest --no-follow --output out.log --position at",
    "load": "load a rows.db --key-field id",
    "copy": "copy a b",
}


def netchan(program: Path, folder: Path, words: str) -> bytes:
    settings = {"NETCHAN_DATA_DIR": "data", "NETCHAN_LISTEN": "none", "NETCHAN_CONFIG": "none"}
    return subprocess.check_output(
        [program, "--quiet", *words.split()], cwd=folder, env=os.environ | settings
    )


def run_all(program: Path, folder: Path, ids: range) -> dict[str, float]:
    """Adds lines to the input, and returns each command's records a second."""
    with open(folder / "in.log", "a") as file:
        file.writelines(f'{{"id":{number},"text":"{number:076}"}}\n' for number in ids)
    rates = {}
    for name, words in COMMANDS.items():
        os.sync()
        began = time.perf_counter()
        netchan(program, folder, words)
        rates[name] = len(ids) / (time.perf_counter() - began)
    return rates


def check_continuation(old: Path, new: Path, folder: Path) -> None:
    run_all(old, folder, range(1000))
    with closing(sqlite3.connect(folder / "rows.db", isolation_level=None)) as database:
        database.execute("DELETE FROM a")  # so that rows show which are loaded again
        run_all(new, folder, range(1000, 2000))
        assert database.execute("SELECT count(*) FROM a").fetchone() == (1000,)
    copied = netchan(new, folder, "recv b --from earliest --no-follow")
    assert (folder / "in.log").read_bytes() == (folder / "out.log").read_bytes() == copied


def main(old: Path, new: Path, records: int = 1_000_000, rounds: int = 5) -> None:
    with tempfile.TemporaryDirectory() as folder:
        check_continuation(old, new, Path(folder))
    print("the new build continues from the state of the old one")
    runs: dict[Path, list[dict[str, float]]] = {old: [], new: []}
    for number in range(rounds):
        for program in (new, old) if number % 2 else (old, new):
            with tempfile.TemporaryDirectory() as folder:
                runs[program].append(run_all(program, Path(folder), range(records)))
    for name in COMMANDS:
        before, after = (median(rates[name] for rates in runs[program]) for program in (old, new))
        print(f"{name:14} {before:10,.0f} {after:10,.0f} records/s  {after / before:.2f}")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve(), *map(int, sys.argv[3:]))
