"""The chart's jobs and pods without Kubernetes."""

import json
import re
import subprocess

from ottla_server.kubernetes.release import Release

from broker.server.settings.loading import load_node_settings


class FakeApi:
    """Stands in for ottla_server.kubernetes.api.Api."""

    def __init__(self):
        self.secrets, self.sets, self.claims = {}, {}, []

    def secret(self, name):
        return self.secrets.get(name)

    def store_secret(self, name, data, release):
        self.secrets[name] = self.secrets.get(name, {}) | data

    def stateful_set(self, name):
        return self.sets.get(name)

    def claim_names(self):
        return self.claims


def release_of(resources, name="ottla"):
    (container,) = resources["Job", f"{name}-prepare"]["spec"]["template"]["spec"]["containers"]
    return Release(**json.loads(container["command"][-1]))


def settings_of(resources, name, role, number, secrets, root):
    """Fill the variables and volumes of a pod as the kubelet does."""
    pod = resources["StatefulSet", f"{name}-{role}"]["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    variables = dict(resources["ConfigMap", f"{name}-settings"]["data"])
    fields = {
        "metadata.labels['apps.kubernetes.io/pod-index']": str(number),
        "metadata.name": f"{name}-{role}-{number}",
        "metadata.namespace": "streams",
        "spec.nodeName": "machine-7",
    }
    for entry in container["env"]:
        match entry.get("valueFrom"):
            case {"fieldRef": field}:
                value = fields[field["fieldPath"]]
            case {"secretKeyRef": source}:
                value = secrets[source["name"]][source["key"]].decode()
            case _:
                value = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], entry["value"])
        variables[entry["name"]] = value
    if "command" in container:
        command = [*container["command"][:-1], "/usr/bin/env"]
        lines = subprocess.check_output(command, env=variables, text=True).splitlines()
        variables = dict(line.split("=", 1) for line in lines)
    assert f'"{number}/tls.key"' in json.dumps(pod["volumes"])
    mounted = {
        one["name"]: one["secret"]["secretName"] for one in pod["volumes"] if "secret" in one
    }
    mounted["certificate"] = fields["metadata.name"]  # the sidecar copies this one
    for mount in container["volumeMounts"]:
        folder = root / mount["mountPath"].lstrip("/")
        folder.mkdir(parents=True)
        for key, content in secrets.get(mounted.get(mount["name"]), {}).items():
            (folder / key).write_bytes(content)
            (folder / key).chmod(0o440)
    paths = {key: f"{root}{one}" for key, one in variables.items() if key.endswith("_LOCATION")}
    loaded = load_node_settings("", variables | paths)
    assert {*loaded.unknown_variables} <= {"OTTLA_ADD_USER", "OTTLA_ADD_USER_PASSWORD_FILE"}
    return loaded.settings
