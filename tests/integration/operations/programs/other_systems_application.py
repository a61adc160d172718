from ottla.app import App

app = App("echo")


@app.listener("questions")
async def show(text: str) -> None:
    print(text, flush=True)
