"""What the commands, the console and `ottla.testing` do with a cluster. Not a public package."""
