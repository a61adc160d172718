"""Schemas for a `Decoder`, without a cluster."""

from ottla.schemas.state import RegistryState, Version
from ottla.tools.search.schemas import SchemaSource


def guid(number):
    return f"{number:02x}5e8400-e29b-41d4-a716-446655440000"


class Registry(SchemaSource):
    def __init__(self, contents):
        self.log, self.refreshes = [], 0
        for number, content in contents.items():
            self.register(number, content)

    def register(self, number, content):
        version = Version(f"s{number}", 1, number, guid(number), content)
        self.log.append((len(self.log), *RegistryState().version_records(version)[0]))

    def refresh(self, schemas):
        self.refreshes += 1
        schemas.add(schemas.place, b"log", self.log, len(self.log))
        return True
