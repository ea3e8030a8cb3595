// A slice of the conformance suite (docs/development/conformance.md), and a check that the suite notices each
// kind of difference. The slice must give the same result on a busy machine, so the slice has only tests
// without deadlines, and migrates between tests.
import { ALLOWED_DIFFERENCES } from '../conformance/allowed-differences';
import { compareRuns, failuresOf, formatComparison, REMOTE_MODES } from '../conformance/compare';
import { missingPackages } from '../conformance/modules';
import { HANG_TIMEOUT_MS, runModule } from '../conformance/run-module';
import { startLab, type Lab } from '../helpers/lab';

/** Each module with the number of tests between two migrations. */
const SLICE: ReadonlyArray<[string, number]> = [
  ['test_posix', 60],
  ['test_tempfile.TestTemporaryDirectory', 6],
  ['test_shutil.TestMove', 10],
  ['test_mmap', 15],
  ['stress_ng.Stressors.test_rename', 1],
];
/** Longer than HANG_TIMEOUT_MS, so that the suite reports a hang before Jest gives up. */
const TIMEOUT_MS = 300_000;

const missing = missingPackages().join(' ');
if (missing !== '') console.warn(`krg-skip-ok: missing ${missing}; run scripts/setup-test`);
const withPackages = missing === '' ? describe : describe['skip'];

withPackages('the conformance suite', () => {
  let lab: Lab;

  beforeAll(async () => {
    lab = await startLab({ nodes: 3, disks: 'own' });
  });

  afterAll(async () => {
    await lab.stop();
  });

  test.each(SLICE)(
    '%s behaves as at home on a remote node and across migrations',
    async (module, testsPerMigration) => {
      const home = await runModule(lab, module, 'home');
      for (const mode of REMOTE_MODES) {
        const run = await runModule(lab, module, mode, { testsPerMigration });
        const comparison = compareRuns(mode, home, run, ALLOWED_DIFFERENCES);
        // A run in which no migration took the tests to another node is a failure too.
        if (failuresOf(comparison).length > 0) throw new Error(formatComparison(module, comparison));
      }
    },
    TIMEOUT_MS,
  );

  test(
    'reports a failure, a hang, a crash and a skip, and runs the remaining tests',
    async () => {
      const module = 'self_check.AwayFromHome';
      const home = await runModule(lab, module, 'home');
      const hangTimeoutMs = (name: string): number => (name.endsWith('hangs') ? 500 : HANG_TIMEOUT_MS);
      const remote = await runModule(lab, module, 'remote', { hangTimeoutMs });
      expect(failuresOf(compareRuns('remote', home, remote, []))).toEqual([
        `remote: ${module}.test_1_fails: fail, at home pass`,
        `remote: ${module}.test_2_hangs: hang, at home pass`,
        `remote: ${module}.test_3_crashes: crash, at home pass`,
        `remote: ${module}.test_4_skips: skip, at home pass`,
      ]);
      expect(remote.results.get(`${module}.test_5_passes`)).toMatchObject({ outcome: 'pass', node: 'n2' });
    },
    TIMEOUT_MS,
  );

  test(
    'starts the next test on the remote node again after a recall',
    async () => {
      const { results } = await runModule(lab, 'self_check.Recalled', 'remote');
      const passedRemotely = { outcome: 'pass', node: 'n2' };
      expect([...results.values()]).toMatchObject([passedRemotely, passedRemotely]);
    },
    TIMEOUT_MS,
  );

  test(
    'migrates a test while the test runs',
    async () => {
      const { results } = await runModule(lab, 'self_check.Migrated', 'migrated');
      expect([...results.values()]).toMatchObject([{ outcome: 'pass' }]);
    },
    TIMEOUT_MS,
  );
});
