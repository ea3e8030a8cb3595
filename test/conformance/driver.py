"""Runs one module of the conformance suite, and reports each test to run-module.ts.

Usage: driver.py MODULE FIRST PAUSE_EVERY

MODULE is a module, class or test of CPython's regression suite (test_*), or of a file in this folder.
The driver skips the tests before index FIRST, so that a run can continue after a hang or a crash.
Before the first test, and then after every PAUSE_EVERY tests (0: never), the driver waits for a line
on stdin. With a PAUSE_EVERY of -1, the driver waits after each test that has changed its node.
Each event is a line on stdout: MARKER and a JSON object.
"""
import faulthandler
import json
import os
import sys
import unittest

MARKER = "@@conformance "
MAX_DETAIL = 600  # an escaped event must usually fit in PIPE_BUF, or other output could split the line
PID = os.getpid()
NODE_LINK = "/run/krg/node"
FIRST_NODE = os.readlink(NODE_LINK)  # loading a module can cause a recall too


def report(event, **fields):
    if os.getpid() == PID:  # a forked child of a test can return into the driver
        os.write(1, f"\n{MARKER}{json.dumps({'event': event, **fields})}\n".encode())


def flatten(suite):
    for test in suite:
        if isinstance(test, unittest.TestSuite):
            yield from flatten(test)
        else:
            yield test


class Reporter(unittest.TestResult):
    """Reports one outcome for each test, and for each class or module whose setup fails or skips."""

    def __init__(self, first, pause_every, gate):
        super().__init__()
        self.first, self.pause_every, self.gate = first, pause_every, gate
        self.indexes = {}
        self.current = None
        self.node = FIRST_NODE

    def pause(self):
        report("pause")
        os.read(self.gate, 1)

    def is_pause_due(self):
        if self.pause_every < 0:
            return current_node() != FIRST_NODE
        return self.pause_every and self.testsRun and self.testsRun % self.pause_every == 0

    def startTest(self, test):
        if self.is_pause_due():
            self.pause()
        self.node = current_node()
        super().startTest(test)
        self.current = ("pass", "")
        report("start", test=name_of(test), index=self.indexes.get(id(test), self.first))

    def stopTest(self, test):
        super().stopTest(test)
        if self.current is not None:
            report_result(test, self.node, *self.current)
        self.current = None

    def record(self, test, outcome, detail):
        if self.current is None:
            report_result(test, self.node, outcome, detail)
        elif self.current[0] != "fail":
            self.current = (outcome, detail)

    def addFailure(self, test, err):
        self.record(test, "fail", self._exc_info_to_string(err, test))

    addError = addFailure

    def addSubTest(self, test, subtest, err):
        if err is not None:
            self.addFailure(test, err)

    def addSkip(self, test, reason):
        self.record(test, "skip", str(reason))

    def addUnexpectedSuccess(self, test):
        self.record(test, "fail", "unexpected success")


def name_of(test):
    return test.id().removeprefix("test.")


def current_node():
    return os.readlink(NODE_LINK)


def report_result(test, node, outcome, detail):
    report("result", test=name_of(test), outcome=outcome, detail=detail[-MAX_DETAIL:].strip(), node=node)


def probe_extended_attributes():
    """Runs CPython's cached probe, and closes the descriptor that the probe leaks.

    The descriptor's file is deleted and has an extended attribute, which would prevent every migration.
    """
    from test.support import os_helper

    leaked = os.dup(0)  # the lowest free number, which the probe gets next
    os.close(leaked)
    os_helper.can_xattr()
    os.closerange(leaked, leaked + 1)


def main():
    name, first, pause_every = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    report("pid", pid=PID)
    gate = os.dup(0)  # the tests and their children must not consume the lines that end a pause
    with open(os.devnull) as null:
        os.dup2(null.fileno(), 0)
    faulthandler.enable()

    from test import support

    support.verbose = 0
    support.use_resources = ["subprocess", "walltime"]  # no Internet, audio or huge files
    if name.startswith("test_socketserver"):  # asks for the Internet, but uses only the loopback interface
        support.use_resources.append("network")
    if name.startswith(("test_os", "test_shutil")):
        probe_extended_attributes()
    loader = unittest.TestLoader()
    try:
        tests = list(flatten(loader.loadTestsFromName(f"test.{name}" if name.startswith("test_") else name)))
    except unittest.SkipTest as reason:
        sys.exit(f"{name} does not run on this machine: {reason}")
    if loader.errors:
        sys.exit(loader.errors[0])

    reporter = Reporter(first, pause_every, gate)
    reporter.indexes = {id(test): index for index, test in enumerate(tests)}
    suite = unittest.TestSuite(tests[first:])
    del tests  # the suite frees each finished test, which keeps the tests' many garbage collections fast
    reporter.pause()
    suite.run(reporter)
    report("end")


if __name__ == "__main__":  # multiprocessing imports this file again in its workers
    main()
