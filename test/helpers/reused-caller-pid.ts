// Shell scripts for an attack on the check of local callers: a confined process connects to the agent and
// exits, and an unconfined process takes the PID.
import { join } from 'node:path';
import { ATTACKER, setprivFor } from './attacker';
import { eventually } from './eventually';
import type { Lab } from './lab';
import { viewRequest } from './view-requests';

const CONFINE = `python3 ${join(__dirname, '../fixtures/confine.py')}`;
const AS_USER = setprivFor(ATTACKER).join(' ');
const REPLY = '/var/tmp/reply';
const GO = '/var/tmp/go';

/** A confined client whose child keeps the connection, and sends a request once `GO` exists. */
export const connectAndExit = (beforeExit: string): string => `${AS_USER} ${CONFINE} landlock python3 -c '
import os, socket, time
agent = socket.socket(socket.AF_UNIX)
agent.connect("/run/krg/view.sock")
if os.fork() > 0:
    ${beforeExit}
    print(open("/proc/self/stat").read(), end="", flush=True)
    os._exit(0)
os.dup2(os.open("${REPLY}", os.O_WRONLY | os.O_CREAT), 1)
while not os.path.exists("${GO}"): time.sleep(0.02)
agent.sendall(${viewRequest('environ')})
agent.settimeout(20)
print(agent.recv(64, socket.MSG_WAITALL) + agent.recv(4096))'`;

/** A command that starts an unconfined process of the attacker, with the PID in its argument. */
export const TAKE_PID = `python3 -c '
import ctypes, os, struct, sys, time
pid = ctypes.c_int(int(sys.argv[1]))
arguments = struct.pack("11Q", 0, 0, 0, 0, 17, 0, 0, 0, ctypes.addressof(pid), 1, 0)
child = ctypes.CDLL(None).syscall(435, arguments, len(arguments)) # clone3 with set_tid
assert child >= 0
if child == 0:
    os.setgid(${ATTACKER}); os.setuid(${ATTACKER}); os.closerange(0, 3); time.sleep(30)'`;

/** Stops krg-listener, so that the connection is accepted only after the PID has been reused. */
export const REUSE_BEFORE_ACCEPT = `listeners=$(pgrep -x krg-listener); kill -STOP $listeners
  stat=$(${connectAndExit('pass')}); ${TAKE_PID} \${stat%% *}; kill -CONT $listeners`;

/** Runs a script that uses `connectAndExit` on n1, and returns the start of the agent's reply to the child. */
export async function replyAfter(lab: Lab, script: string): Promise<string> {
  const line = `set -e; rm -f ${REPLY} ${GO}; ${script}; touch ${GO}`;
  expect(await lab.exec('n1', ['bash', '-c', line], { cwd: '/' })).toMatchObject({ code: 0, stderr: '' });
  return eventually(
    async () => (await lab.exec('n1', ['cat', REPLY])).stdout,
    (text) => text !== '',
  );
}
