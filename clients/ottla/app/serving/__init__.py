"""What surrounds a running application: its process, log, metrics, spans and reloading."""
