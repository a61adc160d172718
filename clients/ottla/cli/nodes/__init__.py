"""The commands that install, start, watch and stop nodes."""
