"""Merges the inputs of a run into a corpus for `fuzz/run --minimise`: minimise.py PROGRAM CORPUS NEW_INPUTS

libFuzzer measures the inputs, but its own merge has no limit, and would keep thousands of files.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path


def is_generated(path: Path) -> bool:
    return re.fullmatch("[0-9a-f]{40}", path.name) is not None


def measure(program: Path, folders: list[Path]) -> dict[Path, set[str]]:
    """Returns the edges that each input reaches."""
    with tempfile.TemporaryDirectory() as scratch:
        control, merged = Path(scratch, "control"), Path(scratch, "merged")
        merged.mkdir()
        options = ["-set_cover_merge=1", "-use_counters=0", "-timeout=10", f"-artifact_prefix={scratch}/"]
        command = [program, *options, f"-merge_control_file={control}", merged, *folders]
        subprocess.run(command, check=True, capture_output=True)
        count, _, *lines = control.read_text().splitlines()
    inputs = [Path(line) for line in lines[: int(count)]]
    rows = (line.split() for line in lines if line.startswith("FT "))
    edges = {inputs[int(index)]: set(map(sys.intern, reached)) for _, index, *reached in rows}
    for path in inputs:
        if path not in edges:
            sys.exit(f"{path} makes its target fail; the corpus is unchanged")
    return edges


def minimise(program: Path, corpus: Path, new_inputs: Path) -> None:
    edges = measure(program, [corpus, new_inputs])
    old = [path for path in corpus.iterdir() if is_generated(path)]
    named = [path for path in edges if path.parent == corpus and not is_generated(path)]
    reachable = set().union(*edges.values())
    missing = reachable.difference(*(edges[path] for path in named))
    limit = max(int(os.environ.get("KEEP", "32")), len(old))
    # A tie goes to an input that the corpus has already, so that few files change.
    candidates = sorted(edges, key=lambda path: (path.parent != corpus, path.stat().st_size, path))
    chosen: list[Path] = []
    while missing and len(chosen) < limit:
        chosen.append(max(candidates, key=lambda path: len(edges[path] & missing)))
        missing -= edges[chosen[-1]]
    for path in old:
        if path not in chosen:
            shutil.move(path, new_inputs / path.name)
    for path in chosen:
        if path.parent != corpus:
            shutil.copy(path, corpus)
    reach = f"{len(reachable - missing)} of the {len(reachable)} edges found"
    print(f"{corpus.name}: {len(named)} named and {len(chosen)} generated inputs reach {reach}")


if __name__ == "__main__":
    minimise(*map(Path, sys.argv[1:]))
