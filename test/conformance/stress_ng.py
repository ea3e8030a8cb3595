"""Presents `stress-ng --verify` to driver.py as a module with one test for each stressor.

The list has the stressors that use the kernel's files, memory, processes, signals, IPC and sockets as
an ordinary user. Stressors that only compute, need root, or exhaust the machine are left out.
"""
import subprocess
import unittest

SECONDS = 3
NO_RESOURCE, NOT_IMPLEMENTED = 3, 4  # exit statuses of stress-ng

STRESSORS = """
    access alarm chdir chmod chown clock context copy-file dir dirdeep dnotify dup epoll eventfd
    exit-group fallocate fcntl fiemap fifo file-ioctl filename flock fork fp-error full futex get
    getdent getrandom hdd inotify iomix itimer kcmp kill lease link locka lockf lockofd memfd mincore
    mknod mmap mq mremap msg msync mutex null pidfd pipe poll pthread pty readahead rename revio rlimit
    seal seek sem sem-sysv sendfile set shm shm-sysv sigabrt sigfd sigfpe sigpending sigsegv sock sockfd
    sockpair spawn symlink sync-file tee touch udp utime vm vm-rw wait xattr zero zombie
""".split()

# The defaults are up to 1 GiB, or thousands of processes.
LIMITS = {
    **{name: f"--{name}-bytes=16M" for name in "fallocate fiemap hdd iomix memfd mmap mremap".split()},
    **{name: f"--{name}-bytes=16M" for name in "msync readahead revio sync-file vm vm-rw".split()},
    "copy-file": "--copy-file-bytes=128M",
    "chdir": "--chdir-dirs=64",
    "dir": "--dir-dirs=256",
    "dirdeep": "--dirdeep-inodes=500",
    "pthread": "--pthread-max=32",
    "pty": "--pty-max=16",
    "seek": "--seek-size=16M",
    "zombie": "--zombie-max=32",
}


class Stressors(unittest.TestCase):
    def stress(self, name):
        limit = [LIMITS[name]] if name in LIMITS else []
        command = ["stress-ng", f"--{name}=1", *limit, "--verify", f"--timeout={SECONDS}"]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace")
        # stress-ng exits with status 0 after some skips and some failed checks.
        failures = [line for line in done.stdout.splitlines() if " fail: " in line]
        if failures or done.returncode not in (0, NO_RESOURCE, NOT_IMPLEMENTED):
            self.fail(f"exit status {done.returncode}\n" + ("\n".join(failures[:3]) or done.stdout))
        if done.returncode != 0 or "skipping stressor" in done.stdout or "will be skipped" in done.stdout:
            self.skipTest(done.stdout)


for stressor in STRESSORS:
    setattr(Stressors, f"test_{stressor.replace('-', '_')}", lambda self, name=stressor: self.stress(name))
