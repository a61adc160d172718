"""The fixtures of the web tests, and a page in headless Chromium."""

import shutil

import pytest

from tests.support.http.chromium import FLAGS
from tests.support.http.web_fixtures import cluster, http, topic

__all__ = ["cluster", "http", "topic"]


@pytest.fixture(scope="module")
def expect():
    from playwright.sync_api import expect

    expect.set_options(timeout=30_000)
    return expect


@pytest.fixture(scope="module")
def context(cluster):
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", *(f"--disable-{flag}" for flag in FLAGS)],
        )
        yield browser.new_context(
            base_url=f"http://{cluster.http_address(1)}",
            viewport={"width": 1440, "height": 900},
            timezone_id="Europe/Berlin",
            permissions=["clipboard-read", "clipboard-write"],
        )
        browser.close()


@pytest.fixture
def page(context):
    page, troubles = context.new_page(), []
    page.on("dialog", lambda one: (troubles.append(one.message), one.dismiss()))
    page.on("pageerror", lambda error: troubles.append(str(error)))
    page.on("console", lambda one: "Security Policy" in one.text and troubles.append(one.text))
    yield page
    page.close()
    assert troubles == []
