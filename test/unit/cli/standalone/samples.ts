// Test helpers that build complete protobuf messages for processes, nodes and log entries. A test passes only
// the fields that matter to the test.
import type { LogEntry__Output, NodeStatus__Output, Process__Output } from '../../../../proto';

/** Returns an ordinary sleeping process on node 1, with `fields` overriding the defaults. */
export function sampleProcess(fields: Partial<Process__Output> = {}): Process__Output {
  return {
    pid: 65601,
    ppid: 65600,
    node: 1,
    home: 1,
    nmigs: 0,
    cantmove: '',
    isKrg: false,
    isFrozenCopy: false,
    noAutoReason: '',
    state: 'S',
    cpuMs: 0,
    comm: 'awk',
    args: ['awk', 'x'],
    uid: 0,
    rssBytes: 2 ** 20,
    demand: 0,
    load: 0,
    autoMigratable: true,
    checkpointAgeMs: 0,
    locked: false,
    ageMs: 1000,
    treeRoot: 0,
    tty: 'pts/0',
    allow: [],
    deny: [],
    progress: 0,
    ...fields,
  };
}

/** Returns an idle online node with one CPU, with `fields` overriding the defaults. */
export function sampleNode(fields: Partial<NodeStatus__Output> = {}): NodeStatus__Output {
  const id = fields.id ?? 1;
  return {
    id,
    name: `node${id}`,
    address: `10.77.0.${id}:7077`,
    state: 'online',
    load: 0,
    cpus: 1,
    speed: 1,
    memTotalBytes: 8 * 2 ** 30,
    memFreeBytes: 6 * 2 ** 30,
    guests: 0,
    remoteCount: 0,
    queuedJobs: 0,
    bootId: 'b',
    ageMs: 10,
    balance: true,
    version: '0.1.0',
    memUnusedBytes: 4 * 2 ** 30,
    usedCpus: 0,
    guestLoad: 0,
    untrusted: false,
    worker: false,
    admission: 'open',
    certificateExpiresMs: 0,
    uid: 0,
    mac: '',
    labels: [],
    gpus: 0,
    gpusInUse: 0,
    ...fields,
  };
}

/** Returns a log entry of node 1, with `fields` overriding the defaults. */
export function sampleEntry(fields: Partial<LogEntry__Output> = {}): LogEntry__Output {
  return {
    timeMs: 1_000_000,
    node: 1,
    kind: 'note',
    text: 'something',
    migration: null,
    pid: 0,
    id: '',
    uid: 0,
    ...fields,
  };
}
