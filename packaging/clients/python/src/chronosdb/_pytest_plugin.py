"""pytest loads this module by itself, through the package's entry point."""

from collections.abc import Iterator

import pytest

from .testing import Server


@pytest.fixture
def chronos() -> Iterator[Server]:
    """A ChronosDB server for this test alone, with `client`, `url`, `advance` and `now`."""
    with Server() as server:
        yield server
