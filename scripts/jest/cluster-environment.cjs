// Jest environment for the cluster tests, which run in labs (clusters of virtual nodes, started by krglab).
// When a test fails, the environment prints each node's process list and the end of each agent's log, because
// the teardown destroys both a second later.
'use strict';
const { execFileSync } = require('node:child_process');
const { readdirSync, readFileSync } = require('node:fs');
const { join } = require('node:path');
const TestEnvironment = require('./environment.cjs');

const RUN_DIR = '/run';
const krglab = join(__dirname, '../../bin/krglab');
const LOG_TAIL_LINES = 12;
const LINE_WIDTH = 180;
const PS_COMMAND = ['ps', '-eo', 'pid,ppid,pgid,sid,tpgid,stat,wchan:24,args', '--no-headers'];
// Limits each diagnostic command, so that a hung node cannot delay the failure report indefinitely.
const COMMAND_TIMEOUT_MS = 5000;

const runKrglab = (args) => {
  try {
    return execFileSync(krglab, args, {
      encoding: 'utf8',
      timeout: COMMAND_TIMEOUT_MS,
      stdio: ['ignore', 'pipe', 'ignore'],
    });
  } catch (error) {
    return `(unavailable: ${error.message.split('\n')[0]})\n`;
  }
};

const formatLines = (lines) => lines.map((line) => `    ${line.slice(0, LINE_WIDTH)}`).join('\n');

const lastLines = (file) => {
  try {
    return readFileSync(file, 'utf8').trimEnd().split('\n').slice(-LOG_TAIL_LINES);
  } catch {
    return [];
  }
};

const describeNode = (folder, node) => {
  const execOnNode = (...command) =>
    runKrglab(['--name', folder.replace(/^krglab-/, ''), 'exec', node, '--', ...command])
      .trimEnd()
      .split('\n');
  const programs = execOnNode(...PS_COMMAND);
  const agentLog = lastLines(join(RUN_DIR, folder, node, 'krgd.log'));
  const log = agentLog.some((line) => line !== '')
    ? agentLog
    : execOnNode('journalctl', '-o', 'cat', '-n', String(LOG_TAIL_LINES)); // for nodes that boot systemd
  const userProcesses = programs.filter((line) => !/dist\/agent|krg-init|\bps -eo\b/.test(line));
  return `  ${folder} ${node}\n${formatLines(userProcesses)}\n   last log lines:\n${formatLines(log)}`;
};

const isNode = (name) => /^n\d+$/.test(name);
const describeLab = (folder) =>
  readdirSync(join(RUN_DIR, folder))
    .filter(isNode)
    .map((node) => describeNode(folder, node))
    .join('\n');

// State that outlives a test file: the lab that all test files of one Jest worker share
// (test/helpers/shared-lab.ts).
const workerState = { idle: undefined, hasFailed: false, started: 0 };

class ClusterEnvironment extends TestEnvironment {
  async setup() {
    await super.setup();
    this.global.krgKept = workerState;
    // See agent/platform/daemon/timeout-scale.ts. A lease of 8 s still outlasts the restart of an agent on a busy
    // machine.
    this.global.process.env.KRG_TIMEOUT_SCALE ??= '0.4';
  }

  async handleTestEvent(event) {
    if (event.name !== 'test_fn_failure' && event.name !== 'hook_failure') return;
    workerState.hasFailed = true;
    const labs = readdirSync(RUN_DIR).filter((name) => name.startsWith(`krglab-krgt${process.pid}-`));
    for (const lab of labs)
      process.stderr.write(
        `${event.test?.name ?? event.hook.type}: processes in the lab\n${describeLab(lab)}\n`,
      );
  }
}

module.exports = ClusterEnvironment;
