"""Run by `go test ./examples/python`, which starts the relay and sets the environment."""

import os
import subprocess
import sys
import tempfile
import unittest


class CommandTest(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.keys = folder.name
        self.alice, self.bob = f"alice-{self._testMethodName[-20:]}", f"bob-{self._testMethodName[-20:]}"

    def command(self, address, *args, keys=None, code=0):
        """Runs client.py with --wait 0, and returns its lines after the first, and those of standard error."""
        result = subprocess.run(
            [sys.executable, "-B", "client.py", "--relay", f"127.0.0.1:{os.environ['RELAY_TCP']}", "--wait", "0",
             "--address", address, *args],
            env={**os.environ, "SOTTO_PYTHON_KEYS": keys or self.keys}, capture_output=True, text=True, timeout=30)
        self.assertEqual(result.returncode, code, result.stderr)
        return result.stdout.splitlines()[1:], result.stderr.splitlines()

    def queue_for_bob(self, bobs_keys):
        """Exchanges keys through the inboxes, leaves a message for bob, and returns its id."""
        out, errors = self.command(self.alice, "--to", self.bob, code=1)
        self.assertEqual((out, len(errors)), ([], 1), errors)
        self.assertEqual(self.command(self.bob, keys=bobs_keys)[0], [])
        (line,), _ = self.command(self.alice, "--to", self.bob, "--text", "hi")
        self.assertRegex(line, f"^queued {self.bob} [0-9a-f]+$")
        return line.split()[-1]

    def test_prints_what_it_took(self):
        self.queue_for_bob(self.keys)
        self.assertEqual(self.command(self.bob), ([f"deliver {self.alice} hi"], []))
        self.assertEqual(self.command(self.alice), ([], []))

    def test_recipient_without_keys(self):
        id = self.queue_for_bob("off")
        _, (note,) = self.command(self.bob, keys="off")
        self.assertIn("cannot read what was sent to it between runs", note)
        self.assertIn(f"lost {self.bob} {id}", self.command(self.alice)[0])
        _, (error,) = self.command(self.alice, "--to", self.bob, code=1)
        self.assertIn("has changed", error)

    def test_text_requires_a_recipient(self):
        self.assertIn("--text requires --to", self.command(self.alice, "--text", "hi", code=2)[1][-1])
