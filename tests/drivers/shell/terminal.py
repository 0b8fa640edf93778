"""Runs a program in a pseudo-terminal, types into it, and waits for its output."""

import contextlib
import os
import pty
import re
import select
import signal
import termios

ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|[\r\x07]")
# The line editor turns bracketed paste on when it begins to read a line.
READING = "\x1b[?2004h"
PROMPT = "<prompt>"
HANG_SECONDS = 60


class Terminal:
    def __init__(self, command, environment):
        self.pid, self.device = pty.fork()
        if self.pid == 0:
            termios.tcsetwinsize(0, (24, 200))
            os.execve(command[0], command, environment)
        self.received = b""
        self.position = 0

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.pid:
            os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)
        os.close(self.device)

    def type(self, keys):
        os.write(self.device, keys.encode())

    def expect(self, text):
        """Returns the unread output up to and including `text`, without escape sequences."""
        while True:
            unread = ESCAPES.sub("", self.received.decode(errors="replace").replace(READING, PROMPT))[self.position :]
            if text in unread:
                end = unread.index(text) + len(text)
                self.position += end
                return unread[:end]
            more = b""
            if select.select([self.device], [], [], HANG_SECONDS)[0]:
                with contextlib.suppress(OSError):
                    more = os.read(self.device, 65536)
            assert more, f"expected {text!r} in:\n{unread}"
            self.received += more

    def run(self, line, *expected):
        """Enters a line, and checks and returns the output between its echo and the next prompt."""
        self.type(line + "\r")
        output = self.expect(PROMPT).partition("\n")[2]
        for text in expected:
            assert text in output, f"{line}: expected {text!r} in:\n{output}"
        return output

    def interrupt(self):
        self.type("\x03")
        self.expect(PROMPT)

    def exit_code(self):
        _, status = os.waitpid(self.pid, 0)
        self.pid = None
        return os.waitstatus_to_exitcode(status)
