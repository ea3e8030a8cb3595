// The confirmation before a command deletes the key of a cluster's certificate authority (CA).
// scripts/debian/postrm asks the same question for `apt purge`.
import type { Terminal } from '../../in-agent/command';

/** The location of the CA key, relative to a node's configuration directory. */
export const CA_KEY = 'authority/key.pem';

/** Asks on the terminal whether to delete the key. Returns false without asking if stdin is no terminal. */
export async function confirmKeyDeletion(file: string, terminal: Terminal): Promise<boolean> {
  if (!process.stdin.isTTY || process.stdin.readableEnded) return false;
  terminal.warn(
    `${file} is the key of a cluster's certificate authority.\nWithout the key or a backup, no node can join that cluster, be removed or renew its certificate.\nType "delete" to delete the key, or press Enter to keep it: `,
  );
  return (await terminal.standalone().readLine())?.trim() === 'delete';
}
