import runpy
import sys


def report(event, arguments):
    if event == "compile" and "def __create_fn__" in str(arguments[0])[:30]:
        print("dataclass")
    elif event == "compile" and str(arguments[1]).endswith(".py"):
        print(arguments[1])


sys.addaudithook(report)
import ottla_server

ottla_server.add_to_path()
import ottla_server.container.start
import ottla_server.container.tools

import broker.main

print("node")
import broker.node.launcher

broker.node.launcher.preload_server_modules()
