// Tests which processes count as other writers of a file that a job has open for appending.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, mkdtempSync, openSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findAppendedFiles } from '../../agent/checkpoint/jobs/appended-files';
import { ProcessTable } from '../../agent/platform/linux/process-table';
import type { UserFiles } from '../../agent/platform/native/user-files';

// Forks a child after the first line of input. Both processes exit at the end of the input.
const JOB = 'exec 3>>"$0"; echo; read line; (echo; read line); true';

test('a child that the job forks after its tree was listed is not another writer', async () => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'krg-appended-')));
  const link = join(directory, 'log');
  const job = spawn('sh', ['-c', JOB, link], { stdio: ['pipe', 'pipe', 'inherit'] });
  try {
    await once(job.stdout, 'data');
    const table = new ProcessTable('/krg', 1);
    table.refresh();
    const tree = table.treeOf(table.byOuterPid(job.pid!)!);
    job.stdin.write('\n');
    await once(job.stdout, 'data');
    table.refresh();
    const open = [[{ link, flags: constants.O_WRONLY | constants.O_APPEND, linkCount: 1 }]];
    const files = { descriptors: () => Promise.resolve({ open }) } as unknown as UserFiles;
    expect(await findAppendedFiles({ files, table }, tree)).toMatchObject([{ isShared: false }]);
    const other = openSync(link, 'a');
    const found = await findAppendedFiles({ files, table }, tree);
    closeSync(other);
    expect(found).toMatchObject([{ isShared: true }]);
  } finally {
    job.stdin.end();
    await once(job, 'exit');
    rmSync(directory, { recursive: true });
  }
});
