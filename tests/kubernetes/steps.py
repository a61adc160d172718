"""The steps of the campaign. They follow docs/deploy/kubernetes.md and docs/operate/upgrading.md.

The steps between `install` and `delete_namespace` need only `install`, unless they name another.
"""

import json
import shutil
import time

from deploy.helm.render import CHART, HELM, KUSTOMIZE
from tests.kubernetes.namespace import HERE, STATE, eventually, is_ready, run
from tests.upgrade.releases import RELEASES

RELEASE = RELEASES[-1]
VALUES = ("-f", HELM / "small.yaml", "-f", HERE / "values.yaml")
WATCH_SECONDS = 45
"""How long a step watches that something does not happen. Longer than probes and the DNS cache."""
ARCHIVE_CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: archive}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""


def _brokers(space):
    return {one["broker"]: one for one in json.loads(space.ottla("broker list --json"))}


def _secrets(space):
    found = space.get("secrets -l app.kubernetes.io/name=ottla")
    assert found
    return {name: one["data"] for name, one in found.items()}


def _write_briefly(space, *bootstrap):
    with space.writing(*bootstrap):
        time.sleep(5)


def install(space):
    space.create()
    space.kubectl("label --overwrite node/node topology.kubernetes.io/zone=north")
    space.kubectl("create -f -", text=ARCHIVE_CLAIM)
    space.kubectl("create secret generic passwords --from-literal=SHOP_PASSWORD=only-for-this-test")
    space.helm("install ottla --wait", CHART, *VALUES)
    space.wait_ready()
    space.start_client()
    _write_briefly(space)
    _write_briefly(space, "outside.test:31090")
    space.check_foreign_client()
    assert [one["rack"] for one in _brokers(space).values()] == ["north"] * 3
    assert "shop" in space.ottla("user list")
    assert "names-value" in space.ottla("schema list")
    space.ottla("backup create first")
    space.ottla("doctor --production")


def _replace_all_pods(space, change):
    pods, secrets = space.pod_ids(), _secrets(space)
    with space.writing():
        change()
        space.wait_ready()
        time.sleep(15)  # leaderships return to the last broker
    assert not pods & space.pod_ids()
    assert _secrets(space) == secrets


def update(space):
    setting = rf"settings.connections\.max\.idle\.ms={int(time.time())}"
    _replace_all_pods(space, lambda: space.upgrade(setting))


def rollback(space):
    """Directly after `update`."""
    _replace_all_pods(space, lambda: space.helm("rollback ottla"))


def update_with_a_broker_down(space):
    with space.writing():
        with space.without_new_pods():
            space.kubectl("delete pod ottla-broker-1")
            space.kubectl("rollout restart statefulset/ottla-broker")
            eventually(
                lambda: "delays its stop" in space.kubectl("logs ottla-broker-3"), "the hook"
            )
            time.sleep(WATCH_SECONDS)
            assert _brokers(space).keys() == {2, 3}
        space.wait_ready()


def _lose_volume(space, pod):
    def volume():
        return space.get("pvc")[f"data-{pod}"]["spec"]["volumeName"]

    lost = volume()
    with space.writing():
        space.kubectl(f"delete pvc data-{pod} --wait=false")
        space.kubectl(f"delete pod {pod} --now")
        space.wait_ready()
    assert volume() != lost


def lost_broker_volume(space):
    _lose_volume(space, "ottla-broker-2")
    broker = _brokers(space)[2]
    assert broker["in_sync"] == broker["replicas"] > 0


def lost_controller_volume(space):
    _lose_volume(space, "ottla-controller-102")
    with space.writing():
        with space.without_new_pods():  # the majority needs the new voter
            space.kubectl("delete pod ottla-controller-101")
            space.ottla(f"topic create created-{int(time.time())} --partitions 1")
        space.wait_ready()


def no_quorum(space):
    with space.writing():
        with space.without_new_pods():
            space.kubectl("delete pod ottla-controller-101 ottla-controller-102 --now")
            time.sleep(WATCH_SECONDS)
            ready = {name for name, pod in space.nodes().items() if is_ready(pod)}
            assert ready == {f"ottla-broker-{number}" for number in (1, 2, 3)}
            assert "orders" in space.ottla("topic list")  # a new client
        space.wait_ready()


def grow(space):
    pods = space.pod_ids()
    with space.writing():
        space.upgrade("brokers.replicas=4")
        space.wait_ready()
        eventually(lambda: _brokers(space)[4]["leads"], "the cluster fills broker 4")
    assert pods < space.pod_ids()


def shrink(space):
    """After `grow`."""
    pods = space.pod_ids()
    with space.writing():
        refusal = space.kubectl("scale statefulset/ottla-broker --replicas=3", is_refused=True)
        assert "brokers.replicas" in refusal, refusal
        refusal = space.upgrade("brokers.replicas=3", is_refused=True)
        assert "ottla broker drain 4" in refusal, refusal
        assert space.pod_ids() == pods
        space.ottla("broker drain 4")
        space.upgrade("brokers.replicas=3")
        space.wait_ready()
        space.ottla("broker unregister 4")
        space.kubectl("delete pvc data-ottla-broker-4")
    assert space.pod_ids() < pods


