// Tests that a SIGUSR1 before krg's first statement cannot open Node.js's debugger. A confined service with UID 0
// may signal root's processes, and could run code in them through the debugger. Needs no lab.
import { spawnSync } from 'node:child_process';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const BIN = join(__dirname, '../../bin');
const scratch = scratchDirectory();
const preload = join(scratch.path, 'open-debugger.cjs');
const env = { ...process.env, NODE_OPTIONS: `--require=${preload} --inspect-port=0` };

beforeAll(() => {
  // Without arguments, open() listens on the same address as SIGUSR1 does.
  const script = `const inspector = require('node:inspector');
    try { inspector.open(); } catch {}
    console.error('debugger:', inspector.url() ?? 'closed');
    process.exit(1);`;
  writeFileSync(preload, script);
});
afterAll(() => scratch.remove());

test('no command can open the debugger', () => {
  const results = readdirSync(BIN).flatMap((name) => {
    const { stderr } = spawnSync(join(BIN, name), ['--help'], { env, encoding: 'utf8' });
    return (stderr.match(/^debugger: .*/m) ?? []).map((line) => `${name} ${line}`);
  });
  expect(results).toEqual(expect.arrayContaining(['krgd debugger: closed', 'krgadm debugger: closed']));
  expect(results.filter((line) => !line.endsWith('closed'))).toEqual([]);
}, 60_000);

test('no Node.js process below a setup or image script can open the debugger', () => {
  const script = `. ${join(BIN, '../scripts/lib/report.sh')}; sh -c 'node -e 0'`;
  expect(spawnSync('bash', ['-c', script], { env, encoding: 'utf8' }).stderr).toMatch(/^debugger: closed$/m);
});
