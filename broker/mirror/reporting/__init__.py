"""The status of a link, and the comparison of both clusters."""
