import os
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import ROOT

KIT = os.environ.get("NETCHAN_CONFORM", ROOT / "target/debug/netchan-conform")


@pytest.mark.timeout(900)
@pytest.mark.parametrize("front_end", ["blocking", "asyncio"])
def test_the_conformance_kit_passes(front_end):
    driver = Path(__file__).with_name("conform_driver.py")
    assert subprocess.call([KIT, "client", "--timeout", "60", "--", sys.executable, driver, front_end]) == 0
