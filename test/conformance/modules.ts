// The modules of the conformance suite, and the Debian packages that provide them.
import { spawnSync } from 'node:child_process';

/** Debian's Python, to which the packaged regression suite belongs. */
export const PYTHON = '/usr/bin/python3';

const CPYTHON_MODULES = {
  files: `os posix fcntl mmap shutil tempfile stat glob pathlib posixpath fileio file io filecmp
    unicode_file unicode_file_functions dbm_dumb mailbox`,
  processes: `subprocess popen fork1 wait3 wait4 pty openpty resource time pwd grp signal eintr file_eintr
    faulthandler`,
  threads: 'thread threading threadsignals threadedtempfile queue',
  network: `socket ssl select selectors poll epoll socketserver httplib httpservers ftplib imaplib poplib
    urllib2_localnet xmlrpc logging asyncio`,
  pools: 'multiprocessing_fork multiprocessing_forkserver multiprocessing_spawn concurrent_futures',
};

/** The system-related modules of CPython's regression suite, and the stressors in stress_ng.py. */
export const MODULES: readonly string[] = [
  ...Object.values(CPYTHON_MODULES).flatMap((names) => names.split(/\s+/).map((name) => `test_${name}`)),
  'stress_ng',
];

/** Returns the names of the Debian packages that the suite needs and this machine lacks. */
export function missingPackages(): string[] {
  const python = (code: string): { status: number | null; stdout: string } =>
    spawnSync(PYTHON, ['-c', code], { encoding: 'utf8' });
  const version = python('import sys; print(*sys.version_info[:2], sep=".", end="")');
  if (version.status !== 0) return ['python3'];
  const hasSuite = python('import importlib.util as u; exit(not u.find_spec("test.test_os"))').status === 0;
  const hasStressNg = spawnSync('stress-ng', ['--version']).status === 0;
  return [
    ...(hasSuite ? [] : [`libpython${version.stdout}-testsuite`]),
    ...(hasStressNg ? [] : ['stress-ng']),
  ];
}
