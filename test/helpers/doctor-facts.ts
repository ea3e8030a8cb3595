// The facts of a healthy node, as the starting point for tests of the checks of `krgadm doctor`.
import type { Facts } from '../../agent/api/doctor/facts';
import { parseConfig } from '../../agent/platform/config/config';
import { ok } from '../../proto/errors';

const CONFIG =
  '[node]\nid = 1\nname = "n1"\naddress = "10.0.0.1"\n[tls]\nca = "/a"\ncert = "/b"\nkey = "/c"\n';

/** Returns the facts of a root agent without other nodes, for which no check finds a problem. */
export function healthyFacts(): Facts {
  const config = parseConfig(CONFIG, 'krg.toml');
  if (!config.ok) throw new Error(config.error.message);
  const nowMs = Date.UTC(2027, 0, 1);
  const validity = { fromMs: 0, toMs: Date.UTC(2028, 0, 1) };
  return {
    ...{ nowMs, isRoot: true, isRootless: false, isTrusted: true, hasSystemd: true, version: '0.1.0' },
    nodeId: 1,
    agent: ok([]),
    kernel: { release: '6.12.0', canCheckpoint: true, missingDevices: [], flockDetection: 'hook' },
    criu: {
      command: '/opt/krg/criu/criu',
      problem: undefined,
      version: '4.2.1',
      range: { min: '4.2', below: '4.3' },
      isSelfTested: true,
    },
    cgroups: { mount: '/sys/fs/cgroup', isWritable: true },
    config: { file: 'krg.toml', state: 'valid', value: config.value },
    ports: [{ role: 'agent', port: 7700, listener: 'krg' }],
    certificates: { node: validity, authority: validity },
    disks: [{ path: '/run/krg', freeBytes: 1 << 30 }],
    accounts: { users: [{ uid: 1000, name: 'alice' }], groups: [] },
    idConflicts: [],
    peers: [],
  };
}
