// Authorization probe for security tests. Usage: node local-calls.cjs PID MS
//
// Calls most RPCs of the local agent's Local service (the API of the command-line tools). Requests about a
// process name PID, and requests with an `actor` field falsely claim to come from root. Prints as JSON
// whether each call was permitted. MS is how long to wait for a reply to AwaitExit.
'use strict';

const { connect } = require('../../dist/cli/standalone/client');

const [pid, awaitMs] = process.argv.slice(2).map(Number);
const actor = { uid: 0, gid: 0, pid: 1 };
const agent = connect('/run/krg/krgd.sock');
const calls = {
  ListProcesses: () => agent.listProcesses({ pids: [pid] }),
  Nodes: () => agent.nodes(),
  Log: () => agent.log({ last: 1 }),
  History: () => agent.history({ pid }),
  Watch: () =>
    new Promise((resolve) => {
      const stop = new AbortController();
      void agent.watch(() => stop.abort(), stop.signal).then(resolve);
    }),
  Why: () => agent.why(pid),
  'Scheduler, to look': () => agent.scheduler({ settings: [] }),
  'Scheduler, to change': () => agent.scheduler({ settings: [{ name: 'policy', value: 'balance' }] }),
  Config: () => agent.config(),
  CreateToken: () => agent.createToken({ hours: 1, maxUses: 1 }),
  ListTokens: () => agent.listTokens(),
  RevokeToken: () => agent.revokeToken('nosuchid'),
  Remove: () => agent.remove(63),
  Power: () => agent.power('nosuchending'),
  Balance: () => agent.balance(false),
  Drain: () => agent.drain({ node: 'nosuchnode' }, () => undefined, new AbortController().signal),
  'Capabilities, to look': () => agent.capabilities({ pid, changes: [], actor }),
  'Capabilities, to change': () =>
    agent.capabilities({ pid, changes: [{ set: 'inheritable_effective', spec: '+CAN_MIGRATE' }], actor }),
  Migrate: () => agent.migrate({ pid, target: 'nosuchnode', actor }),
  Destinations: () => agent.destinations(pid),
  'Control, a signal': () =>
    agent.control({ action: 'kill', value: 0, actor, targets: [{ kind: 'process', id: pid }] }),
  'Control, a priority': () =>
    agent.control({ action: 'renice', value: 5, actor, targets: [{ kind: 'process', id: pid }] }),
  AwaitExit: () =>
    Promise.race([
      agent.awaitExit(pid),
      new Promise((resolve) => setTimeout(resolve, awaitMs, { ok: true, value: {} })),
    ]), // the process keeps running, so a timeout means that the call was permitted
};

const verdict = (reply) => {
  if (!reply.ok)
    return reply.error.kind === 'not-permitted'
      ? `no: ${reply.error.message}`
      : `yes, but ${reply.error.kind}`;
  if ((reply.value?.cantmove ?? '') !== '') return `no: ${reply.value.cantmove}`;
  const [result] = reply.value?.results ?? [];
  return (result?.errno ?? 0) === 0 ? 'yes' : `no: errno ${result.errno}`;
};

(async () => {
  const verdicts = {};
  for (const [name, call] of Object.entries(calls)) verdicts[name] = verdict(await call());
  process.stdout.write(`${JSON.stringify(verdicts)}\n`);
  agent.close();
  process.exit(0);
})();
