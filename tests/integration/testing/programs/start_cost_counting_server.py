import json
import sys

report, compiled = sys.argv.pop(1), []


def count(event, arguments):
    if event == "compile" and "def __create_fn__" in str(arguments[0])[:30]:
        compiled.append(arguments)
    elif event == "os.fork":
        with open(report, "w") as file:
            json.dump([len(compiled), list(sys.modules)], file)


sys.addaudithook(count)
import ottla_server

ottla_server.main()
