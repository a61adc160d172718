"""The facts that `ottla doctor` observes, and its findings, with a module per subject. Pure."""
