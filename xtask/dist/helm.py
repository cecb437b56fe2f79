"""The Helm chart."""

import base64
import importlib
import shutil
import subprocess
from dataclasses import asdict
from pathlib import Path
from typing import Any

from . import image
from .image_cluster import Node
from .inputs import Inputs
from .requirements import require_program
from .tools import require, run, write_tar_gz

APT_FULL = ["iproute2", "procps", "umoci"]
CONDA = ["kubernetes-helm"]
PIP = ["cryptography", "pymysql", "pyyaml"]
PIP_FULL = ["kubernetes-validate"]

# Takes the branches of the templates that the defaults do not.
OTHER_VALUES = """\
replicas: 5
image: {tag: "1", pullSecrets: [{name: registry}]}
auth: {existingSecret: "007", database: "a: $(b)", user: "it's"}
initScriptsConfigMap: scripts
args: ["--sql-mode=", "--init-connect=SET @a = 'b: c'"]
env: [{name: TZ, value: Asia/Tokyo}]
volumes: [{name: tls, secret: {secretName: tls}}]
volumeMounts: [{name: tls, mountPath: /tls}]
storage: {className: fast}
service: {type: LoadBalancer, annotations: {a: b}}
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
affinity: {podAntiAffinity: {}}
"""


def chart_path(inputs: Inputs) -> Path:
    return inputs.output / f"tidewater-{inputs.version}-chart.tgz"


def build(inputs: Inputs) -> list[Path]:
    chart = inputs.work / "tidewater"
    shutil.copytree(inputs.root / "packaging/helm/tidewater", chart, copy_function=shutil.copyfile)
    lines = (chart / "Chart.yaml").read_text().replace("0.0.0", inputs.version).splitlines(keepends=True)
    (chart / "Chart.yaml").write_text("".join(line for line in lines if not line.startswith("#")))
    write_tar_gz(inputs, inputs.work, chart_path(inputs))
    return [chart_path(inputs)]


def check(inputs: Inputs) -> None:
    require_program("helm")
    chart, values = chart_path(inputs), inputs.work / "values.yaml"
    values.write_text(OTHER_VALUES)
    template = ["helm", "template", "db", str(chart), "--namespace=apps"]
    for options in (f"--values={values}", "--set=auth.database=shop"):
        run("helm", "lint", "--strict", chart, options)
        rendered = run(*template, options)
        if not inputs.short:
            # Helm accepts a misspelled field.
            (inputs.work / "rendered.yaml").write_text(rendered)
            run("kubernetes-validate", "--strict", inputs.work / "rendered.yaml")
    for mistake in ("replicas=2", "storage.sise=1Gi"):
        refusal = subprocess.run([*template, f"--set={mistake}"], capture_output=True)
        require(b"schema" in refusal.stderr, f"the chart accepts {mistake}")
    nodes = pods(list(importlib.import_module("yaml").safe_load_all(rendered)), f"tidewater:{inputs.version}")
    if not inputs.short:
        image.simulate(inputs, "image_cluster", list(map(asdict, nodes)))


def pods(objects: list[Any], image_name: str) -> list[Node]:
    """Resolves the names, references and probes of the StatefulSet as Kubernetes would."""
    found = {(each["kind"], each["metadata"]["name"]): each for each in objects}
    spec = found["StatefulSet", "db-tidewater"]["spec"]
    pod, labels = spec["template"]["spec"], spec["template"]["metadata"]["labels"]
    (container,) = pod["containers"]
    require(container["image"] == image_name, "the chart has another image")
    headless = found["Service", spec["serviceName"]]["spec"]
    require(headless["publishNotReadyAddresses"] and spec["podManagementPolicy"] == "Parallel", "no node could start")
    budget = found["PodDisruptionBudget", "db-tidewater"]["spec"]
    for selector in (headless["selector"], found["Service", "db-tidewater"]["spec"]["selector"]):
        require(selector == budget["selector"]["matchLabels"] and selector.items() <= labels.items(), "bad selector")
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    requests = [container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")]
    probes = [[ports[request["port"]], request["path"]] for request in requests]
    user = "{runAsUser}:{runAsGroup}".format(**pod["securityContext"])

    def value(variable: Any, name: str) -> str:
        match variable:
            case {"valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}:
                return base64.b64decode(found["Secret", secret]["data"][key]).decode()
            case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}:
                return name
        return variable["value"]

    nodes = []
    for name in (f"db-tidewater-{index}" for index in range(spec["replicas"])):
        env = {variable["name"]: value(variable, name) for variable in container["env"]}
        command = [word.replace("$(POD_NAME)", env["POD_NAME"]) for word in container["args"]]
        host = f"{name}.{spec['serviceName']}.apps.svc.cluster.local"
        nodes.append(Node(host, command, env, user, probes, container["lifecycle"]["preStop"]["exec"]["command"]))
    return nodes
