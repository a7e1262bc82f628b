"""Checks the files in deploy/ with the programs that read them: deploy.py PATH_OF_UMBEL.

The example `kubernetes` must be built, too.
"""

import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from pathlib import Path

import yaml

DEPLOY = Path(__file__).resolve().parent.parent / "deploy"
EXAMPLE = DEPLOY.parents[2] / "examples/kubernetes"
UMBEL = str(Path(sys.argv[1]).resolve())


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def start(*command, **options):
    process = cleanup.enter_context(subprocess.Popen(command, text=True, stdin=subprocess.DEVNULL, **options))
    cleanup.callback(process.wait)
    cleanup.callback(process.terminate)
    return process


def until(what, look):
    for _ in range(600):
        with contextlib.suppress(OSError):
            if value := look():
                return value
        time.sleep(0.2)
    sys.exit(f"waited in vain for {what}")


def kubernetes():
    validate = [sys.executable, "-m", "kubernetes_validate", "--strict"]
    run(*validate, DEPLOY / "kubernetes.yaml", EXAMPLE / "deployment.yaml", EXAMPLE / "manifest.yaml")
    Path("misspelt.yaml").write_text((DEPLOY / "kubernetes.yaml").read_text().replace("subPathExpr", "subpathExpr"))
    wrong = subprocess.run([*validate, "misspelt.yaml"], capture_output=True, text=True)
    assert wrong.returncode != 0 and "subpathExpr" in wrong.stdout + wrong.stderr


def systemd():
    Path("umbel.service").write_text((DEPLOY / "umbel.service").read_text().replace("/usr/local/bin/umbel", UMBEL))
    run("systemd-analyze", "verify", "./umbel.service")
    print(run("systemd-analyze", "security", "--offline=true", "--threshold=20", "./umbel.service").splitlines()[-1])


def alerts():
    """Each alert fires with its fault, and no other one does. Without faults none fires."""
    healthy = {'umbel_members{state="up"}': 3, 'up{job="umbel"}': 1}
    # A certificate for a day, shortly before cert-manager renews it.
    healthy |= {"umbel_certificate_expires_seconds": 29_000, "umbel_certificate_lifetime_seconds": 86_400}
    faults = {
        "UmbelNodeDown": {'umbel_members{state="down"}': 1},
        "UmbelLinkBroken": {'umbel_members{state="suspect"}': 1},
        "UmbelNotScraped": {'up{job="umbel"}': 0},
        "UmbelCreditUsedUp": {"umbel_links_paused": 1},
        "UmbelRuntimeLate": {'umbel_runtime_late{actor="carts",method="add"}': 1},
        "UmbelRuntimeHung": {'umbel_runtime_hung{actor="carts",method="add"}': 1},
        "UmbelCertificate": {"umbel_certificate_expires_seconds": 21_000},
        # A text is a counter, with its first value and its growth in a minute.
        "UmbelLeaseLost": {"umbel_leases_lost_total": "0+0x9 1+0"},
        "UmbelLeaderChanges": {"umbel_leader_changes_total": "0+1"},
        "UmbelVoterSyncSlow": {"umbel_voter_sync_micros_total": "0+3000000"},
        "UmbelVoterLogLarge": {"umbel_voter_log_bytes": 2_000_000_000},
        "UmbelMovesStuck": {"umbel_moves_in_progress": 1},
        "UmbelMoveLost": {'umbel_move_lost_states_total{entities="carts"}': "0+0x9 1+0"},
        "UmbelEntityMessagesRefused": {'umbel_entity_messages_refused_total{entities="carts"}': "0+1"},
        "UmbelEntitiesFail": {'umbel_entities_failed_total{entities="carts"}': "0+1"},
        "UmbelDatabaseOutage": {"umbel_durable_outage_seconds": 61, 'umbel_durable_dead_letters{kind="order"}': 1},
        "UmbelDatabaseWentBack": {'umbel_durable_lost_commits_total{kind="order"}': "0+0x9 3+0"},
        "UmbelStoredDeadLetters": {'umbel_durable_dead_letters{kind="order"}': 1},
        "UmbelLateMail": {'umbel_durable_mail_late_seconds{kind="order"}': 301},
        "UmbelProjectionStalled": {'umbel_durable_projection_stopped{kind="order",projection="sales"}': 1},
    }
    healthy |= {
        "umbel_voter_syncs_total": "0+10",
        "umbel_voter_sync_micros_total": "0+1000000",
        'umbel_move_lost_messages_total{entities="carts"}': 3,
        'umbel_durable_mail_late_seconds{kind="order"}': 30,
        'umbel_durable_projection_late_seconds{kind="order",projection="sales"}': 30,
    }
    groups = yaml.safe_load((DEPLOY / "alerts.yaml").read_text())["groups"]
    for rule in [rule for group in groups for rule in group["rules"]]:
        name = re.sub("([A-Z])", r"_\1", rule["alert"]).lower().removeprefix("_umbel_")
        faults.setdefault(rule["alert"], {f'umbel_attention{{rule="{name}"}}': 1})
    healthy = {series: 0 for fault in faults.values() for series in fault} | healthy

    def values(value):
        return f"{value}x20" if isinstance(value, str) else f"{value}+0x20"

    late = "UmbelProjectionStalled", {'umbel_durable_projection_late_seconds{kind="order",projection="sales"}': 301}
    tests = [
        {
            "interval": "1m",
            "input_series": [{"series": name, "values": values(value)} for name, value in (healthy | fault).items()],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": "20m",
                    "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1}] if alert else [],
                }
            ],
        }
        for alert, fault in [(None, {}), late, *faults.items()]
    ]
    Path("alerts.json").write_text(json.dumps({"rule_files": [str(DEPLOY / "alerts.yaml")], "tests": tests}))
    run("promtool", "test", "rules", "alerts.json")


