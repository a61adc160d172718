"""The types of entities to which quotas apply, with the names that AlterClientQuotas uses."""

from __future__ import annotations

from typing import Final

USER: Final = "user"
CLIENT_ID: Final = "client-id"
IP: Final = "ip"
QUOTA_TYPES: Final = (USER, CLIENT_ID, IP)
