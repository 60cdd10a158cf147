import os
import re
import subprocess
import sys
from importlib.resources import files

import pytest
from conftest import ROOT, background, fill, numbers, payloads, read, until

import netchan


@pytest.mark.parametrize(("page", "count"), [("README.md", 1), ("clients/python/README.md", 10)])
def test_the_examples_run_with_the_program_of_the_wheel(node, tmp_path, page, count):
    examples = re.findall(r"```python\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    assert len(examples) == count
    node.kill()  # its port stays reserved
    program = "\n".join(examples).replace("127.0.0.1:4747", node.address)
    command, environment = [sys.executable, "-W", "error", "-c", program], {**os.environ, "PATH": ""}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_service_of_the_guide_repeats_no_job_after_sigterm(tmp_path):
    guide, data = (ROOT / "clients/python/README.md").read_text(), tmp_path / "data"
    service = re.search(r"```python\n(import signal.*?)```", guide, re.DOTALL)[1]
    service = service.replace("receipts.append", "print(flush=True); time.sleep(0.2); receipts.append")
    with netchan.Node(data) as node:
        fill("payments", numbers(1000), node=node)
    command = [sys.executable, "-c", f"import netchan, time\n{service}\nserve()"]
    for _ in range(3):
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE) as process:
            process.stdout.readline()
            process.terminate()
            assert process.wait() == 0
    with netchan.Node(data) as node:
        done = payloads(read("receipts", node=node))
    assert len(set(done)) == len(done) >= 3


def test_the_loop_of_the_guide_commits_past_records_that_do_not_match(node, target):
    guide, names = (ROOT / "clients/python/README.md").read_text(), {"netchan": netchan}
    exec(re.search(r"```python\n(def follow.*?)```", guide, re.DOTALL)[1], names)
    fill(target, numbers(777))
    with netchan.Receiver(target, start="earliest", filter="key == 'rare'", cursor="c") as receiver:
        following = background(names["follow"], receiver)
        until(lambda: '"offset":777' in str(node.command("cursor", "ls", target, "--json")))
        fill(target, [], seal=True)
        following.result()


def test_the_package_is_marked_as_typed():
    assert files("netchan").joinpath("py.typed").is_file()


def test_the_core_imports_no_io_clock_or_randomness():
    modules = [file for file in files("netchan.core").iterdir() if file.name.endswith(".py")]
    imported = {
        name for file in modules for name in re.findall(r"(?m)^(?:import|from) (\w+)", file.read_text())
    }
    assert "struct" in imported
    assert not imported & {"asyncio", "os", "random", "secrets", "socket", "ssl", "threading", "time"}
