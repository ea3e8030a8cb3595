// Tests how `krgadm image` shows the progress of a script that reports through scripts/lib/report.sh.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Terminal } from '../../../../../cli/in-agent/command';
import { runScript } from '../../../../../cli/standalone/krgadm/run-script';

const REPORT = join(__dirname, '../../../../../scripts/lib/report.sh');

test('shows the current step and the size of its output, and passes on whole lines and the exit status', async () => {
  const work = mkdtempSync(join(tmpdir(), 'krg-script-'));
  const script = `. "$0"; work=$1
    head -c 1M /dev/zero >"$work/image"
    writing "$work/image" 4194304
    begin image packing
    until [ -e "$work/seen" ]; do sleep 0.05; done
    finish done
    fail 'no space'`;
  const output = { status: [] as string[], out: '', err: '' };
  const terminal: Partial<Terminal> = {
    print: (text) => void (output.out += text),
    warn: (text) => void (output.err += text),
    showStatus: (text) => {
      output.status.push(text);
      if (text.includes('packing, 1.0M')) writeFileSync(join(work, 'seen'), '');
    },
  };
  const status = await runScript('bash', ['-c', script, REPORT, work], terminal as Terminal);
  rmSync(work, { recursive: true });
  expect(status).toBe(1);
  expect(output).toMatchObject({ out: 'image      packing ... done\n', err: 'no space\n' });
  expect(output.status).toContainEqual(expect.stringMatching(/^image +packing, 1\.0M of 4\.0M \(25%\)/));
  expect(output.status.at(-1)).toBe('');
});
