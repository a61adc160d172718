"""The options that commands share, and the clients that these options describe."""
