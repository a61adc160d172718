"""The node's side of the console and the HTTP API. broker/web/README.md describes both sides.

lazy.py      loads the rest at the first request
site.py      checks a request, finds its user, and passes it to the web process
process.py   starts the web process, and exchanges the frames of messages.py with it
views.py     serves the calls of that process, with the rights of the request's user
proxies.py, base_path.py          find the client's address and URL behind a reverse proxy
logins.py, sessions.py            authenticate the user
sign_on.py, openid.py             authenticate the user through an OpenID provider
history.py, samples.py, logs.py   combine the reports of all brokers

The *web process* is a child process of the node that renders pages and responses. It makes calls
back to the node for all data.
"""
