import os
import re
import subprocess
import sys
from importlib.resources import files

import pytest
from conftest import ROOT


@pytest.mark.parametrize(("page", "count"), [("README.md", 1), ("clients/python/README.md", 7)])
def test_the_examples_run_with_the_program_of_the_wheel(node, tmp_path, page, count):
    examples = re.findall(r"```python\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    assert len(examples) == count
    node.kill()  # its port stays reserved
    program = "\n".join(examples).replace("127.0.0.1:4747", node.address)
    command, environment = [sys.executable, "-W", "error", "-c", program], {**os.environ, "PATH": ""}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_package_is_marked_as_typed():
    assert files("netchan").joinpath("py.typed").is_file()


def test_the_core_imports_no_io_clock_or_randomness():
    modules = [file for file in files("netchan.core").iterdir() if file.name.endswith(".py")]
    imported = {
        name for file in modules for name in re.findall(r"(?m)^(?:import|from) (\w+)", file.read_text())
    }
    assert "struct" in imported
    assert not imported & {"asyncio", "os", "random", "secrets", "socket", "ssl", "threading", "time"}
