// Who holds which descriptor, of all processes of the node at one moment; made once for a whole listing.
import type { ProcessFd } from '../../platform/native/channel';
import { compareOpenFiles, type DescriptorRef } from '../../platform/native/open-files';
import { readFdAccess, readFdLinks, readProcLink, type ProcFd } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readOtherSockets, type OtherSockets, type UnixSockets } from '../../platform/linux/sockets';
import { TimeSlice } from '../../platform/daemon/time-slice';
import type { AgentContext } from '../../context';
import { SharedResources } from './shared-resources';
import { isSocket } from './plan-descriptors';

// what can lead from one process to another, or have an offset in common
const SHAREABLE_LINK_PATTERN = /^(pipe:\[|socket:\[|\/(?!dev\/(?!shm\/)|proc\/))/;

interface NetworkSockets {
  unix?: Promise<UnixSockets>;
  others?: OtherSockets;
}

/** The processes that hold the ends of a pipe. */
interface PipeEnds {
  readonly readers: readonly number[];
  readonly writers: readonly number[];
}

type Holders = ReadonlyMap<string, readonly DescriptorRef[]>;

export class DescriptorIndex {
  private holders: Promise<Holders> | undefined;
  private openFileClasses: Promise<ReadonlyMap<string, string>> | undefined;
  /** By link. Thousands may share a pipe: each is looked at once, not once for each of the others. */
  private readonly ends = new Map<string, Promise<PipeEnds>>();
  /** By network namespace: a room may have its own. */
  private readonly networks = new Map<string, NetworkSockets>();

  // As they are now: a child that a unit has while it is looked at would seem to be somebody outside it.
  private readonly processes: readonly NodeProcess[];
  readonly sharedResources: SharedResources;

  constructor(private readonly agent: Pick<AgentContext, 'remoteTrees' | 'files' | 'table'>) {
    this.processes = agent.table.all();
    this.sharedResources = new SharedResources(this.processes, agent.files);
  }

  // A unit that has nothing others could have as well, as most daemons have, needs to know of nobody.
  private async holdersOf(links: Iterable<string>): Promise<Holders> {
    const wanted = [...links].filter((link) => SHAREABLE_LINK_PATTERN.test(link));
    if (wanted.length === 0) return new Map();
    const holders = await (this.holders ??= holdersByLink(this.processes));
    return new Map(wanted.map((link) => [link, holders.get(link) ?? []]));
  }

  async linksHeldOutside(links: Iterable<string>, treePids: ReadonlySet<number>): Promise<Set<string>> {
    const holders = await this.holdersOf(links);
    return new Set(
      [...holders]
        .filter(([, holdersOfLink]) => holdersOfLink.some(({ outerPid }) => !treePids.has(outerPid)))
        .map(([link]) => link),
    );
  }

  /** Ends of what has these links ("pipe:[1] in") that processes outside the unit hold. */
  async pipeEndsOutside(links: Iterable<string>, treePids: ReadonlySet<number>): Promise<Set<string>> {
    const isOutside = (outerPid: number): boolean => !treePids.has(outerPid);
    const found = new Set<string>();
    for (const [link, holdersOfLink] of await this.holdersOf(links)) {
      if (!holdersOfLink.some(({ outerPid }) => isOutside(outerPid))) continue;
      const ends = this.ends.get(link) ?? readPipeEnds(holdersOfLink);
      this.ends.set(link, ends);
      const { readers, writers } = await ends;
      if (readers.some(isOutside)) found.add(`${link} in`);
      if (writers.some(isOutside)) found.add(`${link} out`);
    }
    return found;
  }

  /**
   * What tells whether a process outside the unit has the very same file open as a descriptor with this link: a
   * name for that open file, or undefined.
   */
  async sharedOpenFiles(
    links: Iterable<string>,
    treePids: ReadonlySet<number>,
  ): Promise<(holder: DescriptorRef, link: string) => string | undefined> {
    const holders = await this.holdersOf(links);
    const isShared = [...holders.values()].some((holdersOfLink) =>
      holdersOfLink.some(({ outerPid }) => !treePids.has(outerPid)),
    );
    const openFileClasses = isShared
      ? await (this.openFileClasses ??= this.classifyOpenFiles())
      : new Map<string, string>();
    return (holder, link) => {
      const openFileClass = openFileClasses.get(keyOf(holder));
      const others = (holders.get(link) ?? []).filter((other) => !treePids.has(other.outerPid));
      return others.some((other) => openFileClasses.get(keyOf(other)) === openFileClass)
        ? openFileClass
        : undefined;
    };
  }

  // Only what several processes have open can be shared; the same open file has the same link, whoever looks.
  private async classifyOpenFiles(): Promise<Map<string, string>> {
    const groups = [...((await this.holders) ?? new Map<string, readonly DescriptorRef[]>())]
      .filter(
        ([link, holdersOfLink]) =>
          link.startsWith('/') &&
          holdersOfLink.some((holder) => holder.outerPid !== holdersOfLink[0]?.outerPid),
      )
      .map(([, holdersOfLink]) => holdersOfLink);
    const found = await compareOpenFiles(this.agent.files, groups);
    return new Map(
      groups.flatMap((group, index) =>
        group.map((holder, at): [string, string] => [
          keyOf(holder),
          keyOf(group[found[index]?.[at] ?? at] ?? holder),
        ]),
      ),
    );
  }

  /** Whether krg itself has made this file append, by CRIU's name of it, for a unit that is away. */
  isAppended(key: string): boolean {
    return this.agent.remoteTrees.appended.has(key);
  }

  /** Of the network that this process has; none where `held` has no sockets. The tables are read at most once. */
  async unixSockets(pid: number, descriptors: readonly ProcessFd[]): Promise<UnixSockets> {
    if (!descriptors.some(({ fd }) => isSocket(fd))) return new Map();
    return (this.networkOf(pid).unix ??= this.agent.files.unixSockets(pid));
  }

  otherSockets(pid: number): OtherSockets {
    return (this.networkOf(pid).others ??= readOtherSockets(pid));
  }

  private networkOf(pid: number): NetworkSockets {
    const name = readProcLink(pid, 'ns/net') ?? '';
    const network = this.networks.get(name) ?? {};
    this.networks.set(name, network);
    return network;
  }
}

// A process that has not run since has the same descriptors as then.
const linkCache = new WeakMap<NodeProcess, readonly { fd: number; link: string }[]>();

/** What this process has open, as it was asked for just now. */
export function cacheLinks(process: NodeProcess, open: readonly Pick<ProcFd, 'fd' | 'link'>[]): void {
  linkCache.set(
    process,
    open.filter(({ link }) => SHAREABLE_LINK_PATTERN.test(link)).map(({ fd, link }) => ({ fd, link })),
  );
}

async function holdersByLink(processes: readonly NodeProcess[]): Promise<Holders> {
  const holders = new Map<string, DescriptorRef[]>();
  const timeSlice = new TimeSlice();
  for (const process of processes) {
    await timeSlice.yieldIfExpired();
    if (!linkCache.has(process)) cacheLinks(process, readFdLinks(process.outerPid));
    for (const { link, fd } of linkCache.get(process) ?? []) {
      const others = holders.get(link);
      const holder = { outerPid: process.outerPid, fd };
      if (others === undefined) holders.set(link, [holder]);
      else others.push(holder);
    }
  }
  return holders;
}

async function readPipeEnds(holdersOfLink: readonly DescriptorRef[]): Promise<PipeEnds> {
  const [readers, writers]: [number[], number[]] = [[], []];
  const timeSlice = new TimeSlice();
  for (const { outerPid, fd } of holdersOfLink) {
    await timeSlice.yieldIfExpired();
    const access = readFdAccess(outerPid, fd);
    if (access.reads) readers.push(outerPid);
    if (access.writes) writers.push(outerPid);
  }
  return { readers, writers };
}

function keyOf(holder: DescriptorRef): string {
  return `${holder.outerPid}:${holder.fd}`;
}
