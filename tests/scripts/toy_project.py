"""A small repository with the real scripts and a cache of its own, for tests of those scripts."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class ToyProject(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(suffix=" with space"))).resolve()
        self.checkout = self.folder / "checkout"
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.folder),
            "QUORATE_CACHE": str(self.folder / "cache"),
            "OUTSIDE": str(self.folder),
            "PYTHONDONTWRITEBYTECODE": "1",
        }
        (self.folder / ".gitconfig").write_text("[user]\nname = Test\nemail = test@localhost\n")
        shutil.copytree(ROOT / "scripts", self.checkout / "scripts", ignore=shutil.ignore_patterns("demo", "__py*"))
        for name in ("Makefile", ".python-version"):
            shutil.copy(ROOT / name, self.checkout)
        self.write("Cargo.toml", '[workspace.package]\nversion = "1.0.0"\n')
        self.write(".gitignore", "/ignored\n")
        self.run_command("git", "init", "--quiet")
        self.commit()

    def write(self, name, text):
        path = self.checkout / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def commit(self):
        self.run_command("git", "add", "--all")
        self.run_command("git", "commit", "--quiet", "--allow-empty", "--message", "test")
        return self.run_command("git", "rev-parse", "HEAD").strip()

    def switch_to_new_clone(self):
        clone = self.checkout.with_name(self.checkout.name + "+")
        self.run_command("git", "clone", "--quiet", ".", clone)
        self.checkout = clone

    def start(self, *command):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        process = subprocess.Popen(command, cwd=self.checkout, env=self.environment, text=True, **pipes)
        self.enterContext(process)
        self.addCleanup(process.terminate)
        return process

    def run_command(self, *command, status=0):
        process = self.start(*command)
        output = process.communicate()[0]
        self.assertEqual(process.returncode, status, output)
        return output
