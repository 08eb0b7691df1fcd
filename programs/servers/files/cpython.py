"""Usage: cpython.py MODULE [TEST ..]

Runs CPython's tests of a module except the named ones, and prints the outcome of each.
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
        say(test.id(), "started")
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


def select(suite):
    for test in suite:
        if isinstance(test, unittest.TestSuite):
            yield from select(test)
        elif test.id() not in sys.argv[2:]:
            yield test


# As in a plain `python3 -m test`, no test uses an outside network or a large file.
support.use_resources = []
support.verbose = 0
os.chdir("/tmp")
suite = unittest.defaultTestLoader.loadTestsFromModule(importlib.import_module(f"test.test_{sys.argv[1]}"))
unittest.TestSuite(select(suite)).run(Result())
say("done")
