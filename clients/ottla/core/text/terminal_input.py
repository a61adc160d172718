"""Reads what is typed or pasted into a terminal, with lines of any length.

A terminal in line mode (ICANON) drops the end of a long line without an error: Linux keeps 4,095
bytes, macOS about 1,024. This module therefore turns the line mode off while it reads, and edits
lines itself. The terminal still turns Ctrl-C and Ctrl-Z into signals.

Text that arrived earlier (type-ahead) has passed through the line mode. If one of its lines reaches
the limit, nobody can know whether it is complete, so it is refused.

A terminal whose line mode is already off, such as a raw serial line, cuts no line. Its bytes are
data and not keys, so it is read unchanged.

Windows has no such mode to turn off. Its console is read unchanged.
"""

from __future__ import annotations

import contextlib
import io
import locale
import os
import select
import signal
import struct
import sys
import threading
import time
from collections.abc import Iterator
from importlib import import_module
from typing import Any, BinaryIO, Final, cast

from ottla.core.errors import ConfigError
from ottla.core.text.line_editor import EditingKeys, LineEditor

# Type checkers know only the names of one system.
_os: Final[Any] = os
_signal: Final[Any] = signal
fcntl: Any = None
termios: Any = None
with contextlib.suppress(ImportError):  # Windows
    fcntl, termios = import_module("fcntl"), import_module("termios")

_LOCAL_FLAGS, _KEYS = 3, 6
"""Positions in the result of `termios.tcgetattr`."""
_READ_BYTES: Final = 64 * 1024
_ECHO_WRITE_TIMEOUT_SECONDS: Final = 1.0
_PASTE_PAUSE_SECONDS: Final = 0.1
_PASTE_DISCARD_SECONDS_MAX: Final = 2.0


class TruncatedLineError(ConfigError):
    """The terminal may have dropped a part of a line before the command began to read."""


@contextlib.contextmanager
def untruncated_input(stream: BinaryIO, *, is_secret: bool = False) -> Iterator[io.BufferedReader]:
    """Yield a stream that reads long lines whole if `stream` is in line mode, or else `stream`.

    Reading raises TruncatedLineError for type-ahead that may be incomplete. A secret is not shown,
    and its type-ahead is discarded, since the terminal has shown it.
    """
    if not (termios and stream.isatty() and (is_secret or _is_in_line_mode(stream.fileno()))):
        yield cast(io.BufferedReader, stream)
        return
    terminal = _TerminalLineReader(stream.fileno(), is_secret=is_secret)
    with io.BufferedReader(terminal) as reader, terminal.without_line_mode():
        yield cast(io.BufferedReader, reader)


def read_standard_input(bytes_max: int = -1) -> bytes:
    """Read standard input to its end, or up to `bytes_max`. Raises TruncatedLineError."""
    with untruncated_input(sys.stdin.buffer) as stream:
        return stream.read(bytes_max)


def ask_password(prompt: str) -> str:
    """Read one line from the terminal without showing it. Raises EOFError for Ctrl-D."""
    with contextlib.ExitStack() as stack:
        try:
            terminal: BinaryIO = stack.enter_context(open(_os.ctermid(), "rb"))
        except (AttributeError, OSError):  # Windows, or no terminal controls this process
            if not (termios and sys.stdin is not None and sys.stdin.isatty()):
                from getpass import getpass

                return getpass(prompt)
            terminal = sys.stdin.buffer
        stream = stack.enter_context(untruncated_input(terminal, is_secret=True))
        stack.callback(print, file=sys.stderr)
        sys.stderr.write(prompt)
        sys.stderr.flush()
        line = stream.readline()
    if not line:
        raise EOFError
    try:
        return line.removesuffix(b"\n").decode(locale.getpreferredencoding(False))
    except UnicodeDecodeError as error:
        raise ConfigError(f"the password is not {error.encoding} text") from None


