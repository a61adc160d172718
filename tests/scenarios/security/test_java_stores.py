"""The image, its listeners and its tools read the stores that Java's keytool writes."""

import shutil
import ssl
import subprocess

import pytest
from ottla_server.container import start
from ottla_server.container.options import ToolParser

from broker.server.settings.check import validate
from broker.server.settings.kafka import variables
from broker.server.settings.loading import load_node_settings
from broker.tls.certificates import handshake_in_memory
from ottla.client.settings.key_stores import read_store
from ottla.core.errors import ConfigError

pytestmark = [pytest.mark.needs("keytool"), pytest.mark.needs("openssl")]

KINDS = {"jks": "JKS", "pkcs12": "PKCS12", "java8": "PKCS12 -J-Dkeystore.pkcs12.legacy"}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Each KIND.keys has a key with a chain of three, and trusts an unrelated authority."""
    folder = tmp_path_factory.mktemp("stores")

    def run(command):
        subprocess.run(command.split(), cwd=folder, check=True, timeout=120)

    def keytool(options):
        run(f"keytool -J-XX:TieredStopAtLevel=1 -noprompt -storepass storepass {options}")

    for name, signer in (("root", ""), ("other", ""), ("middle", "root"), ("own", "middle")):
        run(
            f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name}"
            f" -keyout {name}.key -out {name}.pem -addext subjectAltName=DNS:localhost "
            + (f"-CA {signer}.pem -CAkey {signer}.key" if signer else "")
        )
    chain = "".join((folder / f"{name}.pem").read_text() for name in ("own", "middle", "root"))
    (folder / "chain.pem").write_text(chain)
    run("openssl pkcs12 -export -in chain.pem -inkey own.key -name own -passout pass:source -out a")
    for name, kind in KINDS.items():
        keys = f"-keystore {name}.keys -storetype {kind}"
        password = "keypass" if name == "jks" else "storepass"
        keytool(f"-importcert -alias other -file other.pem {keys}")
        keytool(
            "-importkeystore -srckeystore a -srcstorepass source -srcalias own "
            f"-destkeypass {password} {keys}"
        )
        keytool(f"-importcert -alias root -file root.pem -keystore {name}.trust -storetype {kind}")
        shutil.copy(folder / f"{name}.keys", folder / f"{name}.several")
        keytool(f"-importcert -alias CARoot -file root.pem -keystore {name}.several")
        keytool(f"-genkeypair -keyalg RSA -dname CN=b -keypass {password} -keystore {name}.several")
    for password in ("storepass", "keypass", "mistyped"):
        (folder / password).write_text(f"{password}\r\n")
    return folder


@pytest.fixture(params=KINDS)
def kind(request):
    return request.param


@pytest.fixture
def node(folder, kind, tmp_path, monkeypatch):
    for module in (start, variables):
        monkeypatch.setattr(module, "SECRETS_FOLDER", str(folder))
    folders = {"log.dirs": str(tmp_path / "log"), "metadata.log.dir": str(tmp_path / "metadata")}
    monkeypatch.setattr(start, "folder_settings", lambda _: folders)

    def settings(**changes):
        given = {
            "KEYSTORE_FILENAME": f"{kind}.keys",
            "KEYSTORE_CREDENTIALS": "storepass",
            "KEY_CREDENTIALS": "keypass" if kind == "jks" else "",
            "TRUSTSTORE_FILENAME": f"{kind}.trust",
            "TRUSTSTORE_CREDENTIALS": "storepass",
            "CLIENT_AUTH": "required",
        }
        environment = {f"KAFKA_SSL_{name}": value for name, value in (given | changes).items()}
        environment["KAFKA_ADVERTISED_LISTENERS"] = "SSL://localhost:9093"
        return load_node_settings("", start.convert_environment(environment).environment()).settings

    return settings


@pytest.mark.parametrize("declared", ["JKS", "pkcs12"])
def test_a_tool_and_a_listener_connect_whatever_type_is_declared(node, folder, kind, declared):
    """kurtbrose/pyjks 49 and 67: keytool writes PKCS #12 into files that people take for JKS."""
    settings = node(KEYSTORE_TYPE=declared, TRUSTSTORE_TYPE=declared)
    assert not [one for one in validate(settings) if "ssl." in one]
    file = folder / "client.properties"
    file.write_text(
        "security.protocol=SSL\nssl.key.password=keypass\n"
        f"ssl.keystore.location={kind}.keys\nssl.keystore.password=storepass\n"
        f"ssl.truststore.location={kind}.trust\nssl.truststore.password=storepass\n"
    )
    client = ToolParser("tool", "ottla").parse(["-b", ":9093", "-c", str(file)]).security.tls
    client.maximum_version = ssl.TLSVersion.TLSv1_2  # the client then sees the server's verdict
    served = settings.client_tls.renewed(hosts=["localhost"])
    assert served.expires_at is not None
    assert handshake_in_memory(served.current(), client, "localhost").getpeercert()
    client.load_cert_chain(folder / "other.pem", folder / "other.key")
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake_in_memory(served.current(), client, "localhost")


def test_a_key_has_only_its_own_chain(folder, kind):
    store = read_store(str(folder / f"{kind}.keys"), "storepass", "keypass")
    assert store.certificates == (folder / "chain.pem").read_text()


def test_a_key_store_as_trust_store_trusts_only_what_java_trusts(folder, kind):
    def trusted(ending):
        found = read_store(str(folder / f"{kind}.{ending}"), "storepass").certificates
        names = ("own", "middle", "root", "other")
        return [name for name in names if (folder / f"{name}.pem").read_text() in found]

    assert trusted("keys") == ["own", "other"]
    assert trusted("several") == ["own", "root", "other"]


def test_several_keys_work_with_a_warning(node, kind):
    """kurtbrose/pyjks 1."""
    assert "several keys" in " ".join(validate(node(KEYSTORE_FILENAME=f"{kind}.several")))


@pytest.mark.parametrize("part", ["KEYSTORE", "TRUSTSTORE", "KEY"])
def test_a_wrong_password_names_its_setting(node, kind, part):
    changes = {f"{part}_CREDENTIALS": "mistyped"}
    if part == "KEY":  # only JKS has a password for each key
        changes["KEYSTORE_FILENAME"] = "jks.keys"
    with pytest.raises(ConfigError, match=f"ssl.{part.lower()}.password") as raised:
        validate(node(**changes))
    assert "mistyped" not in str(raised.value)


def test_a_trust_store_in_the_place_of_the_key_store_is_explained(node, kind):
    with pytest.raises(ConfigError, match="no private key"):
        validate(node(KEYSTORE_FILENAME=f"{kind}.trust"))


def test_a_replaced_store_is_used_once_it_is_complete(node, folder, kind):
    whole, live = (folder / f"{kind}.keys").read_bytes(), folder / "live"
    live.write_bytes(whole)
    served = node(KEYSTORE_FILENAME="live").client_tls.renewed()
    for data, is_used in ((whole[:-10], False), (whole, True)):
        live.write_bytes(data)
        assert [served.look(), served.look()] == [False, is_used]
