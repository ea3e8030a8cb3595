// Asks a node to take a program, and offers it the home's files, which most nodes do not have themselves.
import type {
  FileIdentity__Output,
  PrepareReply__Output,
  PrepareRequest,
  Refusal,
  SandboxRef,
  TreeDescription__Output,
} from '../../../proto';
import { cannotMigrate, decodeRefusal, refusal, RefusalError, withContext } from '../../../proto/errors';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { untrustedTargetRefusal } from '../../cluster/rpc/untrusted-placement';
import { unwrapReply } from '../../cluster/rpc/peer-client';
import { diskFullReason } from '../../platform/daemon/private-directory';
import type { NodeLocalResources } from '../../platform/daemon/record-store';
import { describeSocket } from '../../platform/linux/sockets';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { UserFiles } from '../../platform/native/user-files';
import { restrictedFileMessage, findRestrictedFile, describeFile } from '../preflight/file-identity';
import type { BorrowedServer } from '../sandbox/file-servers';
import { PREPARE_TIMEOUT_MS } from '../sandbox/endpoint';
import type { AgentContext } from '../../context';

const CONSIDER_TIMEOUT_MS = 5_000; // within the patience of who asks where a program can go
// A room has its host's; only krg's own part of it is there.
const NODE_LOCAL_RUN_PATTERN = /^\/run\/(?!krg(\/|$))/;

/** A node that expects the program. */
export interface PreparedTarget {
  readonly reply: PrepareReply__Output;
  /** Where it gets the home's files; undefined: it needs none but its own. The caller gives it back. */
  readonly files: BorrowedServer | undefined;
}

/** A program, and whose files and network it has. */
export interface MigrationSubject extends NodeLocalResources {
  readonly pid: number;
  /** null: root. */
  readonly user: FileUser | null;
}

type HomeContext = Pick<AgentContext, 'config' | 'files' | 'fileServers' | 'peers'>;

/** Rejects with why the target does not take it. */
export async function prepareTarget(
  agent: HomeContext,
  target: ClusterNode,
  subject: MigrationSubject,
  request: PrepareRequest,
): Promise<PreparedTarget> {
  const { peers } = agent;
  const capacityError = diskFullReason(agent.config.paths);
  if (capacityError !== undefined)
    throw new RefusalError(
      refusal('node-out-of-disk', { node: `home node ${peers.self.name}`, shortage: capacityError }),
    );
  const sandbox = request.description?.sandbox ?? null;
  assertTargetTrustedEnough(peers, target, subject, sandbox);
  const { nodeFiles, nodeNetwork } = subject;
  if (!nodeFiles && sandbox === null) return prepareWithFileServer(agent, target, subject, request);
  const fullRequest =
    nodeFiles || sandbox === null
      ? request
      : await withExportedFiles(peers, target, sandbox, nodeNetwork, request);
  return {
    reply: unwrapReply(await peers.call(target.id, 'Prepare', fullRequest, PREPARE_TIMEOUT_MS)),
    files: undefined,
  };
}

// Whose files it has there is another home, which would have to judge as well.
function assertTargetTrustedEnough(
  peers: AgentContext['peers'],
  target: ClusterNode,
  { user }: MigrationSubject,
  sandbox: SandboxRef | null,
): void {
  const rejection =
    untrustedTargetRefusal(peers, target, user === null) ??
    (target.isUntrusted === true && sandbox !== null
      ? refusal('foreign-files-on-untrusted-node', { node: target.name })
      : undefined);
  if (rejection !== undefined) throw new RefusalError(rejection);
}

async function prepareWithFileServer(
  agent: HomeContext,
  target: ClusterNode,
  subject: MigrationSubject,
  request: PrepareRequest,
): Promise<PreparedTarget> {
  const { fileServers, peers } = agent;
  const { user } = subject;
  const openFiles = peers.isTrusted(request.source ?? 0) ? (request.description?.files ?? []) : [];
  const borrower = { ...subject, target: target.id, files: openFiles.flatMap(({ path }) => path ?? []) };
  const described = await fileServers.describe();
  const callPrepare = async (server?: BorrowedServer): Promise<PrepareReply__Output> => {
    const { port = 0, token = '', networkPort = 0 } = server ?? {};
    const offered = { ...request, files: { ...described, port, token, networkPort } };
    return unwrapReply(await peers.call(target.id, 'Prepare', offered, PREPARE_TIMEOUT_MS));
  };
  const unservedRefusal = whyRootFilesNotServed(agent, target, user, request);
  const isServed = target.id !== peers.self.id && unservedRefusal === undefined;
  let files = isServed ? await fileServers.find(borrower) : undefined;
  if (files === undefined) {
    const reply = await callPrepare();
    if (!reply.needsHomeFiles) return { reply, files };
    if (unservedRefusal !== undefined) throw new RefusalError(unservedRefusal);
    files = await fileServers.open(borrower);
  }
  try {
    await assertFilesOpenable(agent.files, user, request, files.hidden);
    return { reply: await callPrepare(files), files };
  } catch (error) {
    files.release();
    throw error;
  }
}

