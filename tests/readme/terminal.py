"""An interactive zsh on a pseudo-terminal, for a user who is not root."""

import os
import pty
import pwd
import re
import select
import signal
import subprocess
import termios
import time
from dataclasses import dataclass

PROMPT = "<ready>"
# zsh calls this function after each command that fails, also in the middle of a pasted block.
SETTINGS = f"""
PS1='{PROMPT}'
TRAPZERR() {{ print "<failed with $?>"; }}
"""
ESCAPE_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
BEGIN_PASTE, END_PASTE = "\x1b[200~", "\x1b[201~"
BLOCK_STARTS = "\x1b[?2004l"
"""zsh turns bracketed paste off when it runs what was entered."""
SECONDS_MAX = 600


@dataclass(frozen=True)
class Result:
    output: str
    failures: list[int]
    """The exit codes of the commands that failed."""


def ordinary_user():
    """Return the account `nobody` if the tests run as root, and otherwise their own."""
    return pwd.getpwnam("nobody") if os.geteuid() == 0 else pwd.getpwuid(os.geteuid())


class Terminal:
    def __init__(self, folder, environment, groups):
        home = environment["HOME"]
        with open(f"{home}/.zshrc", "w") as file:
            file.write(SETTINGS)
        self._terminal, inside = pty.openpty()
        termios.tcsetwinsize(inside, (40, 120))
        user = ordinary_user()
        identity = {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": groups}
        os.fchown(inside, user.pw_uid, -1)
        self._shell = subprocess.Popen(
            ["setsid", "--ctty", "zsh", "--no-globalrcs", "--interactive"],
            cwd=folder,
            env={**environment, "TERM": "xterm"},
            stdin=inside,
            stdout=inside,
            stderr=inside,
            **(identity if os.geteuid() == 0 else {}),
        )
        os.close(inside)
        self._read_until(PROMPT)

    def paste(self, block):
        """Paste a block as a terminal does, press Enter, and wait for the next prompt."""
        os.write(self._terminal, f"{BEGIN_PASTE}{block.strip()}{END_PASTE}\r".encode())
        shown = self._read_until(f"{re.escape(BLOCK_STARTS)}.*{PROMPT}")
        output = ESCAPE_SEQUENCE.sub("", shown.partition(BLOCK_STARTS)[2]).replace("\r", "")
        print(f"$ {block.strip()}{output}")  # noqa: T201
        return Result(output, [int(code) for code in re.findall(r"<failed with (\d+)>", output)])

    def close(self):
        """Hang up, which also ends the shell's jobs."""
        self._shell.send_signal(signal.SIGHUP)
        os.close(self._terminal)
        self._shell.wait(SECONDS_MAX)

    def _read_until(self, pattern):
        shown = b""
        deadline = time.monotonic() + SECONDS_MAX
        while not re.search(pattern.encode(), shown, re.S):
            left = max(deadline - time.monotonic(), 0)
            assert select.select([self._terminal], [], [], left)[0], shown.decode(errors="replace")
            shown += os.read(self._terminal, 1 << 16)
        return shown.decode(errors="replace")
