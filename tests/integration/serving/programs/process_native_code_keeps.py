import ctypes

from ottla.app.serving import process

process.CLOSE_SECONDS_MAX = 3.0


def freeze(entry):
    return "is stopping" not in entry.msg or ctypes.PyDLL(None).sleep(600)


process.logger.addFilter(freeze)
