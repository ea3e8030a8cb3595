// Hands over network sockets during migrations, on the home node. The real sockets of a migrated process stay
// on the home node, in the krg-netproxy process for the remote node and user. When the process migrates
// again, the sockets pass to the krg-netproxy for the new node.
import type { HomeRecord } from '../../platform/daemon/record-store';
import type { HandedSocket } from '../../platform/wire/control';
import type { UserFiles } from '../../platform/native/user-files';
import type { FileServers, RunningServer } from './file-servers';
import { sendArrivalOutcome, type EndpointContext } from './endpoint';

const ALL_REMAINING_PIDS = 0; // stands for all trees whose outcome krg-netproxy still awaits
const NOT_SERVED_MESSAGE = 'the home node runs no network proxy for that node';

/** Transfers the sockets of this node's migrating process trees to and between network proxies. */
export class HomeSockets {
  constructor(
    private readonly home: EndpointContext & { readonly files: Pick<UserFiles, 'run'> },
    private readonly servers: FileServers,
  ) {}

  /**
   * Hands the sockets of a frozen tree on this node to the proxy for the tree's target. Rejects on failure.
   */
  async takeFromLocal(pid: number, sockets: readonly HandedSocket[]): Promise<void> {
    const next = this.servers.pendingServerOf(pid);
    if (next?.network === undefined) throw new Error(NOT_SERVED_MESSAGE);
    await this.home.files.run('hand-over-local', { to: this.addressOf(next), treePid: pid, sockets });
  }

  /**
   * Copies the sockets of an already migrated tree to the proxy for the tree's next target. Both proxies hold
   * the sockets until settle() is called. Rejects on failure.
   */
  async passToTarget(pid: number): Promise<undefined> {
    const current = await this.servers.serverOf(pid);
    const next = this.servers.pendingServerOf(pid);
    if (current?.network === undefined || next?.network === undefined) throw new Error(NOT_SERVED_MESSAGE);
    await this.home.files.run('forward', {
      from: this.addressOf(current),
      to: this.addressOf(next),
      treePid: pid,
    });
    return undefined;
  }

  private addressOf({ id }: RunningServer): string {
    return this.home.nativeSockets.address('netproxy-sockets', id);
  }

  /**
   * Reports a migration's outcome to all proxies. The proxy of file server `number` keeps the tree's sockets,
   * and all others close their copies. A `number` of 0 means that the tree runs on the home node without a
   * proxy.
   */
  async settle(pid: number, number: number): Promise<void> {
    for (const starting of this.servers.all()) {
      const server = await starting;
      if (server?.network !== undefined) sendArrivalOutcome(server.network, server.number === number, [pid]);
    }
  }

  /**
   * Settles the handovers that a crash of the previous agent interrupted. The home records decide, so an
   * uncommitted migration counts as failed.
   */
  async adopt(remoteRecords: readonly Pick<HomeRecord, 'pid' | 'fileServer'>[]): Promise<void> {
    for (const { pid, fileServer = 0 } of remoteRecords) await this.settle(pid, fileServer);
    await this.settle(ALL_REMAINING_PIDS, 0);
  }
}
