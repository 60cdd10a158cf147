import re
import subprocess
import sys
from importlib.resources import files

from conftest import ROOT


def test_the_examples_of_the_readme_run(node):
    examples = re.findall(r"```python\n(.*?)```", (ROOT / "clients/python/README.md").read_text(), re.DOTALL)
    assert len(examples) == 6
    program = "\n".join(examples).replace("127.0.0.1:4747", node.address)
    done = subprocess.run([sys.executable, "-W", "error", "-c", program], capture_output=True, text=True)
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
