"""Tests that depend on the node on purpose, to prove that the suite notices each kind of difference."""
import os
import time
import unittest


def node():
    return os.readlink("/run/krg/node")


class AwayFromHome(unittest.TestCase):
    """Every test passes on n1. Only the last test passes on another node."""

    def test_1_fails(self):
        with self.subTest():
            self.assertEqual(node(), "n1")

    def test_2_hangs(self):
        while node() != "n1":
            time.sleep(1)

    def test_3_crashes(self):
        if node() != "n1":
            os._exit(7)

    def test_4_skips(self):
        if node() != "n1":
            self.skipTest("not at home")

    def test_5_passes(self):
        pass


class Migrated(unittest.TestCase):
    def test_waits_for_a_migration(self):
        start = node()
        while node() == start:
            time.sleep(0.05)


class Recalled(unittest.TestCase):
    def test_1_opens_a_named_pipe(self):
        os.mkfifo("pipe")
        os.close(os.open("pipe", os.O_RDWR))
        self.assertEqual(node(), "n1")

    def test_2_passes(self):
        pass
