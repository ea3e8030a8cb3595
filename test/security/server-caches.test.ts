// Tests that an untrusted node cannot fill the home node's memory with cached directory entries, which would let
// the node occupy a CPU without preemption. n1 is the home node, and n2 is untrusted.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { findV1Mount } from '../../agent/platform/linux/idle-priority';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { HostileAgent } from '../helpers/hostile-agent';
import { startLab } from '../helpers/lab';
import { eventually } from '../helpers/migration';
import { nodeStates } from '../helpers/node-states';
import { PYTHON } from '../helpers/sandbox';

const MIB = 2 ** 20;
const MOUNT = findV1Mount(readFileSync('/proc/self/mountinfo', 'utf8'), 'memory') ?? '';
const OWN_PATH = /^\d+:memory:(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1] ?? '';
// Removes the cgroups when stdin closes, which also happens if the test is killed.
const REMOVE_CGROUPS = `cat; for _ in $(seq 100); do rmdir "$0/krg-restricted"; rmdir "$0" && break; sleep 0.2; done`;

// Each of these names takes at least 400 bytes of kernel memory.
const lookUpAbsentNames = (prefix: string, count: number): string =>
  `${PYTHON} -c 'import os\nfor n in range(${count}): os.access("${prefix}%0240d" % n, os.F_OK)'`;

if (MOUNT === '') console.warn('krg-skip-ok: a lab has a memory controller only on cgroup v1');

(MOUNT === '' ? test['skip'] : test)(
  'reclaims the entries that the lookups of an untrusted node leave in the cache',
  async () => {
    const lab = await startLab({ nodes: 2, bare: true });
    const subtree = join(MOUNT, OWN_PATH, `krglab-${lab.name}`);
    const cleaner = spawn('sh', ['-c', REMOVE_CGROUPS, subtree], {
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    const onHome = (script: string): Promise<string> =>
      lab.output('n1', ['bash', '-c', script], { cwd: '/', timeoutMs: 120_000 });
    const kernelBytes = async (): Promise<number> =>
      Number(readFileSync(join(subtree, 'krg-restricted/memory.kmem.usage_in_bytes'), 'utf8'));
    try {
      mkdirSync(subtree);
      await onHome(`mount --bind ${subtree} ${MOUNT}; krgadm init`);
      await HostileAgent.join(lab, 'n2');
      await eventually(
        () => onHome('krgadm nodes'),
        (output) => nodeStates(output).includes('2:online'),
      );
      expect(await onHome('krgadm doctor; true')).toMatch(/^ok +cgroups/m);
      await onHome(`getent passwd ${ATTACKER} || useradd --uid ${ATTACKER} anna
      install -d -o ${ATTACKER} /var/lib/job`);
      const launch = "cd /var/lib/job; krgrun --allow-untrusted --node n2 sh -c 'echo ready; exec sh'";
      const guest = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', launch], { cwd: '/' });
      await guest.waitForOutput(/ready/);
      guest.stdin.write(`${lookUpAbsentNames('warm', 1)}; echo warm\n`);
      await guest.waitForOutput(/warm/, 60_000);
      const before = await kernelBytes();
      guest.stdin.write(`${lookUpAbsentNames('guest', 10_000)}; echo finished\n`);
      await guest.waitForOutput(/finished/, 60_000);
      expect((await kernelBytes()) - before).toBeGreaterThan(3 * MIB);

      // A local process in the servers' cgroup reaches the threshold much sooner than the guest would.
      await onHome(`echo $$ >${MOUNT}/krg-restricted/cgroup.procs; cd /var/lib/job
      ${lookUpAbsentNames('local', 700_000)}`);
      const peakBytes = readFileSync(join(subtree, 'krg-restricted/memory.kmem.max_usage_in_bytes'), 'utf8');
      expect(Number(peakBytes)).toBeGreaterThan(256 * MIB);
      await eventually(kernelBytes, (bytes) => bytes <= 256 * MIB, 60_000);

      guest.stdin.end('echo result >file; cat file\n');
      expect((await guest.result()).stdout).toContain('result');
    } finally {
      await lab.stop();
      cleaner.stdin.end();
      await once(cleaner, 'exit');
    }
  },
  240_000,
);
