"""The path under which a proxy offers the site (http.base.path). Every broker loads this."""


def without_base(path: str, base: str) -> str:
    """Return `path` without the base path, if it has it.

    Some proxies remove the base path and others pass it on, so both forms are served.
    """
    if path == base or path.startswith(base + "/"):
        return path.removeprefix(base) or "/"
    return path