def larger_volume(space):
    """Local volumes do not grow, so this shows only that Kubernetes accepts each command.

    Before `update_with_a_broker_down`: pods restart if they lose its annotation."""
    pods = space.pod_ids()
    with space.writing():
        assert "A larger volume" in space.upgrade("brokers.storage.size=3Gi", is_refused=True)
        claims = " ".join(f"data-ottla-broker-{number}" for number in (1, 2, 3))
        space.kubectl(
            f"patch pvc {claims} -p", '{"spec":{"resources":{"requests":{"storage":"3Gi"}}}}'
        )
        space.kubectl("delete statefulset ottla-broker --cascade=orphan")
        space.upgrade("brokers.storage.size=3Gi")
        space.wait_ready()
    assert space.pod_ids() == pods


def renew_certificates(space):
    def renewals():
        return space.kubectl("logs ottla-broker-1").count("use the new certificate for nodes")

    before = renewals()
    with space.writing():
        space.kubectl("delete secret ottla-broker-1")
        space.kubectl("create job renew-now --from=cronjob/ottla-renew")
        eventually(lambda: renewals() > before, "the new certificate")
        space.kubectl("delete job renew-now")


def second_release(space):
    values = "image.tag=present,brokers.replicas=1,controllers.replicas=1,security.enabled=false"
    with space.writing():
        space.helm("install other --wait", CHART, "-f", HELM / "small.yaml", "--set", values)
        assert "orders" not in space.kubectl("exec deployment/other-admin -- ottla topic list")
        space.check_foreign_client("other:9092", logs_in=False)
        space.helm("uninstall other")
        space.wait_ready()


def reinstall(space):
    secrets = _secrets(space)
    space.kubectl("scale statefulset/ottla-broker --replicas=0")
    space.wait_ready()
    space.helm("uninstall ottla")
    eventually(lambda: not space.nodes(), "the end of all pods")
    space.helm("install ottla", CHART, *VALUES)
    space.wait_ready()
    assert _secrets(space) == secrets
    _write_briefly(space)


def delete_namespace(space):
    """It takes far less than `stopWaitSeconds`, although a stop hook waits already."""
    with space.without_new_pods():
        space.kubectl("delete pod ottla-broker-1")
        space.kubectl("delete pod ottla-broker-2 --wait=false")
        eventually(lambda: "delays its stop" in space.kubectl("logs ottla-broker-2"), "the hook")
        space.kubectl("delete --timeout=900s namespace", space.name)


def _apply_overlay(space, folder, base, tag):
    """The user's overlay is `small` on another base, with another image."""
    text = (folder / "small/kustomization.yaml").read_text("utf-8").replace("../base", f"../{base}")
    (folder / "own").mkdir(exist_ok=True)
    (folder / "own/kustomization.yaml").write_text(
        f"{text}images: [{{name: ottla, newTag: {tag}}}]\n"
    )
    space.kubectl("apply -k", folder / "own")
    space.wait_ready()


def kustomize(space):
    """`base` and `secure`, each as a new cluster. It needs no other step."""
    folder = shutil.copytree(KUSTOMIZE, STATE / "present", dirs_exist_ok=True)
    for base in ("base", "secure"):
        space.create()
        run(folder / "certificates.sh", space.name, folder / "certs")
        if base == "secure":
            run(folder / "secure/secrets.sh", space.name, folder / "listener-certs")
        _apply_overlay(space, folder, base, "present")
        if base == "secure":
            space.start_client()
            space.check_foreign_client()
        else:
            space.check_foreign_client(pod="ottla-broker-1", logs_in=False)
        space.kubectl("delete --timeout=900s namespace", space.name)


def install_released(space):
    run(HERE / "node.sh", "image", "released", RELEASE)
    run("git", "archive", "-o", STATE / "released.tar", f"{RELEASE}:deploy/kubernetes")
    folder = STATE / "released"
    folder.mkdir(exist_ok=True)
    run("tar", "-xf", STATE / "released.tar", "-C", folder)
    space.create()
    run(folder / "certificates.sh", space.name, STATE / "certs")
    run(folder / "secure/secrets.sh", space.name, STATE / "listener-certs")
    _apply_overlay(space, folder, "secure", "released")
    space.start_client()
    space.kubectl("exec client -- ottla topic create orders --partitions 12")
    _write_briefly(space)


def upgrade_released(space):
    folder = shutil.copytree(KUSTOMIZE, STATE / "present", dirs_exist_ok=True)
    with space.writing():
        _apply_overlay(space, folder, "secure", "present")
        space.kubectl("exec client -- ottla upgrade finalize")


def move_to_helm(space):
    with space.writing():
        space.kubectl("delete statefulset ottla-broker ottla-controller --cascade=orphan")
        values = ("-f", HELM / "kustomize.yaml", "-f", HELM / "small.yaml")
        space.helm(
            "upgrade --install ottla --take-ownership --set image.tag=present", CHART, *values
        )
        space.wait_ready()
    assert len(_brokers(space)) == 3


STEPS = {
    step.__name__.replace("_", "-"): step
    for step in (
        install,
        update,
        rollback,
        larger_volume,
        update_with_a_broker_down,
        lost_broker_volume,
        lost_controller_volume,
        no_quorum,
        grow,
        shrink,
        renew_certificates,
        second_release,
        reinstall,
        delete_namespace,
        kustomize,
        install_released,
        upgrade_released,
        move_to_helm,
    )
}
