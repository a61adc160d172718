"""The console's Mirrors page follows a live link."""

import re

from ottla.protocol.calls.mirror import LinkRequest
from tests.support.http import web
from tests.support.mirror.pair import two_clusters
from tests.support.waiting import attempts


def test_the_page_follows_a_link_that_copies_is_paused_and_loses_its_source():
    with two_clusters() as pair, pair.target.admin() as admin, web.client(pair.target) as http:

        def wait_for(pattern):
            for _ in attempts(pattern):
                page = http.get("/console/mirrors")
                assert page.status_code == 200, web.text_of(page)
                if re.search(pattern, web.text_of(page)):
                    return

        wait_for("copies no other cluster")
        with pair.source.admin() as source_admin:
            source_admin.create_topic("orders", 2)
        pair.source.observer.write("orders", "abc")
        admin.create_mirror(LinkRequest(name="old", bootstrap=pair.source.bootstrap))
        wait_for(r"100 % Lag in records0 .* orders mirroring 2 0 0 s")

        missing = http.get("/console/mirrors?link=new")
        assert missing.status_code == 404
        assert "no mirror link 'new'" in web.text_of(missing)

        admin.pause_mirror("old")
        pair.source.observer.write("orders", "de")
        wait_for("Lag in recordsunknown .* orders paused")
        admin.resume_mirror("old")
        pair.wait_copied("orders")
        wait_for("Lag in records0 ")

        pair.source.kill(1)
        wait_for("Lag in recordsunknown .* They are unknown at the moment")
        web.check_no_errors(pair.target)
