"""A process that keeps its installed files runs one release, whatever happens to these files."""

import shutil
import subprocess
import sys
import textwrap
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.support.paths import ROOT, program_text

pytestmark = [pytest.mark.process, pytest.mark.slow]

START = program_text(__file__, "installed_files_start.py")
REFUSAL = "{} was replaced or removed after this node started; restart the node"


def install(site: Path, release: int) -> None:
    files = {
        "product/__init__.py": "",
        "product/feature.py": f"RELEASE = {release}",
        f"product/only_{release}.py": "",
        f"product/static/page-{release}.css": f"release {release}",
        "library/__init__.py": "",
        "library/part.py": "",
        f"library-{release}.dist-info/RECORD": "library/__init__.py,,\nlibrary/part.py,,\n",
        "stable.py": "",
        "stable-1.dist-info/RECORD": "stable.py,,\n",
        f"extra_{release}.py": "",
        f"extra_{release}-1.dist-info/RECORD": f"extra_{release}.py,,\n",
    }
    for name, text in files.items():
        (site / name).parent.mkdir(parents=True, exist_ok=True)
        (site / name).write_text(text)


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a program on release 1, and returns the lines of its output."""
    install(tmp_path / "site", 1)
    install(tmp_path / "new", 2)
    for name in ("__init__.py", "core"):
        source, target = ROOT / "clients/ottla" / name, tmp_path / "site/ottla" / name
        target.parent.mkdir(exist_ok=True)
        (shutil.copytree if source.is_dir() else shutil.copy)(source, target)

    def run(program, python=sys.executable):
        command = [python, "-I", "-S", "-c", START + textwrap.dedent(program)]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()

    return run


@pytest.mark.parametrize(
    "change",
    [
        "upgrade()",
        "shutil.rmtree('site')",
        "Path('site/product/feature.py').write_text('RELEASE = (')",
        # The other release has the same size and time, so its bytecode would pass Python's check.
        "import py_compile; file = 'site/product/feature.py'; before = os.stat(file); "
        "Path(file).write_text('RELEASE = 2'); "
        "os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns)); py_compile.compile(file)",
    ],
    ids=["upgraded", "removed", "half written", "overwritten"],
)
def test_a_process_and_its_descendants_import_the_release_of_the_start(run, change):
    assert run(f"""
        keep()
        print(active_files_snapshot().first_replaced_file(is_thorough=True))
        {change}
        code = "import product.only_1, product.feature; print(product.feature.RELEASE)"
        exec(code)
        print(in_child(code), flush=True)
        print(in_child(
            "from ottla.core.system.child_process import *; "
            f"print(ChildProcess(python_command({{code!r}})).stdout.read().decode().strip())"
        ))
        print(active_files_snapshot().first_replaced_file(is_thorough=True) is not None)
    """) == ["None", "1", "1", "1", "True"]


def test_neither_modules_nor_data_of_the_other_release_are_loaded(run):
    assert run("""
        keep()
        upgrade()
        attempt("import product.only_2")
        print(*list_package_folder(Path("site/product/static")))
        print(read_package_file(Path("site/product/static/page-1.css")).decode())
    """) == [REFUSAL.format("product.only_2"), "page-1.css", "release 1"]


def test_only_libraries_that_were_replaced_or_removed_are_refused(run):
    assert run("""
        keep()
        import library
        upgrade()
        for name in ("library.part", "extra_1", "stable", "extra_2", "colorsys", "unknown"):
            attempt(f"import {name}")
        print(in_child("import library").partition(": ")[2])
    """) == [
        REFUSAL.format("library.part"),
        REFUSAL.format("extra_1"),
        "No module named 'unknown'",
        REFUSAL.format("library"),
    ]


def test_the_quick_check_notices_an_installation_until_the_files_return(run):
    replaced, returned = run("""
        keep()
        shutil.copytree("site/ottla", "new/ottla")
        upgrade()
        print(active_files_snapshot().first_replaced_file(is_thorough=False))
        shutil.rmtree("site")
        os.rename("old", "site")
        print(active_files_snapshot().first_replaced_file(is_thorough=True))
    """)
    assert ("/site/product/" in replaced, returned) == (True, "None")


def test_the_same_release_installed_again_is_no_replacement(run):
    assert run("""
        keep()
        shutil.rmtree("new")
        shutil.copytree("site", "new")
        upgrade()
        import library.part
        print(active_files_snapshot().first_replaced_file(is_thorough=True))
    """) == ["None"]


@pytest.mark.parametrize(("change", "loaded"), [("pass", "compiled"), ("upgrade()", "source")])
def test_a_replaced_extension_module_gives_way_to_its_source(run, tmp_path, change, loaded):
    extension = Path(find_spec("greenlet._greenlet").origin)
    for site, addition in (("site", b""), ("new", b"\0")):
        (tmp_path / site / "product" / extension.name).write_bytes(
            extension.read_bytes() + addition
        )
        (tmp_path / site / "product/_greenlet.py").touch()
    assert run(f"""
        keep()
        {change}
        from product import _greenlet
        print("source" if _greenlet.__file__.endswith(".py") else "compiled")
    """) == [loaded]


@pytest.mark.skipif(sys.platform != "linux", reason="needs /dev/full and files in memory")
@pytest.mark.parametrize(
    "fault",
    [
        "tempfile.tempdir = 'missing'",
        "tempfile.TemporaryFile = lambda **options: open('/dev/full', 'wb', **options)",
    ],
    ids=["no folder", "full disk"],
)
def test_the_copy_needs_no_disk(run, fault):
    assert run(f"""
        {fault}
        keep()
        upgrade()
        print(in_child("import product.feature; print(product.feature.RELEASE)"))
    """) == ["1"]


def test_without_any_file_for_the_copy_only_children_are_refused(run):
    before, release, after = run("""
        tempfile.tempdir = "missing"
        operating_system.memory_file = tempfile.TemporaryFile  # as on macOS, it fails too
        keep()
        code = "import product.feature; print(product.feature.RELEASE)"
        print(in_child(code))
        upgrade()
        exec(code)
        attempt("in_child(code)")
    """)
    assert (before, release) == ("1", "1")
    assert after.endswith(REFUSAL.format(""))


def test_a_child_starts_after_the_virtual_environment_is_deleted(run, tmp_path):
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / "venv"], check=True)
    program = """
        keep()
        shutil.rmtree("venv")
        print(in_child("import product.feature; print(product.feature.RELEASE)"))
        print(active_files_snapshot().first_replaced_file(is_thorough=False))
    """
    python = str(tmp_path / "venv/bin/python")
    assert run(program, python) == ["1", python]
