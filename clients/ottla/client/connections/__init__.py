"""Connects to brokers, and routes requests to leaders and coordinators."""
