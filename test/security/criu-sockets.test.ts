// Security test for the socket on which a dumping CRIU talks to the parasite code in the dumped process.
// The socket is abstract, so every user can connect. CRIU must not mistake such a peer for the process.
import { startAsUser } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { sharedLab } from '../helpers/shared-lab';

// Prints the number of descriptors that CRIU sends to a peer that connects during a dump.
const INTRUDER = `
import re, socket
print("ready", flush=True)
peer = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
while True:
    found = re.search(r"@(/crtools-pr-\\S+)", open("/proc/net/unix").read())
    if found and peer.connect_ex(chr(0) + found[1]) == 0: break
print("received", len(socket.recv_fds(peer, 100, 10)[1]))`;

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(() => lab.stop());

test("another user cannot answer CRIU in place of root's process", async () => {
  // CRIU accepts one connection per process, so a large tree gives the intruder time.
  const tree = 'for i in $(seq 40); do sleep 1000 & done; echo $$; wait';
  const victim = lab.spawn('n1', ['krgrun', 'sh', '-c', tree]);
  const [, pid = ''] = await victim.waitForOutput(/^(\d+)$/m);
  const intruder = startAsUser(lab, 'n1', `exec python3 -c '${INTRUDER}'`);
  await intruder.waitForOutput(/ready/);
  const checkpoint = lab.exec('n1', ['checkpoint', '--kill', pid]);
  expect((await intruder.result()).stdout).toContain('received 0');
  expect(await checkpoint).toMatchObject({ code: 0, stderr: '' });
  await victim.result();
});
