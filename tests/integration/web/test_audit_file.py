"""The console searches all of a broker's audit file."""

import html
import json
import re

from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import text_of


def test_a_search_reaches_every_entry_once_and_notices_a_rotation(tmp_path):
    file, entry = tmp_path / "audit.log", {"api": "DELETE_GROUPS", "resource_type": "GROUP"}
    entry |= {"result": "allowed", "client_id": "x" * 1_000}
    names = [f"rare-{number}" if number % 25 == 0 else "usual" for number in range(3_000)]
    file.write_text("".join(json.dumps(entry | {"resource_name": name}) + "\n" for name in names))
    settings = {"audit.log.file": str(file)}
    with Cluster(brokers=1, settings=settings) as cluster, web.client(cluster) as http:
        urls, found = ["/console/audit?text=group+rare"], []
        for url in urls:
            page = http.get(url).text
            found += re.findall(r"deleted group (rare-\d+)", page)
            urls += map(html.unescape, re.findall(r'href="([^"]*)" rel="next"', page))
        assert found == [name for name in reversed(names) if name != "usual"]
        file.rename(tmp_path / "audit.log.1")
        file.write_bytes((tmp_path / "audit.log.1").read_bytes())
        assert "was rotated" in text_of(http.get(urls[1]))
        assert http.get("/console/audit?before=x").status_code == 422
        web.check_no_errors(cluster)
