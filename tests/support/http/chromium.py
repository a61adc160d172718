"""What the tests in headless Chromium share."""

FLAGS = ("gpu", "quic", "background-networking", "component-update", "sync")
PHONE_WIDTH_MAX = 736
"""The widest screen, in pixels, that gets the layout for phones."""


def check_usable(page):
    """axe finds nothing for screen readers or contrast, and nothing is wider than the screen."""
    from axe_playwright_python.sync_playwright import Axe

    if page.evaluate("window.axe === undefined"):
        page.evaluate(Axe().axe_script + "; null")
    found = page.evaluate(
        """async () => (await axe.run({resultTypes: ["violations"]}))
            .violations.map(one => [one.id, one.nodes[0].html])"""
    )
    assert found == [], found
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    outside = page.evaluate(
        """[...document.querySelectorAll("form :is(button, input, select, textarea), .edited th")]
            .filter(one => one.checkVisibility())
            .filter(one => {
                const {left, right} = one.getBoundingClientRect();
                return left < 0 || right > innerWidth;
            })
            .map(one => one.outerHTML)"""
    )
    assert outside == [], outside
    if page.viewport_size["width"] <= PHONE_WIDTH_MAX:
        check_nothing_is_cut(page)


def check_nothing_is_cut(page):
    """Check that nothing scrolls sideways, and that no cell is narrower than its text."""
    cut = page.evaluate(
        """[...document.querySelectorAll("html, .table, tbody :is(th, td), .figures dd")]
            .filter(one => one.scrollWidth > one.clientWidth + 1)
            .map(one => one.innerText.slice(0, 80))"""
    )
    assert cut == [], cut
