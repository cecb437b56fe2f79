"""The container image: an OCI archive that also has the index of `docker save`.

It is assembled from the installed Debian packages, so it needs neither a base image nor a container engine.
"""

import gzip
import hashlib
import json
import re
import shutil
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from . import image_runtime, notices
from .inputs import Inputs
from .program import copy
from .tools import require, run, source_date, write_tar, write_tar_gz

APT = ["busybox", "ca-certificates", "iproute2", "procps", "tzdata", "umoci", "zstd"]
APT_FULL = ["shellcheck", "skopeo"]
PIP = ["cryptography", "pymysql"]

# BusyBox supplies the other commands.
SYSTEM_PROGRAMS = ["/bin/bash", "/bin/busybox", "/usr/bin/flock", "/usr/bin/setpriv", "/usr/bin/zstd"]
# The user has the ID that it has in MySQL's image.
SYSTEM_FILES = {
    "etc/passwd": "root:x:0:0::/root:/bin/bash\nmysql:x:999:999::/var/lib/mysql:/bin/bash\n",
    "etc/group": "root:x:0:\nmysql:x:999:\n",
    "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
    "etc/my.cnf": "!includedir /etc/mysql/conf.d/\n",
}
WRITABLE_DIRECTORIES = ["tmp", "var/tmp", "run/mysqld", "var/lib/mysql", "var/lib/mysql-files"]
DIRECTORIES = ["dev", "proc", "sys", "root", "etc/mysql/conf.d", "docker-entrypoint-initdb.d"]
MEDIA_TYPE = "application/vnd.oci.image."


def archive_path(inputs: Inputs) -> Path:
    return inputs.output / f"tidewater-{inputs.version}-image-{inputs.debian_architecture}.tar"


def build(inputs: Inputs) -> list[Path]:
    layout = inputs.work / "layout"
    (layout / "blobs/sha256").mkdir(parents=True)
    layers, diff_ids = [], []
    for fill in (fill_system, fill_tidewater):
        tree, blob = inputs.work / fill.__name__, inputs.work / "blob"
        fill(inputs, tree)
        write_tar_gz(inputs, tree, blob)
        with gzip.open(blob) as content:
            diff_ids.append(f"sha256:{hashlib.file_digest(content, 'sha256').hexdigest()}")
        layers.append(add_blob(layout, blob, "layer.v1.tar+gzip"))

    def add_json(kind: str, value: object) -> dict[str, Any]:
        (inputs.work / "blob").write_text(json.dumps(value))
        return add_blob(layout, inputs.work / "blob", kind)

    created = datetime.fromtimestamp(source_date(inputs), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    platform = {"architecture": inputs.debian_architecture, "os": "linux"}
    labels = {"title": "Tidewater", "version": inputs.version}
    process = {
        "Entrypoint": ["docker-entrypoint.sh"],
        "Cmd": ["mysqld"],
        "Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin"],
        "ExposedPorts": {"3306/tcp": {}},
        "Volumes": {"/var/lib/mysql": {}},
        "Labels": {f"org.opencontainers.image.{name}": value for name, value in labels.items()},
    }
    rootfs = {"type": "layers", "diff_ids": diff_ids}
    history = [{"created": created, "created_by": "cargo xtask dist"} for _ in layers]
    config = add_json(
        "config.v1+json", {**platform, "created": created, "config": process, "rootfs": rootfs, "history": history}
    )
    kind = "manifest.v1+json"
    manifest = add_json(kind, {"schemaVersion": 2, "mediaType": MEDIA_TYPE + kind, "config": config, "layers": layers})
    name = f"tidewater:{inputs.version}"
    names = {
        "org.opencontainers.image.ref.name": inputs.version,
        "io.containerd.image.name": f"docker.io/library/{name}",
    }
    manifests = [{**manifest, "platform": platform, "annotations": names}]
    indexes = {
        "oci-layout": {"imageLayoutVersion": "1.0.0"},
        "index.json": {"schemaVersion": 2, "mediaType": MEDIA_TYPE + "index.v1+json", "manifests": manifests},
        "manifest.json": [{"Config": blob_path(config), "RepoTags": [name], "Layers": list(map(blob_path, layers))}],
    }
    for file_name, value in indexes.items():
        (layout / file_name).write_text(json.dumps(value))
    with archive_path(inputs).open("wb") as file:
        write_tar(inputs, layout, file)
    return [archive_path(inputs)]


def add_blob(layout: Path, file: Path, kind: str) -> dict[str, Any]:
    with file.open("rb") as content:
        digest = f"sha256:{hashlib.file_digest(content, 'sha256').hexdigest()}"
    descriptor = {"mediaType": MEDIA_TYPE + kind, "digest": digest, "size": file.stat().st_size}
    file.rename(layout / blob_path(descriptor))
    return descriptor


