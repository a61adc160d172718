"""The HTTP listener of a node: its server, and the routes for probes and for Prometheus.

server.py      accepts connections, with or without TLS
connection.py  uvicorn's protocol, with a limit on every wait
needs.py       which routes need a confirmation that the broker is current
app.py         the Starlette application; it passes the paths of a `WebSiteApp` on to site/

The *site* is the web console, the HTTP API and the schema registry together. A broker is *current*
if other nodes confirm that it has not been replaced, so that its metadata can be trusted.
"""
