"""Orders, inventory and notifications: three services in one process, with topics between them."""
