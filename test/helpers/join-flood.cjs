// node join-flood.cjs HOST PORT AUTHORITY COUNT: asks so often to be let into a cluster, with words that draw on a
// terminal. Prints as JSON what it heard when as many are left as may wait; falls silent when its input ends.
'use strict';

const { createJoinClient, identifyServer } = require('../../dist/agent/cluster/membership/join-cluster');

const [, , host, port, authority, count] = process.argv;
const MAX_PENDING = 4;
const TERMINAL_ESCAPES = '\u001b[2J\u001b]0;root\u0007 PC-Teacher';

void (async () => {
  const seed = { host, port: Number(port) };
  const server = await identifyServer(seed, Buffer.from(authority, 'base64url'), 'was named');
  const client = createJoinClient(seed, server.value.caPem, () => undefined);
  const replyCounts = {};
  const requestJoin = (name) =>
    new Promise((resolve) => {
      const request = {
        name,
        address: host,
        port: 7700,
        model: TERMINAL_ESCAPES,
        csr: 'none',
        mac: TERMINAL_ESCAPES,
      };
      const replies = client.requestApproval(request);
      replies.on('data', ({ joined }) => joined !== null && resolve(joined.refusal.message));
      replies.on('error', ({ details }) => resolve(details));
    }).then((message) => {
      replyCounts[message] = (replyCounts[message] ?? 0) + 1;
      const ended = Object.values(replyCounts).reduce((sum, times) => sum + times, 0);
      if (ended === Number(count) + 1 - MAX_PENDING) process.stdout.write(`${JSON.stringify(replyCounts)}\n`);
    });
  process.stdin.on('end', () => process.kill(process.pid, 'SIGSTOP')).resume();
  await requestJoin(TERMINAL_ESCAPES);
  for (let sent = 0; sent < Number(count); sent += 1) void requestJoin(`m${sent}`);
})();
