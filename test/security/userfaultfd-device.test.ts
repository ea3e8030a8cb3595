// Tests that an administrator can keep userfaultfd from a user's CRIU, which the user is assumed to control, by
// deleting /dev/userfaultfd. n2 has no such device, and n1 has the machine's devices.
import { existsSync, readFileSync } from 'node:fs';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { joinNode } from '../helpers/join-command';
import { startLab, type Lab } from '../helpers/lab';
import { migrateTo } from '../helpers/migration';
import { waitUntilConnected } from '../helpers/node-client';
import { PYTHON } from '../helpers/sandbox';

// A node shares the machine's /dev, so the node first gets a copy.
const DELETE_DEVICE = `set -e; mkdir /run/dev; mount -t tmpfs -o mode=755 dev /run/dev; cp -ax /dev/. /run/dev
  for name in pts shm ptmx fuse; do mount --bind /dev/$name /run/dev/$name; done
  rm /run/dev/userfaultfd; mount --rbind /run/dev /dev`;
const PROGRAM = `
import hashlib, os, sys
memory = os.urandom(32 << 20); digest = hashlib.sha256(memory).digest()
print(os.getpid(), flush=True); sys.stdin.read()
print("intact" if hashlib.sha256(memory).digest() == digest else "damaged")`;

const needsDevice =
  existsSync('/dev/userfaultfd') && readFileSync('/proc/sys/vm/unprivileged_userfaultfd', 'utf8') === '0\n';
if (!needsDevice) console.warn('krg-skip-ok: needs /dev/userfaultfd, and vm.unprivileged_userfaultfd = 0');

let lab: Lab;

const shell = (node: string, script: string): Promise<string> =>
  lab.output(node, ['bash', '-c', script], { cwd: '/' });

/** Makes each restoring CRIU on `node` list its descriptors in /tmp/descriptors. */
async function listDescriptorsOfCriu(node: string): Promise<void> {
  const criu = /command = "(.*)"/.exec(await shell(node, 'cat /etc/krg/krg.toml'))?.[1] ?? 'criu';
  const script = `#!/bin/bash\n(unset LD_PRELOAD; readlink /proc/$$/fd/* >/tmp/descriptors)\nexec ${criu} "$@"`;
  await shell(
    node,
    `cat >/tmp/evil-criu <<'END'\n${script}\nEND
    chmod 755 /tmp/evil-criu; echo KRG_CRIU_COMMAND=/tmp/evil-criu >/run/krg/failpoints/criu-restore`,
  );
}

(needsDevice ? describe : describe['skip'])('a node without /dev/userfaultfd', () => {
  beforeAll(async () => {
    process.env.KRG_FAILPOINTS = '1'; // the lab's agents inherit the variable
    lab = await startLab({ nodes: 2, bare: true });
    await shell('n2', DELETE_DEVICE);
    await shell('n1', "krgadm init --users '*'");
    await joinNode(lab, 'n2');
    await waitUntilConnected(lab, ['n1', 'n2']);
    await shell('n1', 'krgadm cluster stop --stay');
    for (const node of ['n1', 'n2']) await listDescriptorsOfCriu(node);
  }, 180_000);
  afterAll(() => lab.stop());

  test("restores a user's memory without giving CRIU a userfaultfd, and refuses post-copy", async () => {
    const run = lab.spawn('n1', [...setprivFor(ATTACKER), PYTHON, '-c', PROGRAM], { cwd: '/' });
    const pid = Number((await run.waitForOutput(/^(\d+)\n/))[1]);
    const postcopy = await lab.exec('n1', ['migrate', '--mode', 'postcopy', String(pid), 'n2']);
    expect(postcopy).toMatchObject({ code: 1, stderr: expect.stringContaining('has no /dev/userfaultfd') });

    await migrateTo(lab, pid, 'n2');
    const descriptors = await shell('n2', 'cat /tmp/descriptors');
    expect(descriptors).toContain('socket:');
    expect(descriptors).not.toContain('userfaultfd');

    await migrateTo(lab, pid, 'n1');
    expect(await shell('n1', 'cat /tmp/descriptors')).toContain('/dev/userfaultfd');
    run.stdin.end();
    expect(await run.result()).toMatchObject({ code: 0, stdout: `${pid}\nintact\n` });
  }, 120_000);
});