/**
 * The same without anything that would have to be undone: rejects with why the target would not take it, as far as
 * that can be said before its home serves it its files.
 */
export async function considerTarget(
  agent: HomeContext,
  target: ClusterNode,
  subject: MigrationSubject,
  request: PrepareRequest,
): Promise<TargetServices> {
  const { config, fileServers, peers } = agent;
  const { user, nodeFiles, nodeNetwork } = subject;
  assertTargetTrustedEnough(peers, target, subject, request.description?.sandbox ?? null);
  const files = nodeFiles
    ? null
    : { ...(await fileServers.describe()), home: request.description?.sandbox?.home };
  const reply = unwrapReply(
    await peers.call(target.id, 'CheckTarget', { ...request, files }, CONSIDER_TIMEOUT_MS),
  );
  if (!reply.needsHomeFiles) return { files: null, homeNetwork: false };
  const unservedRefusal = whyRootFilesNotServed(agent, target, user, request);
  if (unservedRefusal !== undefined) throw new RefusalError(unservedRefusal);
  if (request.description?.sandbox === null)
    await assertFilesOpenable(agent.files, user, request, await fileServers.hidden(user));
  return { files: { shared: [] }, homeNetwork: config.sandbox.network && !nodeNetwork };
}

/** What a program will have of its home on a target. */
export type TargetServices = Pick<PrepareReply__Output, 'files' | 'homeNetwork'>;

/** Rejects with why a program cannot go where it has less of its home than this. */
export function assertTargetServices(
  target: ClusterNode,
  { lockObstacle, processes, sockets: [socket], tree }: TreeDescription__Output,
  { files, homeNetwork }: TargetServices,
): void {
  const { name } = target;
  const reason =
    // the nodes that share files do not know of each other's locks
    lockObstacle !== '' && files === null
      ? decodeRefusal({ kind: 'cannot-move', code: 'holds-file-lock', message: lockObstacle })
      : // what it has open stays at home, and it can have that only where it has its home's network
        socket !== undefined && !homeNetwork
        ? refusal('home-network-unavailable', { socket: describeSocket(socket), node: name })
        : undefined;
  if (reason === undefined) return;
  throw new RefusalError(cannotMigrate(tree?.pid ?? 0, processes[0]?.comm ?? '', reason));
}

// A child that was born in a room keeps the files that it has there.
async function withExportedFiles(
  peers: AgentContext['peers'],
  target: ClusterNode,
  { id = '', home = 0 }: SandboxRef,
  nodeNetwork: boolean,
  request: PrepareRequest,
): Promise<PrepareRequest> {
  const { files, userName } = unwrapReply(
    await peers.call(
      home,
      'ExportFiles',
      { sandbox: id, target: target.id, nodeNetwork },
      PREPARE_TIMEOUT_MS,
    ),
  );
  const uid = request.description?.user?.uid;
  const processes = request.description?.processes?.map((process) =>
    process.uid === uid ? { ...process, userName } : process,
  );
  return { ...request, description: { ...request.description, processes }, files };
}

// Why a program of root's sees no files there but those that both nodes share.
function whyRootFilesNotServed(
  { config, peers }: Pick<AgentContext, 'config' | 'peers'>,
  target: ClusterNode,
  user: FileUser | null,
  { description }: PrepareRequest,
): Refusal | undefined {
  const unservedReason = description?.homefsObstacle ?? '';
  if (user !== null || (config.sandbox.allow_root && unservedReason === '')) return undefined;
  return config.sandbox.allow_root
    ? refusal('credentials-not-servable', { node: target.name, cause: unservedReason })
    : refusal('root-files-not-exported', { node: target.name, homeName: peers.self.name });
}

// What root has opened for a program its user may not open, and so the server does not open it either: open files are
// streams there, without anything else it stays. What is hidden the server does not even find.
async function assertFilesOpenable(
  files: UserFiles,
  user: FileUser | null,
  { description }: PrepareRequest,
  hidden: readonly string[],
): Promise<void> {
  const wanted = (description?.files ?? []) as FileIdentity__Output[];
  const isHidden = ({ path }: FileIdentity__Output): boolean =>
    hidden.some((hiddenPath) => `${path}/`.startsWith(`${hiddenPath}/`));
  const hiddenFile = wanted.find(isHidden);
  const nodeLocalFile = wanted.find(({ path }) => NODE_LOCAL_RUN_PATTERN.test(path));
  const openFiles = wanted.filter(({ use }) => !isStream(use));
  const restrictedFile = await findRestrictedFile(files, user, openFiles);
  const cause =
    (hiddenFile && refusal('file-hidden', { file: describeFile(hiddenFile) })) ??
    (nodeLocalFile && refusal('file-node-local', { file: describeFile(nodeLocalFile) })) ??
    (restrictedFile && restrictedFileMessage(restrictedFile));
  if (cause !== undefined) throw new RefusalError(withContext('cannot migrate', cause));
}

function isStream(use: string): boolean {
  return use === 'read' || use === 'written' || use === 'appended';
}
