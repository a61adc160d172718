async def do_round(housekeeping):
    """Do all work of a `Housekeeping` that is due, in one directory after the other."""
    for directory in housekeeping._directories.all:
        await housekeeping._maintain_directory(directory)
    await housekeeping._write_checkpoints()
    await housekeeping._report_failures()
