// Changes the `[untrusted]` settings on a node of a bare lab.
import type { Config } from '../../agent/platform/config/config';
import { ATTACKER } from './attacker';
import { eventually } from './eventually';
import type { Lab } from './lab';

/** Sets `untrusted.mode` in the node's krg.toml, and resolves when the agent has reloaded the file. */
export async function setUntrustedMode(
  lab: Lab,
  node: string,
  mode: Config['untrusted']['mode'],
): Promise<void> {
  const script = `sed -i '/^\\[untrusted]/,/^$/s/^\\(# \\)\\?mode = .*/mode = "${mode}"/' /etc/krg/krg.toml
    kill -HUP $(pgrep -ox krgd)`;
  await lab.output(node, ['sh', '-c', script], { cwd: '/' });
  await eventually(
    () => lab.output(node, ['krgadm', 'config', 'show'], { cwd: '/' }),
    (output) => new RegExp(`untrusted\\.mode\\W+"${mode}"`).test(output),
  );
}

/**
 * Sets `untrusted.users` in the node's krg.toml, and resolves when the agent has reloaded the file. Also gives
 * the attacker an account, without which no process goes to an untrusted node.
 */
export async function setUntrustedUsers(lab: Lab, node: string, users: readonly string[]): Promise<void> {
  const script = `sed -i '/^\\[untrusted]/,/^$/s/^\\(# \\)\\?users = .*/users = ${JSON.stringify(users)}/' /etc/krg/krg.toml
    getent passwd ${ATTACKER} || useradd --uid ${ATTACKER} anna
    kill -HUP $(fuser /run/krg/krgd.lock 2>/dev/null)`;
  await lab.output(node, ['sh', '-c', script], { cwd: '/' });
  await eventually(
    () => lab.output(node, ['krgadm', 'config', 'show'], { cwd: '/' }),
    (output) => {
      const line = output.split('\n').find((text) => text.includes('untrusted.users')) ?? '';
      return (
        users.every((user) => line.includes(JSON.stringify(user))) && line.includes('["') === users.length > 0
      );
    },
  );
}
