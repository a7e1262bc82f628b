"""Runs the pods of examples/kubernetes/manifest.yaml from their unpacked image: unshare --net pods.py BUNDLE.

This script stands in for the kubelet, for DNS and for cert-manager's CSI driver. It takes the variables,
volumes and probes from the manifest. It needs root, and a network namespace of its own for the manifest's ports.
"""

import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

import yaml

MANIFEST = Path(__file__).resolve().parents[3] / "examples/kubernetes/manifest.yaml"
OBJECTS = {(it["kind"], it["metadata"]["name"]): it for it in yaml.safe_load_all(MANIFEST.read_text())}
SET = OBJECTS["StatefulSet", "visits"]["spec"]
SPEC = SET["template"]["spec"]
[CONTAINER] = SPEC["containers"]
SECURITY = SPEC["securityContext"]
BUNDLE = Path(sys.argv[1])
IMAGE = json.loads((BUNDLE / "config.json").read_text())["process"]
ADDRESSES = (f"127.0.1.{number}" for number in itertools.count(1))
USAGES = {"server auth": "serverAuth", "client auth": "clientAuth"}
pods = {}


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def until(what, look):
    for _ in range(1200):
        with contextlib.suppress(OSError):
            if value := look():
                return value
        time.sleep(0.1)
    sys.exit(f"waited in vain for {what}")


def certificate(name, *options):
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", f"{name}.key"]
    run("openssl", "req", "-x509", "-config", "/dev/null", "-days", "1", *key, "-out", f"{name}.crt", *options)


class Pod:
    """A process in a copy of the image. The copy stays when the pod is deleted, and with it the claimed volume."""

    def __init__(self, name):
        self.name, self.ip, self.root, self.log = name, next(ADDRESSES), Path(name), Path(f"{name}.log")
        self.mounts = {it["name"]: self.root / it["mountPath"].lstrip("/") for it in CONTAINER["volumeMounts"]}
        if not self.root.exists():
            run("cp", "-al", BUNDLE / "rootfs", self.root)
            (self.root / "etc/host.conf").write_text("multi on\n")
        claims = [it["metadata"]["name"] for it in SET["volumeClaimTemplates"]]
        for volume, path in self.mounts.items():
            if volume not in claims:
                run("rm", "-rf", path)
            path.mkdir(parents=True, exist_ok=True)
            os.chown(path, 0, SECURITY["fsGroup"])
            path.chmod(0o2775)
        self.renew()
        pods[name] = self
        assert OBJECTS["Service", SET["serviceName"]]["spec"]["publishNotReadyAddresses"]
        for pod in pods.values():
            (pod.root / "etc/hosts").write_text("".join(f"{it.ip} {SET['serviceName']}\n" for it in pods.values()))
        fields = {"status.podIP": self.ip, "metadata.name": name}
        self.env = dict(it.split("=", 1) for it in IMAGE["env"]) | {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}
        for it in CONTAINER["env"]:
            value = it.get("value") or fields[it["valueFrom"]["fieldRef"]["fieldPath"]]
            self.env[it["name"]] = re.sub(r"\$\((\w+)\)", lambda found: self.env[found[1]], value)
        log = self.log.open("a")
        self.process = self.execute(*IMAGE["args"], stdout=log, stderr=log)

    def execute(self, *command, **options):
        user = "--userspec={runAsUser}:{runAsGroup} --groups={fsGroup}".format(**SECURITY).split()
        enter = [shutil.which("chroot"), *user, self.root]
        return subprocess.Popen([*enter, *command], env=self.env, stdin=subprocess.DEVNULL, text=True, **options)

    def renew(self):
        """Issues a certificate by the volume's attributes, and swaps the link to its directory."""
        [volume] = [it for it in SPEC["volumes"] if "csi" in it]
        asked = {key.split("/")[1]: value for key, value in volume["csi"]["volumeAttributes"].items()}
        mount, version = self.mounts[volume["name"]], f"..{time.time_ns()}"
        (mount / version).mkdir()
        uri = asked["uri-sans"].replace("${POD_NAME}", self.name)
        usages = ",".join(USAGES[it] for it in asked["key-usages"].split(",") if it in USAGES)
        names = ["-subj", "/", "-addext", f"subjectAltName=critical,URI:{uri}", "-addext", f"extendedKeyUsage={usages}"]
        certificate(mount / version / "tls", "-CA", "ca.crt", "-CAkey", "ca.key", *names)
        run("cp", "ca.crt", mount / version)
        for file in (mount / version).iterdir():
            os.chown(file, 0, int(asked["fs-group"]))
            file.chmod(0o440)
            with contextlib.suppress(FileExistsError):
                (mount / file.name).symlink_to(f"..data/{file.name}")
        (mount / "..next").symlink_to(version)
        (mount / "..next").rename(mount / "..data")

    def request(self, port, path, body=None):
        [number] = [it["containerPort"] for it in CONTAINER["ports"] if it["name"] == port]
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        assert self.process.poll() is None, f"{self.name} has ended"
        try:
            return direct.open(f"http://{self.ip}:{number}{path}", body, timeout=30).read().decode()
        except urllib.error.HTTPError:
            return None

    def passes(self, probe):
        try:
            return self.request(**CONTAINER[probe]["httpGet"]) is not None
        except OSError:
            return False

    def wait(self):
        status = self.process.wait(SPEC["terminationGracePeriodSeconds"])
        del pods[self.name]
        return status


