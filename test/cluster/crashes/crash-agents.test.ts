// Crash tests that kill an agent with SIGKILL at each step (failpoint) of a migration. The other agents
// continue immediately, without waiting for the killed agent to restart. Each test program also holds a TCP
// connection to an echo service on its home node, and that connection must not lose a byte.
//
// A "first" migration goes from the home node n1 to n2, and an "onward" migration from n2 to n3. The expected
// outcomes are in test/helpers/crash-table.ts.
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CrashLab } from '../../helpers/crash-lab';
import { expectOutcome, runScenario } from '../../helpers/crash-matrix';
import { testEachFailpoint } from '../../helpers/crash-suite';
import { AGENT_KILLED } from '../../helpers/crash-rows';
import { cellsOf, nodeOf } from '../../helpers/crash-table';
import { compileFixture, eventually, scratchDirectory } from '../../helpers/migration';
import { sample } from '../../helpers/sample';

const scratch = scratchDirectory();
const crashLab = new CrashLab();
const program = join(scratch.path, 'connected');

beforeAll(() => {
  const journal = compileFixture('journal', scratch.path);
  writeFileSync(program, `#!/bin/sh\nJOURNAL_PORT=7003 exec ${journal} "$@"\n`);
  chmodSync(program, 0o755);
});

/** Starts a TCP echo service on port 7003 of n1 in the current lab, unless the service is already running. */
async function startEchoService(): Promise<void> {
  const service = `
import socket, threading
made = socket.create_server(('127.0.0.1', 7003))
def answer(other):
    while data := other.recv(65536): other.sendall(data)
while True: threading.Thread(target=answer, args=(made.accept()[0],), daemon=True).start()`;
  const listListeners = (): Promise<string> => crashLab.lab.output('n1', ['ss', '-ltnH', 'sport = :7003']);
  if ((await listListeners()) !== '') return;
  crashLab.lab.spawn('n1', ['/usr/bin/python3', '-c', service], { cwd: '/' });
  await eventually(listListeners, (text) => text !== '');
}

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

describe.each(sample(AGENT_KILLED, 3))(
  '$migration migration, the agent on the $role node is killed',
  ({ migration, role, row }) => {
    const node = nodeOf(migration, role);
    testEachFailpoint(crashLab, {
      cells: cellsOf(row),
      run: (cells) =>
        runScenario(crashLab, program, scratch.path, {
          migration,
          cells,
          prepare: startEchoService,
          event: async () => {
            const oldAgentPid = await crashLab.killAgent(node);
            crashLab.releaseAll();
            await crashLab.waitForAgentRestart(node, oldAgentPid);
          },
        }),
      check: (cell, observed) => expectOutcome(cell, observed, role !== 'home'),
    });
  },
);
