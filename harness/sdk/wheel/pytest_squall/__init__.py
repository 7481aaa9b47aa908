"""squall's plugin for pytest: the fixture `stack`, and suites named `*.squall.toml` as tests."""

import pytest

from .stack import SquallError, Stack

__all__ = ["SquallError", "Stack"]

# Every pytest of the environment loads this module, also for tests that do not use squall.
if hasattr(pytest, "StashKey"):
    pytest_plugins = ["pytest_squall.plugin"]
else:

    @pytest.fixture(name="stack")
    def _unsupported_stack() -> None:
        pytest.fail(f"squall's fixture `stack` needs pytest 7 or later, not {pytest.__version__}", pytrace=False)
