"""Three servers as child processes, formed by the commands that form them on three machines, and their CPU time and memory."""

import json
import os
import subprocess
from pathlib import Path

TICKS = os.sysconf("SC_CLK_TCK")


class Meter:
    """The CPU seconds and peak resident MiB of a process since the last `take`; a restarted process continues the count."""

    def __init__(self):
        self.pid, self.counted, self.cpu, self.peak = None, 0.0, 0.0, 0.0

    def follow(self, pid):
        self.pid, self.counted = pid, 0.0

    def sample(self):
        if self.pid is None:
            return
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        total = (int(fields[11]) + int(fields[12])) / TICKS
        self.cpu, self.counted = self.cpu + total - self.counted, total
        for line in Path(f"/proc/{self.pid}/status").read_text().splitlines():
            if line.startswith("VmHWM:"):
                self.peak = max(self.peak, int(line.split()[1]) / 1024)

    def take(self):
        self.sample()
        taken, self.cpu, self.peak = (self.cpu, self.peak), 0.0, 0.0
        if self.pid is not None:
            # proc(5): resets the peak to the current size.
            Path(f"/proc/{self.pid}/clear_refs").write_text("5")
        return taken


class Server:
    """One server, with its folder, log and token in `folder`."""

    def __init__(self, program, folder, number, flags):
        self.program, self.flags = program, flags
        self.name = f"server-{number}"
        self.port, self.peer_port = 16442 + number, 12379 + number
        self.data = folder / self.name
        self.log, self.token = self.data.with_suffix(".log"), self.data.with_suffix(".token")
        self.process, self.meter = None, Meter()

    def invite(self, other):
        command = [self.program, "token", "create", "--server", f"--data-dir={self.data}"]
        other.token.write_bytes(subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=60).stdout)

    def start(self):
        command = ["join", f"--token-file={self.token}"] if self.token.exists() else ["server"]
        command += [f"--name={self.name}", f"--data-dir={self.data}", f"--secure-port={self.port}", f"--peer-port={self.peer_port}"]
        command += ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--nodes=1", *self.flags]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen([self.program, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.meter.follow(self.process.pid)

    def kill(self):
        process, self.process = self.process, None
        if process is not None:
            self.meter.sample()
            self.meter.follow(None)
            process.kill()
            process.wait()

    def has_ended(self):
        """Whether it has ended by itself. It is not reaped, so that its CPU time can still be read."""
        options = os.WEXITED | os.WNOHANG | os.WNOWAIT
        return self.process is not None and os.waitid(os.P_PID, self.process.pid, options) is not None

    def roles(self):
        """The role of each ready server by its name, as this one sees them."""
        command = [self.program, "status", "--output=json", f"--data-dir={self.data}"]
        output = subprocess.run(command, capture_output=True, check=False, timeout=60).stdout
        rows = json.loads(output)["servers"] if output else []
        return {row["name"]: row["role"] for row in rows if row["state"] == "ready"}

    def disk_mib(self):
        output = subprocess.run(["du", "-sm", self.data], capture_output=True, check=False).stdout
        return int(output.split()[0])
