// The whole conformance suite, as a Jest file with one test for each module. Only `npm run test:conformance`
// runs this file; scripts/test passes the arguments in KRG_CONFORMANCE. See docs/development/conformance.md.
import { startLab, type Lab } from '../helpers/lab';
import { ALLOWED_DIFFERENCES } from './allowed-differences';
import {
  compareRuns,
  failuresOf,
  formatComparison,
  formatHomeRuns,
  formatScore,
  REMOTE_MODES,
  type Comparison,
  type ModuleRun,
} from './compare';
import { missingPackages, MODULES } from './modules';
import { runModule } from './run-module';

const words = (process.env['KRG_CONFORMANCE'] ?? '').split(' ').filter((word) => word !== '');
const namedModes = REMOTE_MODES.filter((mode) => words.includes(`--${mode}`));
const modes = namedModes.length > 0 ? namedModes : REMOTE_MODES;
const namedModules = words.filter((word) => !word.startsWith('--'));
const comparisons: Comparison[] = [];
const homeRuns: ModuleRun[] = [];
let lab: Lab;

// Jest would add a stack trace to each message of console.log.
const print = (text: string): void => void process.stdout.write(`${text}\n`);

beforeAll(async () => {
  const missing = missingPackages().join(' ');
  if (missing !== '') throw new Error(`The conformance suite needs packages: apt-get install ${missing}`);
  lab = await startLab({ nodes: 3, disks: 'own' });
});

afterAll(() => {
  const scores = [formatHomeRuns(homeRuns), ...modes.map((mode) => formatScore(mode, comparisons))];
  print(`\nTotal\n  ${scores.join('\n  ')}\n`);
});

test.concurrent.each(namedModules.length > 0 ? namedModules : MODULES)('%s', async (module) => {
  const home = await runModule(lab, module, 'home');
  homeRuns.push(home);
  print(`${module}, ${formatHomeRuns([home])}`);
  const failures = [];
  for (const mode of modes) {
    const comparison = compareRuns(mode, home, await runModule(lab, module, mode), ALLOWED_DIFFERENCES);
    comparisons.push(comparison);
    print(formatComparison(module, comparison));
    failures.push(...failuresOf(comparison));
  }
  if (failures.length > 0) throw new Error(failures.join('\n'));
});
