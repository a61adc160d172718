"""Stores sync results in a link's metadata, because a failover needs them without the source.

After a reversal, the *other link* is the promoted cluster's link.

    note                      content
    findings.KIND             the latest differences, as JSON
    declined.KIND             the marks of what the source has, and this link does not copy
    kept.KIND                 the marks that a reversal has received from the other link

KIND is `rights` or `settings`. A *mark* is a short digest of an ACL or a setting, so it reveals no
names to the other cluster. After a reversal, the new source may lack a local ACL because the ACL
was never copied, or because it was revoked there. The marks distinguish these cases: only a revoked
ACL must be removed.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from controller.metadata.mirror_state import MirrorLink
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.text.typed_json import as_json, from_json
from ottla.protocol.calls.mirror import RIGHTS, SETTINGS, Difference
from ottla.protocol.calls.mirror_switch import LinkPromotion
lazy from broker.mirror.context import MirrorContext

DIGESTS_MAX: Final = 2_000
FINDINGS_LENGTH_MAX: Final = 32 << 10
ATTEMPTS_MAX: Final = 3
METADATA_CATCH_UP_MS: Final = 10_000


def short_digest(*parts: object) -> str:
    """Return a short digest of an ACL or a setting. `parts` are JSON values of a fixed format."""
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:16]


def digests_of_uncopied_entries(link: MirrorLink, kind: str) -> tuple[str, ...]:
    """Return the digests of the ACLs or settings of the source that the link has not copied."""
    return tuple(link.notes.get(f"declined.{kind}", "").split())


def digests_of_kept_local_entries(link: MirrorLink, kind: str) -> set[str]:
    """Return the digests of the local ACLs or settings that a reversed link must not remove."""
    return {*link.notes.get(f"kept.{kind}", "").split()}


def notes_for_digests(kind: str, *, declined: Iterable[str], kept: Iterable[str]) -> dict[str, str]:
    """Return the notes `declined.KIND` and `kept.KIND` with these marks."""
    return {
        f"declined.{kind}": " ".join(sorted(declined)[:DIGESTS_MAX]),
        f"kept.{kind}": " ".join(sorted(kept)[:DIGESTS_MAX]),
    }


def stored_findings(link: MirrorLink, kind: str) -> list[Difference]:
    """Return the differences of this kind that are stored in the link's notes."""
    return [
        *from_json(tuple[Difference, ...], json.loads(link.notes.get(f"findings.{kind}", "[]")))
    ]


def findings_note(kind: str, differences: Sequence[Difference]) -> dict[str, str]:
    text = encode_differences(differences, FINDINGS_LENGTH_MAX) if differences else ""
    return {f"findings.{kind}": text}


def encode_differences(differences: Sequence[Difference], length_max: int) -> str:
    """Return the differences that fit into `length_max` characters, as JSON."""
    texts, length = [], 0
    for difference in differences:
        text = json.dumps(as_json(difference))
        if length + len(text) > length_max // 2:
            text = json.dumps(as_json(replace(difference, names=())))
        if length + len(text) <= length_max:
            texts.append(text)
            length += len(text)
    return f"[{','.join(texts)}]"


def with_reversal_notes(link: MirrorLink, other: LinkPromotion) -> MirrorLink:
    """Return the link with the marks of the other link, and without its own earlier notes."""
    for kind, kept in ((RIGHTS, other.declined_rights), (SETTINGS, other.declined_settings)):
        link = _with_notes(
            link, notes_for_digests(kind, declined=(), kept=kept) | findings_note(kind, ())
        )
    return link


async def store_notes(context: MirrorContext, link: MirrorLink, notes: Mapping[str, str]) -> None:
    """Store the notes if they have changed, unless the link was promoted or reversed since `link`
    was read.

    An empty text deletes a note. Raises ProtocolError.
    """
    for attempt in range(1, ATTEMPTS_MAX + 1):
        stored = context.link(link.name)
        is_overtaken = stored.is_promoted or stored.generation != link.generation
        changed = _with_notes(stored, notes)
        if changed == stored or is_overtaken:
            return
        try:
            await context.admin.put_link(changed)
            return
        except ProtocolError as error:
            if error.code is not ErrorCode.INVALID_UPDATE_VERSION or attempt == ATTEMPTS_MAX:
                raise
        await context.controller.catch_up.wait(METADATA_CATCH_UP_MS)


def _with_notes(link: MirrorLink, notes: Mapping[str, str]) -> MirrorLink:
    merged = {**link.notes, **notes}
    return replace(link, notes={name: text for name, text in merged.items() if text})
