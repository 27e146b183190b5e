"""The results as Markdown. The file is rewritten after each phase, so a run that is cut short leaves what it has measured."""

import os
import platform
import subprocess
import time
from pathlib import Path


def hardware():
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    model = next((line.partition(": ")[2] for line in lines if line.startswith("model name")), platform.machine())
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    return f"Linux {platform.release()}, {len(os.sched_getaffinity(0))} cores ({model}), {memory:.0f} GiB"


class Report:
    def __init__(self, program, arguments, out):
        version = subprocess.run([program, "version"], capture_output=True, check=True, text=True).stdout.splitlines()[0]
        command = " ".join(["bench/scale.sh", *arguments])
        self.head = f"Measured {time.strftime('%Y-%m-%d')} with {version} on {hardware()}.\nCommand: `{command}`."
        self.out, self.rows, self.findings, self.is_complete = out, [], [], False

    def phase(self, name, seconds, servers, driver):
        """`servers` has the CPU seconds and peak MiB of each, `driver` those of this process."""
        cells = [f"{cpu:,.1f} s, {peak:,.0f} MiB" if peak else "down" for cpu, peak in [*servers, driver]]
        cores = sum(cpu for cpu, _ in servers) / seconds
        self.rows.append(f"| {name} | {seconds:,.1f} | {cores:.2f} | {' | '.join(cells)} |")
        print(self.rows[-1], flush=True)
        self.write()

    def check(self, holds, claim, seen):
        """A figure without a claim has `holds` None."""
        self.findings.append((holds, claim, seen))
        print(f"{'FAILED' if holds is False else 'ok'}: {claim}: {seen}", flush=True)

    def has_passed(self):
        return self.is_complete and all(holds is not False for holds, _, _ in self.findings)

    def text(self):
        lines = [self.head, "", "| phase | seconds | cores busy | server-1: CPU, peak memory | server-2 | server-3 | driver |"]
        lines += ["|---|---|---|---|---|---|---|", *self.rows, "", "| subject | observed | holds |", "|---|---|---|"]
        words = {True: "yes", False: "**no**", None: ""}
        lines += [f"| {claim} | {seen} | {words[holds]} |" for holds, claim, seen in self.findings]
        verdict = "passed" if self.has_passed() else "failed" if self.is_complete else "incomplete"
        return "\n".join([*lines, "", f"Verdict: {verdict}.", ""])

    def write(self):
        if self.out:
            self.out.write_text(self.text())
