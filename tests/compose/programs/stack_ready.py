import socket
import sys

node = socket.create_connection(("127.0.0.1", 9404), timeout=3)
node.sendall(b"GET /health/ready HTTP/1.1\r\nHost: 127.0.0.1:9404\r\n\r\n")
status = node.makefile().readline()
sys.exit(None if status.startswith("HTTP/1.1 200 ") else status)
