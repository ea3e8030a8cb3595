// Tests which processes count as other writers of a file that a job has open for appending.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, mkdtempSync, openSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findAppendedFiles } from '../../agent/checkpoint/jobs/appended-files';
import { findWrittenByOthers } from '../../agent/migration/home/appended-files';
import { readStat } from '../../agent/platform/linux/proc/proc';
import type { UserFiles } from '../../agent/platform/native/user-files';
import { eventually } from '../helpers/eventually';
import { createProcessTable } from '../helpers/process-table';

// Forks a child after the first line of input. Both processes exit at the end of the input.
const JOB = 'exec 3>>"$0"; echo; read line; (echo; read line); true';

test('a child that the job forks after its tree was listed is not another writer', async () => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'krg-appended-')));
  const link = join(directory, 'log');
  const job = spawn('sh', ['-c', JOB, link], { stdio: ['pipe', 'pipe', 'inherit'] });
  try {
    await once(job.stdout, 'data');
    const table = createProcessTable('/krg', 1);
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

const WITHOUT_MAIN_THREAD = `import ctypes, sys
libc, log = ctypes.CDLL(None), open(sys.argv[1], 'a')
libc.pthread_create(ctypes.byref(ctypes.c_ulong()), None, libc.pause, None); libc.syscall(60, 0) # SYS_exit`;

test('a process whose main thread has exited is another writer', async () => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'krg-appended-')));
  const log = join(directory, 'log');
  const writer = spawn('python3', ['-c', WITHOUT_MAIN_THREAD, log], { stdio: 'inherit' });
  try {
    await eventually(
      () => Promise.resolve(readStat(writer.pid!)?.state),
      (state) => state === 'Z',
    );
    const table = createProcessTable('/krg', 1);
    expect(await findWrittenByOthers({ table }, [], new Set([log]))).toEqual(new Set([log]));
  } finally {
    writer.kill();
    await once(writer, 'exit');
    rmSync(directory, { recursive: true });
  }
});
