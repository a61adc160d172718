"""Authentication and authorization of clients. This package does not import the handlers."""
