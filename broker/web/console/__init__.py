"""The console: pages that the broker renders, with one small script for their live parts."""
