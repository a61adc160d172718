"""Handles `http.base.path`, the URL prefix under which a reverse proxy offers the console and API.

Every broker imports this module at startup, whereas most of this package is loaded on demand.
"""


def without_base(path: str, base: str) -> str:
    """Return `path` without the base path, if it has it.

    Some proxies remove the base path and others pass it on, so both forms are served.
    """
    if path == base or path.startswith(base + "/"):
        return path.removeprefix(base) or "/"
    return path
