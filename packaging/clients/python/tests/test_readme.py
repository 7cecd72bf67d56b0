"""Gives the Python of the project's README to pytest, as a reader would."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

README = (Path(__file__).parents[4] / "README.md").read_text()
JOB, WORKFLOW = re.findall(r"```python\n(.+?)```", README, re.DOTALL)


def run_pytest(directory: Path, code: str) -> str:
    (directory / "test_example.py").write_text(code)
    command = [sys.executable, "-m", "pytest", "--quiet"]
    return subprocess.run(
        command, cwd=directory, capture_output=True, text=True, timeout=120, check=False
    ).stdout


@pytest.mark.parametrize("code", [JOB, WORKFLOW], ids=["job", "workflow"])
def test_an_example_passes(tmp_path: Path, code: str) -> None:
    output = run_pytest(tmp_path, code)
    assert output.splitlines()[-1].startswith("1 passed"), output


@pytest.mark.parametrize(
    ("code", "effect"),
    [(JOB, "sent.append(job.data)"), (WORKFLOW, 'print("please pay", run.id)')],
    ids=["job", "workflow"],
)
def test_an_example_fails_with_an_idle_handler(tmp_path: Path, code: str, effect: str) -> None:
    assert "AssertionError" in run_pytest(tmp_path, code.replace(effect, "None"))
