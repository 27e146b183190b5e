"""The driver of bench/scale.sh. Exit codes: 0 passed, 1 failed or incomplete, 2 wrong usage."""

import argparse
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from api import ApiError
from phases import Run, Stopped
from report import Report
from servers import Server

PODS_PER_NODE_MAX = 80
NODES_MAX = 16384


def parse():
    parser = argparse.ArgumentParser(prog="bench/scale.sh", formatter_class=argparse.ArgumentDefaultsHelpFormatter, allow_abbrev=False)
    numbers = [
        ("nodes", 5000, "simulated nodes"),
        ("zones", 25, "zones, to which the nodes belong in turn"),
        ("pods", 150000, "pods"),
        ("replicas", 1000, "pods of a Deployment"),
        ("silent", 100, "nodes that fall silent"),
        ("toleration", 10, "tolerationSeconds of the pods on an unreachable node"),
        ("pod-seconds", 1800, "time after which no more Deployments are created; the run goes on with fewer pods, and fails"),
        ("phase-seconds", 300, "limit of each other phase"),
        ("idle-seconds", 30, "length of the idle phase"),
    ]
    for name, default, text in numbers:
        parser.add_argument(f"--{name}", type=int, default=default, metavar="N", help=text)
    parser.add_argument("--brief", action="store_true", help="the nodes write no Normal Events, and no status before a pod runs")
    parser.add_argument("--server-flag", action="append", default=[], metavar="FLAG", help="a flag for all servers; may be repeated")
    parser.add_argument("--out", type=Path, metavar="FILE", help="the results in Markdown, rewritten after each phase")
    parser.add_argument("--keelson", required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()
    for name, _, _ in numbers:
        if getattr(options, name.replace("-", "_")) < 1:
            parser.error(f"--{name} must be at least 1")
    if options.nodes > NODES_MAX:
        parser.error(f"--nodes={options.nodes}: give at most {NODES_MAX}")
    if not 2 * options.zones <= options.silent <= options.nodes // 4:
        parser.error(f"--silent={options.silent}: give at least twice --zones, to show a rate, and at most a quarter of --nodes")
    if options.pods > PODS_PER_NODE_MAX * (options.nodes - options.silent):
        parser.error(f"--pods={options.pods}: a node has CPU for {PODS_PER_NODE_MAX}; give more --nodes")
    return options


def stop(number, _frame):
    raise Stopped(f"interrupted by {signal.Signals(number).name}")


def main():
    options = parse()
    for number in [signal.SIGINT, signal.SIGTERM]:
        signal.signal(number, stop)
    report = Report(options.keelson, shown(sys.argv[1:]), options.out)
    folder = Path(tempfile.mkdtemp(prefix="keelson-scale-"))
    print(f"data and logs: {folder}", flush=True)
    servers = [Server(options.keelson, folder, number, options.server_flag) for number in [1, 2, 3]]
    try:
        Run(options, servers, report).all()
    except (Stopped, ApiError, subprocess.SubprocessError) as error:
        report.check(False, "the run reaches its end", str(error).replace("|", "/"))
    finally:
        for server in servers:
            server.kill()
            shutil.rmtree(server.data, ignore_errors=True)
        report.write()
    print(f"\n{report.text()}", end="")
    if not report.has_passed():
        print(f"The servers' logs are in {folder}.")
        return 1
    shutil.rmtree(folder)
    return 0


def shown(arguments):
    """The arguments without the paths of this machine."""
    return [word for before, word in zip(["", *arguments], arguments) if not word.startswith(("--keelson", "--out")) and before != "--out"]


if __name__ == "__main__":
    sys.exit(main())
