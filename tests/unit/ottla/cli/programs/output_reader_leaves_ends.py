import os

import typer

from ottla.cli.terminal import output

app = typer.Typer()


@app.command()
def go():
    while True:
        if os.environ["CALL"] == "write":
            output.write(b"x" * 1_000_000)
        else:
            output.say("x" * 1_000_000)
        output.flush()


app()
