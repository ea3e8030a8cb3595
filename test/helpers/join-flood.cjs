// Floods a cluster with join requests. Usage: node join-flood.cjs HOST PORT AUTHORITY COUNT
//
// Sends one request with an invalid name and then COUNT more, all containing terminal escape sequences. When
// only MAX_PENDING requests remain unanswered, prints how often each reply was received, as JSON. At EOF on
// stdin, the script stops itself with SIGSTOP to simulate a client that has gone silent.
'use strict';

const { createJoinClient, identifyServer } = require('../../dist/agent/cluster/membership/join-cluster');

const [, , host, port, authority, count] = process.argv;
const MAX_PENDING = 4;
const TERMINAL_ESCAPES = '\u001b[2J\u001b]0;root\u0007 PC-Teacher';

void (async () => {
  const seed = { host, port: Number(port) };
  const server = await identifyServer(seed, Buffer.from(authority, 'base64url'), 'was named');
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
      const client = createJoinClient(seed, server.value.caPem, () => undefined); // a connection for each request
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
