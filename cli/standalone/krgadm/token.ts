// `krgadm token`: creates, lists and revokes the tokens with which machines join the cluster. A token is
// printed only once, at creation.
import { formatTimestamp } from '../../format/time';
import { isRootlessAgent, withAgent } from '../connection';
import { ok, refusal, refuse, type Result } from '../../../proto/errors';
import { layoutTable, type TableColumn } from '../../format/table';
import { printJson, reportRefusal, type JsonOption, type Terminal } from '../../in-agent/command';
import { groupOf, parseUsers } from '../arguments/user-names';
import { WORKER_WARNING } from './join-requests';
import { findTokenId, joinCommand, withToken } from './join-token';

export interface TokenOptions extends JsonOption {
  readonly hours?: string;
  readonly once?: boolean;
  readonly uses?: string;
  /** Create the token for this user's rootless agents, which then join the cluster of root agents. */
  readonly user?: string;
  readonly worker?: boolean;
}

const DEFAULT_HOURS = 24; // long enough to run the join command on every machine
const COLUMNS: readonly TableColumn[] = ['ID', 'EXPIRES', 'USED', 'FOR'].map((header) => ({
  header,
  align: 'left',
}));

/** Creates a token and prints the matching `krgadm join` command. */
export async function createToken(options: TokenOptions, terminal: Terminal): Promise<number> {
  const hours = options.hours === undefined ? DEFAULT_HOURS : Number(options.hours);
  if (!(hours > 0))
    return reportRefusal(refusal('invalid-token-hours', { hours: String(options.hours) }), terminal);
  const maxUses = parseUses(options);
  if (!maxUses.ok) return reportRefusal(maxUses.error, terminal);
  const worker = options.worker === true;
  if (worker && options.user !== undefined) return reportRefusal(refusal('worker-and-user'), terminal);
  const owner = ownerOf(options.user);
  if (!owner.ok) return reportRefusal(owner.error, terminal);
  const reply = await withAgent((agent) =>
    agent.createToken({ hours, maxUses: maxUses.value, worker, ...owner.value }),
  );
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const { address, token } = reply.value;
  const command = joinCommand(address, isRootlessAgent() || options.user !== undefined);
  if (options.json === true) printJson({ address, token, command }, terminal);
  else terminal.print(`${withToken(command, token)}\n`);
  if (worker) terminal.warn(`${WORKER_WARNING}\n`);
  return 0;
}

// Returns 0 if the agent should choose the number.
function parseUses({ once, uses }: TokenOptions): Result<number> {
  if (uses === undefined) return ok(once === true ? 1 : 0);
  const isValid = /^[1-9]\d{0,3}$/.test(uses) && (once !== true || uses === '1');
  return isValid ? ok(Number(uses)) : refuse('invalid-token-uses', { uses });
}

function ownerOf(user: string | undefined): Result<{ uid: number; gid: number }> {
  if (user === undefined) return ok({ uid: 0, gid: 0 });
  const found = parseUsers(user);
  if (!found.ok) return found;
  const [uid = 0, ...more] = found.value;
  if (uid === 0 || more.length > 0) return refuse('invalid-token-user', { user });
  const gid = groupOf(uid);
  return gid === undefined ? refuse('token-user-not-found', { user }) : ok({ uid, gid });
}

/** Lists the valid tokens. If there are none, prints only the header line. */
export async function listTokens({ json }: JsonOption, terminal: Terminal): Promise<number> {
  const reply = await withAgent((agent) => agent.listTokens());
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const rows = reply.value.tokens.map(({ id, expiresMs, maxUses, useCount, uid, worker }) => [
    id,
    formatTimestamp(expiresMs).slice(0, 19),
    `${useCount} of ${maxUses}`,
    uid === 0 ? (worker ? 'workers' : 'nodes') : `tasks of user ${uid}`,
  ]);
  if (json === true) printJson(reply.value.tokens, terminal);
  else terminal.print(`${layoutTable(COLUMNS, rows).join('\n')}\n`);
  return 0;
}

/**
 * Revokes the token with this ID. A whole token is revoked too, with a warning: the arguments have already
 * exposed that token, and a refusal would leave it valid.
 */
export async function revokeToken(id: string, terminal: Terminal): Promise<number> {
  const tokenId = findTokenId(id) ?? id;
  if (tokenId !== id)
    terminal.printError(
      `other users can read a command's arguments; pass only the token's ID (${tokenId}), and check \`krgadm nodes\` for unknown machines`,
    );
  const reply = await withAgent((agent) => agent.revokeToken(tokenId));
  return reply.ok ? 0 : reportRefusal(reply.error, terminal);
}
