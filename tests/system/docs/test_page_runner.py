"""The page runner rejects pages that contain a deliberate mistake."""

import pytest

from tests.system.docs.page import PageError
from tests.system.docs.page_runner import run_page

pytestmark = [pytest.mark.ci, pytest.mark.release]

# The text of a page, and a pattern for the error.
MISTAKES = {
    "failing-command": ("    false\n", "exited with 1"),
    "failing-command-before-another": ("    false\n    true\n", "exited with 1"),
    "http-error": (
        "<!-- run: make run -->\n\n    curl -X PUT http://127.0.0.1:8500/v1/nope\n",
        "`curl .* exited with 22",
    ),
    "different-output": ("    echo yes    # prints no\n", "not 'no'"),
    "server-exits": ("    make run ARGS=-nope\n", "exited with status"),
    "unknown-placeholder": ("    echo <SecretID>\n", "<SecretID>"),
    "unknown-setting": (
        '```json\n{"server": true, "acl": {"enable": true}}\n```\n',
        "rollcall failed",
    ),
    "insecure-configuration": ('```json\n{"client_addr": "0.0.0.0"}\n```\n', "rollcall failed"),
    "invalid-c": ("```c\nrollcall_regster(c);\n```\n", "gcc failed"),
}


@pytest.mark.parametrize(("text", "error"), MISTAKES.values(), ids=MISTAKES)
def test_mistake_is_reported(binary, text, error):
    with pytest.raises(PageError, match=error):
        if reason := run_page(binary, "example", text):
            pytest.skip(reason)
