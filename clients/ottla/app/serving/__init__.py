"""Hosts a running application: its process, its status port and its reloading."""
