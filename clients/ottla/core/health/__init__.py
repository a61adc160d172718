"""What nodes report about their health, and the rules that evaluate it."""
