import pytest

from tests.support.browser import browser


@pytest.fixture(scope="module")
def place():
    """Where the browser of a file's tests takes orders."""
    with browser() as found:
        yield found
