"""Where the audit log is written."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass, replace

from controller.metadata.state import INTERNAL_TOPICS
from ottla.core.identifiers import AUDIT_TOPIC, topic_name_fault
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
        AUDIT_TOPIC,
        "The topic for the audit log. Brokers create it when they need it. Empty: no topic. The "
        "default applies from metadata.version 33 on, unless audit.log.file is set, and has only "
        "changes. A topic that is set here also has refusals.",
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

    def in_effect(self, given: Container[str]) -> AuditSettings:
        """Return these settings with None as the topic if no topic is written.

        `given` has the names of the settings that were set explicitly.
        """
        has_default_topic = self.topic == AUDIT_TOPIC and "audit.log.topic" not in given
        has_only_file = self.file is not None and has_default_topic
        return replace(self, topic=None) if has_only_file or self.topic == "" else self

    def records_only_changes(self, given: Container[str]) -> bool:
        """Return whether the default audit log applies (history.py)."""
        asks_for_more = "audit.log.topic" in given or self.logins or self.http_reads
        return self.topic == AUDIT_TOPIC and self.file is None and not asks_for_more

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
