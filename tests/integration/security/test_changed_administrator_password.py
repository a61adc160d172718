from __future__ import annotations

import json

from ottla.client import Admin
from ottla.tools.local.cluster import LocalCluster
from tests.support.cluster.shell import User, first_port


def test_up_starts_the_brokers_and_names_the_file_with_the_outdated_password(tmp_path):
    user, clients, password = User(tmp_path), tmp_path / ".ottla/clients", 'new"one'
    started = user.well("up", "--detach", "--secure", "--brokers", "1", "--port", first_port(1))
    try:
        assert "as admin, with the password in .ottla/clients/admin.password" in started.output
        cluster = LocalCluster.load(tmp_path / ".ottla")
        with Admin(cluster.plan.bootstrap, security=cluster.security) as admin:
            admin.set_password("admin", password)
        user.well("down")
        assert "into .ottla/clients/admin.password" in user.well("up", "--detach").error
        (clients / "admin.password").write_text(password)
        assert "admin" in user.well("user", "list").output
        user.well("down")
        assert "password" not in user.well("up", "--detach").error
        assert json.loads((clients / "python.json").read_text())["sasl.password"] == password
        assert r'password="new\\"one";' in (clients / "java.properties").read_text()
    finally:
        user.well("down", "--delete")
