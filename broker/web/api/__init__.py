"""The HTTP API. Each operation is declared once, and both routes and OpenAPI are made from that."""
