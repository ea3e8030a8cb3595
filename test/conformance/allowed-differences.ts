// The tests of the conformance suite whose outcome may differ from the outcome at home. An entry is for a
// difference that no program should depend on, or that docs/reference/limitations.md lists as impossible to
// preserve. A fault of krg is never listed here: the suite keeps failing until the fault is fixed.
import type { AllowedDifference } from './compare';

/** At most five entries for each mode. A hang or a crash is never allowed, even for a listed test. */
export const ALLOWED_DIFFERENCES: readonly AllowedDifference[] = [
  {
    test: 'test_selectors.EpollSelectorTestCase.test_register_file',
    modes: ['remote', 'migrated'],
    reason: 'Linux lets epoll watch any FUSE file, and a FUSE server cannot make epoll_ctl fail with EPERM',
  },
  {
    test: 'stress_ng.Stressors.test_fiemap',
    modes: ['remote', 'migrated'],
    reason: 'FUSE has no request for FS_IOC_FIEMAP, so the optional ioctl fails with EOPNOTSUPP',
  },
  {
    test: 'test_multiprocessing_forkserver.WithProcessesTestBarrier.test_timeout',
    modes: ['migrated'],
    reason: 'timers of 0.5 s and 1 s that both expire during one pause wake their processes in any order',
  },
  {
    test: 'test_multiprocessing_forkserver.WithProcessesTestBarrier.test_default_timeout',
    modes: ['migrated'],
    reason: 'timers of 0.5 s and 1 s that both expire during one pause wake their processes in any order',
  },
  {
    test: 'test_multiprocessing_spawn.WithProcessesTestBarrier.test_timeout',
    modes: ['migrated'],
    reason: 'timers of 0.5 s and 1 s that both expire during one pause wake their processes in any order',
  },
];