class _TerminalLineReader(io.RawIOBase):
    """Returns the finished lines of a terminal. The caller keeps `descriptor` open."""

    def __init__(self, descriptor: int, *, is_secret: bool) -> None:
        self._descriptor = descriptor
        self._is_secret = is_secret
        self._saved_mode: list[Any] | None = None
        """The terminal's original mode, which must be restored.

        None while the terminal is in its original mode.
        """
        self._type_ahead_bytes = 0
        """How many of the unread bytes the line mode has already edited and shown."""
        self._line_bytes_max = _line_limit_bytes(descriptor)
        self._echoes_input = False
        self._is_echo_blocked = False
        self._editor = LineEditor(_editing_keys(descriptor))
        try:  # `descriptor` may be read-only, and O_NONBLOCK on it would affect the shell
            flags = os.O_WRONLY | _os.O_NOCTTY | _os.O_NONBLOCK
            self._echo_descriptor = os.open(_os.ttyname(descriptor), flags)
        except OSError:  # after `su`, the device belongs to another user
            self._echo_descriptor = os.dup(descriptor)

    def readable(self) -> bool:
        return True

    def isatty(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._descriptor

    def close(self) -> None:
        if not self.closed:
            os.close(self._echo_descriptor)
        super().close()

    def readinto(self, buffer: Any) -> int:
        # `editor.finished` has the completed lines, and `has_ended` is set by Ctrl-D in an empty
        # line.
        editor = self._editor
        while not (editor.finished or editor.has_ended):
            data = os.read(self._descriptor, _READ_BYTES)
            if not data:  # the terminal is closed, and nobody has confirmed the unfinished line
                break
            type_ahead_bytes, self._type_ahead_bytes = self._type_ahead_bytes, 0
            if max(map(len, data[:type_ahead_bytes].split(b"\n"))) >= self._line_bytes_max:
                raise TruncatedLineError(
                    "a long line was pasted before the command was ready, and the terminal keeps "
                    f"only {self._line_bytes_max} bytes of such a line; paste it later, or use "
                    "a file"
                )
            editor.add_type_ahead(data[:type_ahead_bytes])
            self._echo(editor.add_keys(data[type_ahead_bytes:]))
        count = min(len(buffer), len(editor.finished))
        buffer[:count] = editor.finished[:count]
        del editor.finished[:count]
        return count

    @contextlib.contextmanager
    def without_line_mode(self) -> Iterator[None]:
        """Turn the line mode off until the block ends, or a signal ends or stops the process."""
        handled_signals = []
        if threading.current_thread() is threading.main_thread():
            stop_signals = (_signal.SIGTSTP, signal.SIGTERM, _signal.SIGHUP, _signal.SIGQUIT)
            handled_signals = [
                number for number in stop_signals if signal.getsignal(number) == signal.SIG_DFL
            ]
        try:
            for number in handled_signals:
                signal.signal(number, self._on_signal)
            self._leave_line_mode()
            yield
        except Exception:
            self._discard_paste()
            raise
        finally:
            self._restore_mode()
            for number in handled_signals:
                signal.signal(number, signal.SIG_DFL)
            if self._editor.has_unfinished_line:
                self._echo(b"\n")

    def _on_signal(self, number: int, frame: object) -> None:
        self._restore_mode()
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)  # only Ctrl-Z returns, when the process continues
        signal.signal(number, self._on_signal)
        self._editor.drop_unfinished_line()  # as the line mode does
        self._leave_line_mode()

    def _leave_line_mode(self) -> None:
        try:
            # This call suspends a background job until it is in the foreground. Otherwise the next
            # line would save the mode that the shell's line editor has set, and restore that wrong
            # mode later.
            termios.tcflow(self._descriptor, termios.TCOON)
            self._saved_mode = termios.tcgetattr(self._descriptor)
            flags = self._saved_mode[_LOCAL_FLAGS]
            mode = termios.tcgetattr(self._descriptor)
            mode[_LOCAL_FLAGS] &= ~(termios.ICANON | termios.ECHO | termios.IEXTEN)
            mode[_KEYS][termios.VMIN], mode[_KEYS][termios.VTIME] = 1, 0
            when = termios.TCSAFLUSH if self._is_secret else termios.TCSANOW
            termios.tcsetattr(self._descriptor, when, mode)
        except termios.error as error:
            raise ConfigError(f"cannot read the terminal: {error.args[-1]}") from None
        self._echoes_input = bool(flags & termios.ECHO) and not self._is_secret
        if flags & termios.ICANON:
            unread = fcntl.ioctl(self._descriptor, termios.FIONREAD, struct.pack("i", 0))
            (self._type_ahead_bytes,) = struct.unpack("i", unread)

    def _restore_mode(self) -> None:
        if self._saved_mode is not None:
            with contextlib.suppress(termios.error):  # the terminal is closed
                when = termios.TCSAFLUSH if self._is_secret else termios.TCSANOW
                termios.tcsetattr(self._descriptor, when, self._saved_mode)
            self._saved_mode = None

    def _discard_paste(self) -> None:
        """Read the rest of a paste after an error. Otherwise the shell would run its lines."""
        deadline = time.monotonic() + _PASTE_DISCARD_SECONDS_MAX
        with contextlib.suppress(OSError):
            while (
                self._saved_mode is not None
                and time.monotonic() < deadline
                and select.select([self._descriptor], [], [], _PASTE_PAUSE_SECONDS)[0]
                and os.read(self._descriptor, _READ_BYTES)
            ):
                pass

    def _echo(self, data: bytes) -> None:
        """Echo typed input.

        The echo is dropped if the terminal accepts no output, as when a script writes to the
        terminal but never reads from it.
        """
        with contextlib.suppress(OSError):
            while data and self._echoes_input:
                seconds = 0 if self._is_echo_blocked else _ECHO_WRITE_TIMEOUT_SECONDS
                self._is_echo_blocked = not select.select([], [self._echo_descriptor], [], seconds)[
                    1
                ]
                if self._is_echo_blocked:
                    return
                data = data[os.write(self._echo_descriptor, data) :]


def _is_in_line_mode(descriptor: int) -> bool:
    try:
        # A background job waits here, so that it does not see the mode of the shell's line editor.
        termios.tcflow(descriptor, termios.TCOON)
        return bool(termios.tcgetattr(descriptor)[_LOCAL_FLAGS] & termios.ICANON)
    except termios.error as error:
        raise ConfigError(f"cannot read the terminal: {error.args[-1]}") from None


def _line_limit_bytes(descriptor: int) -> int:
    """Return the length from which the line mode may have cut a line, without its line end."""
    with contextlib.suppress(OSError):
        if _os.fpathconf(descriptor, "PC_MAX_CANON") == 255:  # Linux reports POSIX's minimum
            return 4095
    return 1022


def _editing_keys(descriptor: int) -> EditingKeys:
    """Return the keys that `stty` has set."""
    keys = termios.tcgetattr(descriptor)[_KEYS]

    def key(index: int) -> int | None:
        code: int = keys[index][0] if isinstance(keys[index], bytes) else 0
        return None if code in (0, 0xFF) else code  # "disabled" on Linux and on macOS

    return EditingKeys(
        erase=key(termios.VERASE),
        erase_word=key(termios.VWERASE),
        erase_line=key(termios.VKILL),
        literal_next=key(termios.VLNEXT),
        end=key(termios.VEOF),
    )
