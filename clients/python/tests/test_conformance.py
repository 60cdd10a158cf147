import os
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest
from conftest import ROOT

KIT = os.environ.get("NETCHAN_CONFORM", ROOT / "target/debug/netchan-conform")
STRICT = [KIT, "client", "--strict", "--timeout", "60"]


@pytest.mark.timeout(900)
@pytest.mark.parametrize("front_end", ["blocking", "asyncio"])
def test_the_conformance_kit_passes(front_end):
    driver = Path(__file__).with_name("conform_driver.py")
    assert subprocess.call([*STRICT, "--", sys.executable, driver, front_end]) == 0


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("front_end", "first_seed"), [("blocking", "0"), ("asyncio", "2")])
def test_seeded_runs_lose_and_double_nothing(front_end, first_seed):
    driver = Path(__file__).with_name("conform_driver.py")
    runs = ["--only", "seeded", "--seed", first_seed, "--seeds", "2", "--jobs", "6"]
    kit = subprocess.run(
        [*STRICT, *runs, "--", sys.executable, driver, front_end], capture_output=True, text=True
    )
    assert "18 passed, 0 failed, 0 skipped" in kit.stdout, kit.stdout


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("bug", "cases", "symptom"),
    [
        ("forgets_written_records", "NC-MIN-005", "expected RECORD, but"),
        ("never_renews", "NC-MIN-006", "expected Working within 3s"),
        ("does_not_resend_answers", "NC-MIN-007 an unsettled", "before Room"),
    ],
)
def test_a_bug_fails_its_strict_cases_and_no_others(bug, cases, symptom, tmp_path):
    driver, report = Path(__file__).with_name("conform_bugs.py"), tmp_path / "report.xml"
    command = [*STRICT, "--only", "strict ", "--junit", report, "--", sys.executable, driver, bug]
    assert subprocess.call(command) == 1
    outcomes = {case.get("name"): case.find("failure") for case in ElementTree.parse(report).iter("testcase")}
    reasons = {name: failure.get("message") for name, failure in outcomes.items() if failure is not None}
    assert set(reasons) == {name for name in outcomes if name.startswith(cases)}
    assert all(symptom in reason for reason in reasons.values()), reasons
