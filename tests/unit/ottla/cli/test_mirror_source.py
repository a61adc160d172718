"""What `ottla mirror create` reads about the source."""

import ssl
import subprocess

import pytest

from ottla.cli.recovery.mirror_source import source_of
from ottla.core.errors import ConfigError
from ottla.protocol.calls.mirror import SourceSecurity

TARGET = "127.0.0.1:19092"
SASL = "bootstrap.servers=SASL_SSL://kafka:9093\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n"
JAAS = SASL + "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
LOGIN = JAAS + '\\\n  username="app" \\\n  password="sésame";\n'


@pytest.fixture
def read(tmp_path):
    def read(text, encoding="utf-8", **options):
        path = tmp_path / "client.properties"
        path.write_bytes(text.encode(encoding))
        return source_of(options, str(path), TARGET)

    return read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_a_file_means_the_same_however_it_is_saved(read, encoding, line_end):
    address, security = read(LOGIN.replace("\n", line_end), encoding)
    assert address == "kafka:9093"
    assert security == SourceSecurity(tls=True, mechanism="PLAIN", user="app", secret="sésame")
    assert "sésame" not in repr(security)


def test_a_comment_may_be_in_latin_1(read):
    login = LOGIN.replace("sésame", "open")
    assert read(f"# für Jürgen\n{login}", "latin-1") == read(login)


def test_a_value_in_latin_1_is_refused_with_its_name(read):
    with pytest.raises(ConfigError, match=r"client\.properties, line \d+: .* is not UTF-8"):
        read(LOGIN, "latin-1")


@pytest.mark.parametrize(
    ("text", "password"),
    [
        (JAAS + r'username="app" password="a\\"b\\\\c";', 'a"b\\c'),
        (JAAS + "username='app' password='c8@i9$CW+x:# ';", "c8@i9$CW+x:# "),
        (JAAS + 'username="app" password="Endpoint=sb://n/;Key=k=";', "Endpoint=sb://n/;Key=k="),
        (JAAS + "password = app-secret username = app", "app-secret"),
        (SASL + "sasl.password=a\\nb\\\nsasl.username=app", "a\\nb\\"),
    ],
)
def test_a_password_keeps_its_special_characters(read, text, password):
    security = read(text)[1]
    assert (security.user, security.secret) == ("app", password)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (JAAS + 'username="app" password="x"sésame";', "straight quotes"),
        (JAAS + "username=app password=x;sésame=1;", "straight quotes"),
        (LOGIN.replace("\\\n", "\\ \n"), "user's name"),
        (LOGIN.replace("security.protocol", "#"), "set security.protocol"),
        (LOGIN.replace("=PLAIN", "=AWS_MSK_IAM"), "cannot use Kerberos"),
        (LOGIN.replace("PLAIN\n", "PLAIN "), "set sasl.mechanism"),
        (LOGIN.replace("9093\n", "9093 sasl.x=sésame\n"), "address"),
        (LOGIN.replace("sésame", "${file:/x:sésame}"), "--from-password-file"),
        (LOGIN + "ssl.ca.location=client.properties", "contains no certificate"),
        (LOGIN.replace("kafka:9093", "app:sésame@kafka"), "cannot contain a user"),
        ("bootstrap.servers=SSL://kafka:9093", "asks for TLS"),
        ("sésame", "set security.protocol"),
    ],
)
def test_a_fault_is_named_without_the_password(read, text, cause):
    with pytest.raises(ConfigError, match=cause) as raised:
        read(text)
    assert "sésame" not in str(raised.value)


def test_the_credentials_of_the_target_do_not_reach_the_source(read, tmp_path, monkeypatch):
    (tmp_path / "password").write_text("of the target")
    monkeypatch.setenv("OTTLA_USER", "app")
    monkeypatch.setenv("OTTLA_PASSWORD_FILE", str(tmp_path / "password"))
    assert source_of({"bootstrap": "kafka"}, None, TARGET) == ("kafka:9092", SourceSecurity())
    with pytest.raises(ConfigError, match="has no password"):
        source_of({"bootstrap": "kafka", "user": "app"}, None, TARGET)
    with pytest.raises(ConfigError, match="describes the cluster that gets the link"):
        read(LOGIN.replace("kafka:9093", "localhost:19092"), bootstrap="kafka:9093")


def test_the_password_of_a_file_is_not_used_for_another_user(read):
    with pytest.raises(ConfigError, match="'other' has no password"):
        read(LOGIN, user="other")


@pytest.mark.slow
@pytest.mark.needs("keytool")
@pytest.mark.parametrize("kind", ["JKS", "PKCS12"])
def test_the_stores_of_keytool_and_inline_pem_become_usable_pem(read, tmp_path, kind):
    options = f"-genkeypair -keyalg EC -dname CN=app -storetype {kind} -keystore app.jks"
    passwords = ["-storepass", "changeit", "-keypass", "changeit"]
    subprocess.run(["keytool", *options.split(), *passwords], cwd=tmp_path, check=True, timeout=120)
    text = "security.protocol=SSL\n" + "".join(
        f"ssl.{store}.location=app.jks\nssl.{store}.password=changeit\n"
        for store in ("keystore", "truststore")
    )
    security = read(text)[1]
    (tmp_path / "app.pem").write_text(security.tls_cert + security.tls_key)
    ssl.create_default_context(cadata=security.tls_ca).load_cert_chain(tmp_path / "app.pem")
    assert "PRIVATE" not in security.tls_ca + security.tls_cert
    with pytest.raises(ConfigError, match="password is wrong"):
        read(text.replace("changeit", "mistyped"))
    inline = [
        "security.protocol=SSL",
        f"ssl.truststore.certificates={security.tls_ca}",
        f"ssl.keystore.certificate.chain={security.tls_cert}",
        f"ssl.keystore.key={security.tls_key}",
    ]
    assert read("\n".join(one.strip().replace("\n", " \\\n") for one in inline))[1] == security
