"""Names the compiled form of batches.py after a hash of its source.

The name is part of the file's name and of its entry point. So a binary of any other source is never
loaded, and a new build never overwrites a file that a running node has mapped.

The build runs this file before Ottla is installed, so it imports only the standard library.
"""

from __future__ import annotations

import hashlib
import os
from typing import Final

SOURCE_FILES: Final = ("batches.py", "batches.pxd")
MODULE_PREFIX: Final = "batches_"


def module_name(folder: str) -> str:
    """Return the name of the module that the source in `folder` compiles to. Raises OSError."""
    digest = hashlib.sha256()
    for name in SOURCE_FILES:
        with open(os.path.join(folder, name), "rb") as file:
            digest.update(file.read())
    return MODULE_PREFIX + digest.hexdigest()[:16]
