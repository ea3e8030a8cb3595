// Benchmark of homefs, the FUSE file system that serves the home node's files to a sandbox on a remote node.
// Counts the round trips to the home node that typical workloads need, and compares the run times with those
// on the local disk.
import { chmodSync, chownSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { decodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { collectOutput, Sandbox, runAs } from '../../test/helpers/sandbox';
import { formatNumber, spreadOf, formatTable } from '../report/format';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';

const UID = 1234;
const FILES = 21;
const SOURCE =
  '#include <stdio.h>\n#include <stdlib.h>\n#include <string.h>\nint f(void) { return puts("f"); }\n';
const compile = 'for f in src/*.c; do gcc -c $f -o ${f%c}o; done';
const python = (code: string): string => `/usr/bin/python3 -c '${code}'`;
const smallFilesScript = (mode: string, operation: string): string =>
  python(`for i in range(100):\n with open("s%d" % i, "${mode}") as f: f.${operation}`);
const sqlite = `import sqlite3
db = sqlite3.connect("b.db", isolation_level=None)
db.execute("create table t (a, b)")
for i in range(100): db.execute("insert into t values (?, ?)", (i, "x" * 100))`;

/** The order matters, because each workload benefits from the files that earlier workloads have cached. */
const workloads: ReadonlyArray<{ what: string; script: string; maxRoundTrips?: number }> = [
  { what: 'empty python program, cold cache', script: python('pass') },
  { what: 'python with ssl, json and asyncio', script: python('import ssl, json, asyncio') },
  { what: 'python, warm cache', script: python('import ssl, json, asyncio'), maxRoundTrips: 18 },
  { what: `gcc, ${FILES} small files, cold cache`, script: compile },
  { what: 'gcc, warm cache', script: compile, maxRoundTrips: 841 },
  { what: 'write 100 small files', script: smallFilesScript('w', 'write("x" * 500)') },
  { what: 'read 100 small files', script: smallFilesScript('r', 'read()') },
  { what: '100 SQLite transactions', script: python(sqlite) },
];

interface RoundTrips {
  readonly count: number;
  readonly ms: number;
}

async function readRoundTrips(sandbox: Sandbox): Promise<RoundTrips> {
  const { waits, waitedUs } = decodeControl('HomefsStats', await sandbox.remote.request(FRAME.stats));
  return { count: waits, ms: waitedUs / 1000 };
}

async function timed(run: () => Promise<string>): Promise<number> {
  const startMs = performance.now();
  const printed = await run();
  if (printed !== '') throw new Error(printed);
  return performance.now() - startMs;
}

function makeDirectory(parent: string, name: string): string {
  const path = join(parent, name);
  mkdirSync(join(path, 'src'), { recursive: true });
  for (let i = 0; i < FILES; i++) writeFileSync(join(path, 'src', `${i}.c`), SOURCE);
  for (const directory of [path, join(path, 'src')]) chownSync(directory, UID, UID);
  return path;
}

/**
 * Runs both ends of homefs on this machine, without agents. A real network would add its latency once for
 * each counted round trip.
 */
export async function benchHomefs(): Promise<void> {
  const runConditions = describeConditions();
  const parent = mkdtempSync(join(tmpdir(), 'krg-bench-room-'));
  chmodSync(parent, 0o755);
  const [sandboxDirectory, diskDirectory] = ['room', 'disk'].map((name) => makeDirectory(parent, name)) as [
    string,
    string,
  ];
  const sandbox = await Sandbox.open({ uid: UID });
  const rows: Row[] = [];
  const lines: string[][] = [];
  for (const { what, script, maxRoundTrips } of workloads) {
    const before = await readRoundTrips(sandbox);
    const ms = await timed(() =>
      collectOutput(sandbox.start(['/bin/sh', '-c', `cd ${sandboxDirectory}; ${script}`])),
    );
    const after = await readRoundTrips(sandbox);
    const diskMs = await timed(() =>
      collectOutput(runAs(UID, ['/bin/sh', '-c', `cd ${diskDirectory}; ${script}`])),
    );
    const count = after.count - before.count;
    lines.push([
      what,
      String(count),
      formatNumber(after.ms - before.ms),
      formatNumber(ms),
      formatNumber(diskMs),
    ]);
    if (maxRoundTrips !== undefined)
      rows.push({
        what: `homefs round trips: ${what}`,
        unit: '',
        value: spreadOf([count]),
        target: { kind: 'at most', value: maxRoundTrips },
      });
  }
  await sandbox.close();
  rmSync(parent, { recursive: true });
  const head = ['', 'round trips', 'total wait, ms', 'in the sandbox, ms', 'on local disk, ms'];
  publish('room', [runConditions, formatTable(head, lines)].join('\n\n'), rows);
}
