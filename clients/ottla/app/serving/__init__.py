"""What surrounds a running application: its process, status port and reloading."""
