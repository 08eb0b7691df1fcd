"""Usage: cpython.py MODULE

Runs CPython's tests of a module, and prints the outcome of each.
"""

import importlib
import os
import sys
import unittest

from test import support


def say(*words):
    os.write(1, f"\n= {' '.join(str(word) for word in words)}\n".encode())


class Result(unittest.TestResult):
    def startTest(self, test):
        self.outcome = "ok"

    def stopTest(self, test):
        say(test.id(), self.outcome)

    def addError(self, test, error):
        self.outcome = f"error {error[1]!r:.200}"

    def addFailure(self, test, error):
        self.outcome = f"wrong {error[1]!r:.200}"

    def addSubTest(self, test, subtest, error):
        if error:
            (self.addFailure if isinstance(error[1], AssertionError) else self.addError)(test, error)

    def addSkip(self, test, reason):
        self.outcome = f"skipped {reason!r}"


# As in a plain `python3 -m test`, no test uses an outside network or a large file.
support.use_resources = []
support.verbose = 0
os.chdir("/tmp")
unittest.defaultTestLoader.loadTestsFromModule(importlib.import_module(f"test.test_{sys.argv[1]}")).run(Result())
say("done")