def grafana():
    """The query of each panel returns data from a Prometheus that scrapes two nodes."""
    seeds, targets = [], []
    for name in "ab":
        Path(name).write_text(f"dev = true\nname = '{name}'\njoin = {seeds}\nobserve.listen = '127.0.0.1:0'")
        node = start(UMBEL, "node", "--json", "--config", name, stdout=subprocess.PIPE)
        for addresses in seeds, targets:
            addresses.append(json.loads(node.stdout.readline())["address"])
    job = {"job_name": "umbel", "scrape_interval": "1s", "static_configs": [{"targets": targets}]}
    Path("prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0"]
    start("prometheus", *flags, stderr=open("log", "w"))
    address = until("Prometheus", lambda: re.search(r'Listening on".* address=(\S+)\s', Path("log").read_text()))[1]
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for panel in json.loads((DEPLOY / "grafana.json").read_text())["panels"]:
        query = panel["targets"][0]["expr"].replace("$job", "umbel").replace("$__rate_interval", "1m")
        url = f"http://{address}/api/v1/query?query={urllib.parse.quote(query)}"
        until(query, lambda: json.load(direct.open(url))["data"]["result"])


def image():
    """The image has no shell, and its programs run with the image's own libraries, as the pods of the example."""
    run(DEPLOY / "image", "/usr/bin/true", "plain")
    run(DEPLOY / "image", UMBEL, "own", Path(UMBEL).parent / "examples/kubernetes")
    for name, programs, start in (
        ("plain", ["umbel"], ["/usr/bin/umbel", "node", "--config=/etc/umbel/node.toml"]),
        ("own", ["program", "umbel"], ["/usr/bin/program"]),
    ):
        run("umoci", "unpack", "--rootless", "--image", f"{name}:latest", f"{name}-bundle")
        root = Path(f"{name}-bundle/rootfs")
        assert sorted(program.name for program in root.glob("**/bin/*")) == programs
        assert "BEGIN CERTIFICATE" in (root / "etc/ssl/certs/ca-certificates.crt").read_text()
        process = json.loads((root.parent / "config.json").read_text())["process"]
        assert (process["user"]["uid"], process["args"]) == (65532, start)
    if os.geteuid() == 0:
        run("unshare", "--net", sys.executable, DEPLOY.parent / "tests/pods.py", "own-bundle")
    else:
        assert not os.environ.get("TEST_REQUIRE_ALL"), "TEST_REQUIRE_ALL is set, but this check needs root"
        print("SKIPPED: only root can run the programs inside the image")


for check in kubernetes, systemd, alerts, grafana, image:
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as cleanup:
        os.chdir(directory)
        os.environ.update(UMBEL_RUN_DIR=f"{directory}/run", UMBEL_STATE_DIR=f"{directory}/state")
        check()
        print(f"{check.__name__}: ok")