def blob_path(descriptor: dict[str, Any]) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def fill_system(inputs: Inputs, tree: Path) -> None:
    for name in [*DIRECTORIES, *WRITABLE_DIRECTORIES, "usr/bin", "usr/sbin", "usr/lib", "usr/lib64"]:
        (tree / name).mkdir(parents=True)
        (tree / name).chmod(0o1777 if name in WRITABLE_DIRECTORIES else 0o755)
    links = {name: f"usr/{name}" for name in ("bin", "sbin", "lib", "lib64")}
    links |= {"var/run": "../run", "usr/bin/sh": "bash", "etc/localtime": "../usr/share/zoneinfo/UTC"}
    for name, target in links.items():
        (tree / name).symlink_to(target)
    for name, text in SYSTEM_FILES.items():
        (tree / name).write_text(text)

    libraries = run("ldd", inputs.program, *SYSTEM_PROGRAMS, env={"LC_ALL": "C"})
    require("not found" not in libraries, f"a library is missing:\n{libraries}")
    files = sorted({*SYSTEM_PROGRAMS, *re.findall(r"(/\S+) \(0x", libraries)})
    for name in files:
        require(name.startswith(("/usr/", "/lib", "/bin/")), f"{name} is not a file of the system")
        copy(Path(name), tree / name[1:], 0o755)
    for command in run("/bin/busybox", "--list").split():
        if not (tree / "usr/bin" / command).exists():
            (tree / "usr/bin" / command).symlink_to("busybox")
    # Debian links `localtime` to /etc, and `right` holds variants with leap seconds.
    skipped = shutil.ignore_patterns("localtime", "posix", "right")
    shutil.copytree("/usr/share/zoneinfo", tree / "usr/share/zoneinfo", symlinks=True, ignore=skipped)
    # The system's bundle may include authorities that were added on this machine.
    authorities = sorted(Path("/usr/share/ca-certificates/mozilla").glob("*.crt"))
    (tree / "etc/ssl/certs").mkdir(parents=True)
    (tree / "etc/ssl/certs/ca-certificates.crt").write_bytes(b"".join(path.read_bytes() for path in authorities))
    copy(Path("/etc/os-release"), tree / "etc/os-release")
    describe_packages(tree, {"ca-certificates", "tzdata", *owners(files)})


def owners(files: list[str]) -> set[str]:
    """The packages that installed the files. Each may be registered with or without the prefix /usr."""
    patterns = ["*" + str(Path(name).resolve()).removeprefix("/usr") for name in files]
    lines = run("dpkg-query", "--search", *patterns, env={"LC_ALL": "C"}).splitlines()
    return {line.split(": ")[0] for line in lines if "diversion" not in line}


def describe_packages(tree: Path, packages: set[str]) -> None:
    """Adds the licenses, and the records from which vulnerability scanners learn the versions."""
    records = tree / "var/lib/dpkg/status.d"
    records.mkdir(parents=True)
    for package in packages:
        name = package.split(":")[0]
        (records / name).write_text(run("dpkg-query", "--status", package))
        copy(Path("/usr/share/doc", name, "copyright"), tree / "usr/share/doc" / name / "copyright")
    shutil.copytree("/usr/share/common-licenses", tree / "usr/share/common-licenses", symlinks=True)


def fill_tidewater(inputs: Inputs, tree: Path) -> None:
    source = inputs.root / "packaging/image"
    copy(inputs.program, tree / "usr/bin/tidewater", 0o755)
    for name in ("mysql", "mysqladmin"):
        copy(source / name, tree / "usr/bin" / name, 0o755)
    copy(source / "docker-entrypoint.sh", tree / "usr/local/bin/docker-entrypoint.sh", 0o755)
    copy(source / "options.sh", tree / "usr/lib/tidewater/options.sh")
    (tree / "usr/sbin").mkdir()
    (tree / "usr/sbin/mysqld").symlink_to("../local/bin/docker-entrypoint.sh")
    for name in ("LICENSE-APACHE", "LICENSE-MIT"):
        copy(inputs.root / name, tree / "usr/share/doc/tidewater" / name)
    notices.write(inputs, tree / "usr/share/doc/tidewater/THIRD-PARTY-LICENSES")


def check(inputs: Inputs) -> None:
    archive = archive_path(inputs)
    if not inputs.short:
        scripts = inputs.root / "packaging/image"
        run("shellcheck", "--external-sources", *sorted(scripts.iterdir()), cwd=scripts)
        # Podman reads archives with the same library. Copying verifies every digest.
        for kind in ("oci-archive", "docker-archive"):
            run("skopeo", "--insecure-policy", "copy", f"{kind}:{archive}", f"dir:{inputs.work / kind}")
    simulate(inputs, "image_server", {"short": inputs.short})


def simulate(inputs: Inputs, module: str, argument: object) -> None:
    """Runs a module of tests on the image."""
    require(archive_path(inputs).exists(), "this check runs the image; build that as well")
    (inputs.work / "layout").mkdir()
    run("tar", "-xf", archive_path(inputs), "-C", inputs.work / "layout")
    image_runtime.isolate(inputs, module, argument)
