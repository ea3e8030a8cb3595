// The soak test as a Jest file. Only `npm run test:soak` runs this file; scripts/test passes the arguments in
// KRG_SOAK, one on each line. See docs/development/soak.md.
import { parseOptions } from './options';
import { runSoak } from './soak';

const args = (process.env['KRG_SOAK'] ?? '').split('\n').filter((argument) => argument !== '');

// Jest would add a stack trace to each message of console.log.
test('soak', () => runSoak(parseOptions(args), (line) => void process.stdout.write(`${line}\n`)));
