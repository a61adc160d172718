"""Where the audit log is written."""

from __future__ import annotations

from dataclasses import dataclass

from controller.metadata.state import INTERNAL_TOPICS
from ottla.core.identifiers import topic_name_fault
from storage.process.setting_fields import setting


@dataclass(frozen=True, slots=True)
class AuditSettings:
    """The audit log. Its file rotates like that of the process log."""

    file: str | None = setting(
        "audit.log.file",
        None,
        "The file for the audit log: refused requests, and changes of users, rights, settings, "
        "quotas and topics. Without a value: no file.",
    )
    file_bytes_max: int = setting(
        "audit.log.file.max.bytes",
        104_857_600,
        "The size at which the audit file is closed and a new one is begun.",
        minimum=4096,
        needs="audit.log.file",
    )
    files_kept: int = setting(
        "audit.log.file.backups",
        10,
        "How many older audit files are kept.",
        minimum=1,
        maximum=1000,
        needs="audit.log.file",
    )
    topic: str | None = setting(
        "audit.log.topic",
        None,
        "The topic for the audit log. Brokers create it when they need it. Without a value: no "
        "topic.",
    )
    logins: bool = setting(
        "audit.log.logins",
        False,
        "Also write successful logins to the audit log.",
    )
    http_reads: bool = setting(
        "audit.log.http.reads",
        False,
        "Also write to the audit log what users read in the console and the HTTP API.",
        needs="http.listener",
    )

    def fault(self) -> str | None:
        """Return why these settings cannot be used, in one sentence, or None if they can."""
        if (self.logins or self.http_reads) and self.file is None and self.topic is None:
            name = "audit.log.logins" if self.logins else "audit.log.http.reads"
            return (
                f"{name} is true, but there is no audit log; set audit.log.file or audit.log.topic"
            )
        if self.topic is None:
            return None
        if self.topic in INTERNAL_TOPICS:
            return f"audit.log.topic: {self.topic} belongs to the brokers; choose another name"
        fault = topic_name_fault(self.topic)
        return None if fault is None else f"audit.log.topic: {fault}"
