// Connections and ports that programs of this home have elsewhere: the sockets stay here, with a krg-netproxy for each
// host and user, and go from one to the next when their program moves.
import type { HomeRecord } from '../../platform/daemon/record-store';
import type { UserFiles } from '../../platform/native/user-files';
import type { FileServers, RunningServer } from './file-servers';
import { sendArrivalOutcome, type EndpointContext } from './endpoint';

const ALL_REMAINING_PIDS = 0; // of whom krg-netproxy has not been told yet
const NOT_SERVED_MESSAGE = 'the home node runs no network proxy for that node';

export class HomeSockets {
  constructor(
    private readonly home: EndpointContext & { readonly files: Pick<UserFiles, 'run'> },
    private readonly servers: FileServers,
  ) {}

  /** Has these sockets of a frozen unit of this home kept for it where it goes. Rejects with why not. */
  async takeFromLocal(pid: number, sockets: readonly string[]): Promise<void> {
    const next = this.servers.pendingServerOf(pid);
    if (next?.network === undefined) throw new Error(NOT_SERVED_MESSAGE);
    await this.home.files.run(['hand-over-local', this.addressOf(next), String(pid), ...sockets]);
  }

  /**
   * A unit that is away has its sockets where it goes as well from now on, until it is decided where it is. Rejects with
   * why not.
   */
  async passToTarget(pid: number): Promise<undefined> {
    const current = await this.servers.serverOf(pid);
    const next = this.servers.pendingServerOf(pid);
    if (current?.network === undefined || next?.network === undefined) throw new Error(NOT_SERVED_MESSAGE);
    await this.home.files.run(['forward', this.addressOf(current), this.addressOf(next), String(pid)]);
    return undefined;
  }

  private addressOf({ id }: RunningServer): string {
    return this.home.nativeSockets.address('netproxy-sockets', id);
  }

  /**
   * It is decided where this unit is: where the server with this number serves it, or at home (0). It has its sockets
   * there alone.
   */
  async settle(pid: number, number: number): Promise<void> {
    for (const starting of this.servers.all()) {
      const server = await starting;
      if (server?.network !== undefined) sendArrivalOutcome(server.network, server.number === number, [pid]);
    }
  }

  /** What was on its way when an earlier agent died has not left. */
  async adopt(remoteRecords: readonly Pick<HomeRecord, 'pid' | 'fileServer'>[]): Promise<void> {
    for (const { pid, fileServer = 0 } of remoteRecords) await this.settle(pid, fileServer);
    await this.settle(ALL_REMAINING_PIDS, 0);
  }
}
