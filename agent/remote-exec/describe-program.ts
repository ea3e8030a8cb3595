// Whether and how a program can begin on another node, from the krgrun that is about to execute it. What the
// exec closes and what krgrun has in memory does not count.
import { legacyRefuse, ok, type Result, type UnitDescription } from '../../proto';
import { decodeSets, encodeSets } from '../../proto/capability-cgroup';
import { refused } from '../../proto/errors';
import type { HomeRecord } from '../daemon/record-store';
import type { Machine } from '../units/machine';
import { mayBeOne, planBirth, type BirthPlan } from './program-descriptors';
import type { BornProgram } from './program';
import type { Wish } from './run-request';
import type { HeldFd } from '../native/channel';
import { executableFiles } from './executable';
import { closedFiles } from '../preflight/closed-files';
import { DescriptorIndex } from '../preflight/descriptor-index';
import { identify } from '../preflight/file-identity';
import { whyUnserved } from '../units/unit-room';
import { kinshipOf } from '../units/process-relations';
import { compareOpenFiles } from '../native/open-files';
import {
  readFileRights,
  readProcLink,
  readUptimeMs,
  readWorkingDirectory,
  TICK_MS,
  type ProcFd,
} from '../linux/proc/proc';
import type { FileUser } from '../linux/proc/user-rights';
import type { NodeProcess } from '../linux/process-table';
import { toldName } from '../linux/user-names';
import { membersReason, outsideOfNative } from '../preflight/unit-facts';
import { unitFiles } from '../preflight/unit-files';

/** What a program keeps of the process that becomes it. */
export interface BirthFacts extends BirthPlan {
  readonly process: NodeProcess;
  /** Whose rights it has; null: root's. */
  readonly user: FileUser | null;
  /** Descriptors with locks, which stay at home. */
  readonly kept: readonly number[];
}

/**
 * A refusal says why the program can only begin here, or be moved before it begins. `connection`: the one
 * descriptor that the exec closes, that to the agent; /proc would show others as such that are not
 * (of a pty opened by TIOCGPTPEER with O_CLOEXEC, for ever).
 */
export async function gatherBirth(
  agent: Pick<Machine, 'table' | 'files' | 'awayUnits' | 'cgroups'>,
  process: NodeProcess,
  { connection, nodeFiles }: Pick<Wish, 'connection' | 'nodeFiles'>,
): Promise<Result<BirthFacts>> {
  const { table } = agent;
  const index = new DescriptorIndex(agent);
  const around = {
    table,
    index,
    files: agent.files,
    reference: 'self' as const,
    record: () => decodeSets(capabilityName(agent, process)),
    nodeName: (pid: number) => agent.awayUnits.nodeNameOf(pid),
  };
  const early =
    (process.place === 'native' ? undefined : 'it was born in the guest namespace') ??
    familyReason(agent, process) ??
    membersReason([process], around) ??
    namespaceReason(process);
  if (early !== undefined)
    return typeof early === 'string' ? legacyRefuse('cannot-move', early) : refused(early);
  const found = await agent.files.descriptors([process.hostPid]);
  if ('reason' in found) return refused(found.reason);
  const held = found.open.flat().filter(({ fd }) => fd !== connection);
  const named: HeldFd[] = held.map((fd) => ({ pid: process.pid, fd }));
  const rights = readFileRights(process.hostPid);
  const user = rights.uid === 0 ? null : rights;
  const outside = {
    ...(await outsideOfNative(process, named, index)),
    closedFiles: await closedFiles(agent.files, user, named),
  };
  const plan = planBirth(named, outside, await oneOpenFile(agent, process, held), nodeFiles);
  if (!plan.ok) return plan;
  return ok({
    process,
    user,
    kept: held.filter((fd) => fd.locks.length > 0).map((fd) => fd.fd),
    ...plan.value,
  });
}

// Children would have to come along, also those that only wait to be asked for.
function familyReason({ table }: Pick<Machine, 'table'>, { hostPid }: NodeProcess): string | undefined {
  const child = table.all().find((other) => other.parentHostPid === hostPid);
  return child === undefined ? undefined : `it has a child already, ${child.pid} (${child.stat.comm})`;
}