def until_ready():
    for pod in pods.values():
        until(f"{pod.name} to be ready", lambda: pod.passes("readinessProbe"))
    for pod in pods.values():
        until(f"{pod.name} to count a visit", lambda: pod.request("http", "/visits/home", b""))


def prepare():
    # The pods would inherit a SIGHUP that is ignored.
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    run("ip", "link", "set", "lo", "up")
    certificate("ca", "-subj", "/CN=visits", "-addext", "basicConstraints=critical,CA:TRUE")


def check():
    names = [f"visits-{number}" for number in range(SET["replicas"])]

    # A voter that waits for the others is alive, is not ready, and still ends at SIGTERM.
    first = Pod(names[0])
    until("the first pod to be alive", lambda: first.passes("livenessProbe"))
    assert not first.passes("readinessProbe")
    first.process.terminate()
    first.wait()

    assert SET["podManagementPolicy"] == "Parallel"
    first, *_ = [Pod(name) for name in names]
    until_ready()
    until("the metrics", lambda: 'umbel_members{state="up"} 3' in first.request("probes", "/metrics"))
    alerts = (Path(__file__).resolve().parents[1] / "deploy/alerts.yaml").read_text().split("umbel-ownership")[1]
    for metric in sorted(set(re.findall(r"umbel_[a-z_]+", alerts))):
        until(metric, lambda: f"# TYPE {metric} " in first.request("probes", "/metrics"))
    assert names[2] in first.execute("umbel", "members", stdout=subprocess.PIPE).communicate()[0]

    # The disks of existing deployments have the voter's file here.
    assert (first.mounts["data"] / "voter/ownership.journal").exists()

    first.renew()
    first.process.send_signal(signal.SIGHUP)
    until("the renewal", lambda: "certificates replaced" in first.log.read_text())

    # A rolling update. Each pod returns with another address and another certificate.
    for name in reversed(names):
        pods[name].process.terminate()
        assert pods[name].wait() == 0
        Pod(name)
        until_ready()

    # All machines lose their power.
    for pod in list(pods.values()):
        pod.process.kill()
        pod.wait()
    for name in names:
        Pod(name)
    until_ready()


if __name__ == "__main__":
    try:
        prepare()
        check()
    except BaseException:
        for log in sorted(Path().glob("*.log")):
            print(f"--- {log}\n{log.read_text()}", file=sys.stderr)
        raise
    finally:
        for pod in pods.values():
            pod.process.kill()
            pod.process.wait()
