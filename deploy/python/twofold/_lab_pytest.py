"""Adds the logs of a failed test's labs to pytest's report.

The first lab of a session registers this plugin. An entry point would load libtwofold into every run of pytest, change
its header, and miss a package that is only on PYTHONPATH."""
import sys
import threading
import traceback
from collections.abc import Generator
from types import FrameType
from typing import Any

from ._lab_log import Log

_PLUGIN_NAME = "twofold.lab"
_TITLE = "twofold lab: events and warnings"
_registration = threading.Lock()


def _session_in_stack(pytest: Any, innermost: FrameType) -> Any:
    """pytest has no global state, but it passes the session to the hooks in which all tests and imports run."""
    for frame, _ in traceback.walk_stack(innermost):
        if frame.f_code.co_name in ("pytest_runtestloop", "pytest_collection"):
            session = frame.f_locals.get("session")
            if isinstance(session, pytest.Session):
                return session
    return None


def _find_session(pytest: Any) -> Any:
    """No variable may keep this function's frame. That cycle would keep the test's variables, and its lab, alive."""
    sessions = [_session_in_stack(pytest, frame) for frame in sys._current_frames().values()]
    return next((session for session in sessions if session is not None), None)


def _add_section(report: Any, text: str) -> None:
    if hasattr(report.longrepr, "addsection"):  # as a part of the traceback, it also reaches --junitxml
        report.longrepr.addsection(_TITLE, text)
    else:
        report.sections.append((_TITLE, text))


class _Plugin:
    def __init__(self, pytest: Any) -> None:
        self.logs: list[Log] = []  # of the labs that were open at any time during the current test
        # As a decorator, this would need pytest at import. The first wrapper is the last to see the report.
        pytest.hookimpl(hookwrapper=True, tryfirst=True)(_Plugin.pytest_runtest_makereport)

    def pytest_runtest_makereport(self) -> Generator[None, Any, None]:
        outcome = yield
        if outcome.excinfo is not None:  # from another hook; pluggy warns if a wrapper raises it again
            return
        report = outcome.get_result()
        for log in list(self.logs):
            if report.failed:
                _add_section(report, log.text() or "none")
            if report.when == "teardown" and log.is_closed:
                self.logs.remove(log)


def show_on_failure(log: Log) -> None:
    """Does nothing outside pytest."""
    pytest = sys.modules.get("pytest")
    session = _find_session(pytest) if pytest else None
    if session is None:
        return
    plugins = session.config.pluginmanager
    with _registration:
        if not plugins.has_plugin(_PLUGIN_NAME):
            plugins.register(_Plugin(pytest), _PLUGIN_NAME)
    if plugin := plugins.get_plugin(_PLUGIN_NAME):  # unless `-p no:twofold.lab` has blocked it
        plugin.logs.append(log)