function namespaceReason({ hostPid }: NodeProcess): string | undefined {
  const foreign = ['ipc', 'time', 'time_for_children', 'pid_for_children'].find(
    (name) => readProcLink(hostPid, `ns/${name}`) !== readProcLink('self', `ns/${name}`),
  );
  return foreign === undefined ? undefined : `it runs in a namespace of its own (${foreign})`;
}

async function oneOpenFile(
  { files }: Pick<Machine, 'files'>,
  { hostPid }: NodeProcess,
  held: readonly ProcFd[],
): Promise<Map<number, number>> {
  const groups = mayBeOne(held);
  const found = await compareOpenFiles(
    files,
    groups.map((group) => group.map(({ fd }) => ({ hostPid, fd }))),
  );
  return new Map(
    groups
      .flatMap((group, at) =>
        group.map(({ fd }, index): [number, number] => [fd, group[found[at]?.[index] ?? index]?.fd ?? fd]),
      )
      .filter(([fd, first]) => fd !== first),
  );
}

function capabilityName(agent: Pick<Machine, 'cgroups'>, { hostPid }: NodeProcess): string {
  return agent.cgroups.recordAt(agent.cgroups.pathOf(hostPid));
}

// Whoever is born elsewhere is locked there: nothing is moved any more.
function lockedName(name: string): string {
  const record = decodeSets(name);
  return record === undefined
    ? name
    : encodeSets(record.ownerPid, record.sets, true, record.serial, record.filtered, record.nodes);
}

/** The program as a target is asked to take it. `nodeFiles`: what is executed, and where, it finds there. */
export async function describeBirth(
  agent: Pick<Machine, 'table' | 'cgroups' | 'bodies' | 'peers' | 'files'>,
  facts: BirthFacts,
  program: BornProgram,
  wish: { move: number; locked: boolean; nodeFiles: boolean },
): Promise<UnitDescription & Pick<HomeRecord, 'limits'>> {
  const { process } = facts;
  const { pid, hostPid, parentHostPid, stat } = process;
  const name = capabilityName(agent, process);
  const user = readFileRights(hostPid);
  const held = unitFiles(
    facts.held.map((fd) => ({ pid, fd })),
    [],
    wish.nodeFiles ? [] : [readWorkingDirectory(hostPid) ?? []].flat(),
  );
  const executed = wish.nodeFiles ? [] : await executableFiles(agent.files, user, program);
  const ppid = agent.table.byHostPid(parentHostPid)?.pid ?? 0;
  return {
    unit: { pid, incarnation: 0, move: wish.move },
    members: [
      {
        pid,
        ppid,
        comm: program.comm,
        args: program.args,
        capabilities: wish.locked ? lockedName(name) : name,
        uid: user.uid,
        userName: toldName(user.uid),
      },
    ],
    channels: await Promise.all(
      facts.channels.map(async (channel) => ({
        ...channel,
        key: channel.restoreKey,
        tty: channel.kind === 'tty' ? await agent.files.terminal(hostPid, channel.fd) : '',
      })),
    ),
    files: [
      ...(await identify(
        agent.files,
        (names, withBeginning) => agent.files.follow(names, withBeginning),
        'self',
        held,
      )),
      ...(await identify(
        agent.files,
        (names, withBeginning) => agent.files.find(user, '/', names, withBeginning),
        'self',
        executed.map((path) => ({ path, use: 'executed', at: path })),
      )),
    ],
    user: user.uid === 0 ? null : user,
    unserved: whyUnserved([hostPid], user.uid === 0 ? null : user),
    rssBytes: stat.rssBytes,
    hugePagesBytes: 0,
    cpuFeatures: [],
    criuVersion: '',
    cpuMs: 0,
    ppid,
    kinship: kinshipOf(agent, process),
    limits: agent.cgroups.limitsAt(agent.cgroups.pathOf(hostPid)),
    bornMs: Math.round(Date.now() - readUptimeMs() + stat.startTicks * TICK_MS),
  };
}
