"""The console shows an error once."""

import pytest

from tests.support.http.web import text_of, token_of


@pytest.mark.parametrize("query", ["?edit=retention.ms", "?edit=retention.ms&q=segment", ""])
def test_the_settings_page_shows_an_error_once(http, topic, query):
    url = f"/console/topics/{topic}/settings"
    token = token_of(http.get(f"{url}?edit=retention.ms"))
    form = {"token": token, "action": "change", "name": "retention.ms", "value": "14"}
    assert text_of(http.post(url + query, data=form)).lower().count("add a unit to 14") == 1
