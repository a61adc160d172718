"""Assembles a broker from the lower packages, and collects the settings of all of them."""
