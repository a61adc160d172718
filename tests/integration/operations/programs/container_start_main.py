import os
import pathlib

from ottla_server.container import __main__, start, volumes

start._SETTINGS_FOLDERS, volumes.KAFKA_DEFAULT_FOLDERS = (), ()
volumes.OTTLA_VOLUME = pathlib.Path.cwd()
# PATCH
__main__.main("kafka-server-start")
