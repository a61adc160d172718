"""Finds the last generation that two archive manifests have in common. Does no I/O.

A *generation* is the sequence number of a manifest. The chain of manifests can fork if a cluster's
disks are cloned or rolled back. A *term* is a series of manifests that one process has committed in
a row. It has a random id. A copy of a cluster's disks runs in other processes, so a term never
forks. Two manifests that descend from one term therefore share all generations up to the point
where the first of them left that term.

A manifest lists its terms. A cluster whose manifest is lost still has the key in its metadata, so
the key repeats some of the terms, oldest first and in hexadecimal digits:

    ID/manifests/GENERATION-UNIQUE { "." term id, 8 digits | its last generation }

Both lists are bounded. If a term is left out, the computed common generation may be too low, but is
never too high.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from crc32c import crc32c

from storage.archive import layout
from storage.generated.archive_pb2 import Manifest, Term

TERMS_MAX: Final = 1_000
TERMS_IN_MANIFEST_KEY_MAX: Final = 8
"""The most terms in a manifest's key.

The limit exists because a file name has at most 255 bytes, and the name of a pin (an object that
protects a manifest from deletion) contains the manifest's whole name.
"""

_TERM_IN_KEY_PATTERN: Final = re.compile(r"\.([0-9a-f]{8})([0-9a-f]{1,12})")


class CoordinatorTermHistory:
    """Records the terms in the manifests that one coordinator writes."""

    def __init__(self) -> None:
        self._term_id: int | None = None

    def extend(self, manifest: Manifest, committed_key: str, unique: str) -> str:
        """Record the terms in `manifest`, which succeeds the committed manifest.

        Returns `unique` with the suffix that lists the terms in the manifest's key.
        """
        terms, generation = _merge_terms(committed_key, manifest), manifest.generation
        if not terms or terms[-1].term_id != self._term_id:
            self._term_id = crc32c(unique.encode())
            terms.append(Term(term_id=self._term_id, first_generation=generation))
        terms[-1].last_generation = generation
        del manifest.terms[:]
        manifest.terms.extend(_thin_terms(terms, TERMS_MAX))
        in_key = _thin_terms(terms, TERMS_IN_MANIFEST_KEY_MAX)
        return unique + "".join(f".{term.term_id:08x}{term.last_generation:x}" for term in in_key)


def last_shared_generation(own_key: str, own: Manifest, other_key: str, other: Manifest) -> int:
    """Return the last generation that two manifests are proven to share, or 0.

    Pass an empty manifest for one that is lost.
    """
    own_last_generations = {
        term.term_id: term.last_generation for term in _merge_terms(own_key, own)
    }
    other_terms = _merge_terms(other_key, other)
    return max(
        (
            min(term.last_generation, own_last_generations.get(term.term_id, 0))
            for term in other_terms
        ),
        default=0,
    )


def _merge_terms(key: str, manifest: Manifest) -> list[Term]:
    """Return copies of the terms in the key and in the manifest, oldest first.

    A key that release 0.3.0 wrote lists no terms, and counts as one term.
    """
    terms = {
        stored.term_id: Term.FromString(stored.SerializeToString()) for stored in manifest.terms
    }
    ends = [
        (int(i, 16), int(last, 16))
        for i, last in _TERM_IN_KEY_PATTERN.findall(key.rpartition("/")[2])
    ]
    if key and not ends:
        ends = [(crc32c(key.encode()), layout.generation_of(key) or 0)]
    first = 1
    for term_id, last in ends:
        term = terms.setdefault(term_id, Term(term_id=term_id, first_generation=first))
        term.last_generation, first = last, last + 1
    return sorted(terms.values(), key=lambda term: term.last_generation)


def _thin_terms(terms: Sequence[Term], count: int) -> list[Term]:
    """Return at most `count` terms: the newest term, and the terms that are longest relative to
    their age.

    A crash loop creates many short terms. These must not displace the long terms, because most
    copies of disks are made during a long term.
    """
    end = max(term.last_generation for term in terms) + 1

    def length_for_age(term: Term) -> float:
        return (term.last_generation + 1 - term.first_generation) / (end - term.first_generation)

    return sorted(sorted(terms, key=length_for_age)[-count:], key=lambda term: term.last_generation)
