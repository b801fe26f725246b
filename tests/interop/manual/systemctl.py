"""Takes the place of `systemctl` at the machines of the manual, where systemd does not run.

The real one enables a unit. This one starts and stops the unit's command, with its credentials and
its state folder, and waits for `Type=notify`. It ignores the unit's user and its sandbox.
"""

import os
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path
from string import Template

PATIENCE = 120.0


def unit_file(name):
    files = (Path(place, f"systemd/system/{name}.service") for place in ("/etc", "/usr/lib"))
    return next(filter(Path.exists, files)).read_text()


def settings(name):
    return dict(re.findall(r"^(\w+)=(.*)", unit_file(name), re.M))


def start(name):
    unit, folder = settings(name), Path("/run/units", name)
    folder.mkdir(parents=True)
    given = {"CREDENTIALS_DIRECTORY": str(folder), "NOTIFY_SOCKET": f"{folder}/notify"}
    for credential, source in re.findall(r"^LoadCredential=(.*):(.*)", unit_file(name), re.M):
        shutil.copy(source, folder / credential)
    if "StateDirectory" in unit:
        Path("/var/lib", unit["StateDirectory"]).mkdir(exist_ok=True)
    command = Template(unit["ExecStart"].lstrip("!")).substitute(given).split()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices:
        notices.bind(given["NOTIFY_SOCKET"])
        os.chmod(given["NOTIFY_SOCKET"], 0o666)
        notices.settimeout(PATIENCE)
        process = subprocess.Popen(command, cwd="/", env=os.environ | given, start_new_session=True)
        (folder / "pid").write_text(str(process.pid))
        while unit.get("Type") == "notify" and b"READY=1" not in notices.recv(4096):
            pass


def stop(name, by="KillSignal"):
    folder = Path("/run/units", name)
    if folder.exists():
        process = os.pidfd_open(int((folder / "pid").read_text()))
        signal.pidfd_send_signal(process, signal.Signals[settings(name).get(by, "SIGTERM")])
        assert select.select([process], [], [], PATIENCE)[0], f"{name} does not end"
        shutil.rmtree(folder)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["enable", *options, name] if options in ([], ["--now"]):
            subprocess.run(["/usr/bin/systemctl", "--root=/", "enable", name], check=True)
            if options:
                start(name)
        case ["start", name]:
            start(name)
        case ["stop", name]:
            stop(name)
        case ["reload", name]:
            pid = Path("/run/units", name, "pid").read_text()
            command = Template(settings(name)["ExecReload"]).substitute(MAINPID=pid)
            subprocess.run(command.split(), check=True)
        case ["restart", name]:
            stop(name, "RestartKillSignal")
            start(name)
        case _:
            sys.exit(f"this systemctl cannot {sys.argv[1:]}")
