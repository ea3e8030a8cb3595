// Pipes random bytes through a program while the program is migrated repeatedly. Every byte must arrive
// exactly once and in order. KRG_LONG=1 runs the full version, with 1 GiB and 20 migrations.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { migrateTo, pidOf, scratchDirectory } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const LONG = process.env['KRG_LONG'] === '1';
const BYTES = LONG ? 1 << 30 : 64 << 20;
const MIGRATION_COUNT = LONG ? 20 : 6;
const TIMEOUT_MS = LONG ? 600_000 : 100_000;
const FEEDER = join(__dirname, '../../fixtures/feeder.py');
const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

// A Perl filter that copies its input like cat, and also keeps a running checksum in its memory, which must
// survive each migration.
const CHECKSUM_SCRIPT = `use Digest::MD5; my $d = Digest::MD5->new;
while (my $n = sysread(STDIN, my $b, 65536)) { $d->add($b); my $o = 0; while ($o < $n) { $o += syswrite(STDOUT, $b, $n - $o, $o); } }
print STDERR $d->hexdigest, "\\n";`;

test.each([
  ['cat', 'cat'],
  ['perl', `perl -e '${CHECKSUM_SCRIPT}'`],
])(
  `passes ${BYTES >> 20} MiB through %s intact across ${MIGRATION_COUNT} migrations`,
  async (comm, command) => {
    const progress = `${scratch.path}/progress`;
    const sums = `${scratch.path}/sums`;
    writeFileSync(progress, '');
    writeFileSync(sums, '');
    const startMs = performance.now();
    const running = lab.exec(
      'n1',
      [
        'bash',
        '-c',
        `/usr/bin/python3 ${FEEDER} ${BYTES} ${MIGRATION_COUNT} ${progress} 2>> ${sums} | ${command} 2>> ${sums} | md5sum; echo \${PIPESTATUS[@]}`,
      ],
      { timeoutMs: TIMEOUT_MS },
    );
    const pid = await pidOf(lab, comm);
    for (let round = 1; round <= MIGRATION_COUNT; round++) {
      await migrateTo(lab, pid, `n${(round % 3) + 1}`);
      writeFileSync(progress, '.'.repeat(round));
    }
    const { stdout } = await running;
    const checksums = readFileSync(sums, 'utf8').trim().split('\n');
    expect(checksums).toHaveLength(comm === 'cat' ? 1 : 2);
    expect(new Set(checksums).size).toBe(1);
    expect(stdout).toBe(`${checksums[0] ?? ''}  -\n0 0 0\n`);
    if (LONG)
      console.info(
        `${comm}: ${BYTES >> 20} MiB in ${Math.round((performance.now() - startMs) / 1000)} s with ${MIGRATION_COUNT} hops`,
      );
  },
  TIMEOUT_MS + 20_000,
);
