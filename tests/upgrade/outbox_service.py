"""A service with an outbox, for 0.3.0 and later. It responds to each line of its input.

Arguments: the library, the file of SQLite or "bank" for PostgreSQL, the app's name, the topic.
"""

import asyncio
import os
import sys

from ottla.app import App
from ottla.app.relay import publisher, runner
from ottla.app.relay.tables import Tables


def with_django(app, database, topic):
    import django
    from django.conf import settings
    from django.core.management import call_command
    from django.db import transaction

    from ottla.app.django import Outbox

    engine = f"django.db.backends.{'postgresql' if database == 'bank' else 'sqlite3'}"
    databases = {"default": {"ENGINE": engine, "NAME": database}}
    settings.configure(INSTALLED_APPS=["ottla.app.django"], DATABASES=databases)
    django.setup()
    outbox = Outbox(app)
    return {
        "create": lambda: call_command("migrate", verbosity=0),
        "send": transaction.atomic(lambda value: outbox.send(topic, value, key="a")),
    }


def with_sqlalchemy(app, database, topic):
    import sqlalchemy as sql

    from ottla.app.sqlalchemy import Outbox

    driver = "postgresql+psycopg" if database == "bank" else "sqlite"
    engine, metadata = sql.create_engine(f"{driver}:///{database}"), sql.MetaData()
    outbox = Outbox(app, engine, metadata)

    def send(value):
        with engine.begin() as connection:
            outbox.send(connection, topic, value, key="a")

    return {"create": lambda: metadata.create_all(engine), "send": send}


def die_before(step):
    owner = {"commit": publisher.BatchProducer, "delete": Tables}[step]  # 0.3.0 has both here
    setattr(owner, step, lambda *_: os._exit(9))


def main(library, database, name, topic):
    runner.LEASE_SECONDS = 4
    app = App(name)
    declare = with_django if library == "django" else with_sqlalchemy
    with asyncio.Runner() as loop:
        commands = declare(app, database, topic) | {
            "start": lambda: loop.run(app.start(60)),
            "stop": lambda: loop.run(app.stop()),
            "die_before": die_before,
            "source": lambda: runner.__file__,
        }
        for line in sys.stdin:
            command, *arguments = line.split()
            print(commands[command](*arguments), flush=True)  # noqa: T201


if __name__ == "__main__":
    main(*sys.argv[1:])
