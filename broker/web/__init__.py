"""The console and the HTTP API of a broker. README.md has the map."""
