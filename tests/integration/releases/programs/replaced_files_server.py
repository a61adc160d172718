import sys

sys.path += [sys.argv.pop(1), sys.argv.pop(1)]
import ottla_server

ottla_server.main()
