"""The loops that read every record or batch header, compiled if possible.

- `batches.py`: the loops, in ordinary Python
- `batches.pxd`: their C types, with which Cython compiles the same file
- `binary.py`: the name of the compiled module
- `records.py`: joins the loop over records with the general parsers

Other packages use `loops`. It is the compiled module if one was built from exactly this source, and
batches.py otherwise. Both forms return the same results, so a cluster may mix them.
"""

from __future__ import annotations

import os
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, Final

from storage.loops.binary import module_name

INTERPRETED_VARIABLE: Final = "OTTLA_INTERPRETED"
_NO_BINARY: Final = (
    "no binary was built from this source; 'make compile' or an installation with "
    "OTTLA_COMPILE=required builds one, or shows why that fails"
)


def is_binary_turned_off() -> bool:
    """Whether OTTLA_INTERPRETED has any value that does not mean "no"."""
    return os.environ.get(INTERPRETED_VARIABLE, "").lower() not in ("", "0", "false", "no", "off")


def _load() -> tuple[ModuleType, str]:
    """Return the loops, and the description of their form."""
    if is_binary_turned_off():
        reason = f"{INTERPRETED_VARIABLE} is set"
    else:
        try:
            return import_module(f"{__name__}.{module_name(os.path.dirname(__file__))}"), "compiled"
        except ModuleNotFoundError:
            reason = _NO_BINARY
        except (ImportError, OSError) as error:
            reason = f"the binary cannot be loaded: {error}"
    return import_module(f"{__name__}.batches"), f"interpreted ({reason})"


if TYPE_CHECKING:
    from storage.loops import batches

    loops = batches
    FORM: str
else:
    loops, FORM = _load()
