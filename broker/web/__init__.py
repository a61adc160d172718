"""The web process: a broker's child process that serves the console, HTTP API and schema registry.

README.md describes the layout of this package.
"""
