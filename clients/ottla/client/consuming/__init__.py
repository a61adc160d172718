"""The parts of `Consumer`: fetching, offsets and membership in a group."""
