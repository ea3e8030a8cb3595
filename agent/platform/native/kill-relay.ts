// The agent's connection to krg-init, which reports the guests' kill(2) calls for PIDs that the guest namespace
// lacks (native/guests/init/kill-relay.h). agent/api/processes/guest-kills.ts performs the calls.
import { guestRange } from '../../../proto/pid';
import type { SupervisedNamespace } from '../linux/guest-namespace';
import { decodeControl, encodeControl, type NotifyFilter, type Outputs } from '../wire/control';
import { FRAME } from '../wire/frames';
import type { NativeLink } from './native-link';
import type { NativeSockets } from './native-sockets';

export type ReportedKill = Outputs['KillCall'];

/**
 * Resolves with 0 or an errno value, or with undefined if the kernel is to perform the call. Never rejects.
 * `isAwaited` returns false once the result can no longer reach the caller.
 */
export type KillHandler = (call: ReportedKill, isAwaited: () => boolean) => Promise<number | undefined>;

/** Returns the environment variables with the addresses on which a new krg-init listens. */
export function killRelayEnvironment(sockets: NativeSockets, id: string): Record<string, string> {
  return {
    KRG_ADDRESS: sockets.address('init', id),
    KRG_FILTER_ADDRESS: sockets.address('init-filters', id),
  };
}

export class KillRelay {
  private link: NativeLink | undefined;
  private handle: KillHandler | undefined;

  constructor(
    private readonly sockets: NativeSockets,
    private readonly guestNamespace: SupervisedNamespace,
    private readonly node: number,
  ) {}

  /** Starts to serve the calls, including those that have waited for this agent. */
  async start(handle: KillHandler): Promise<void> {
    this.handle = handle;
    await this.reconnect();
  }

  /** Connects if there is no connection. krg-init does not listen on older kernels. Calls must not overlap. */
  async reconnect(): Promise<void> {
    const { handle } = this;
    if (handle === undefined || this.link?.closed === false) return;
    const link = await this.sockets.open('init', this.guestNamespace.id, { tries: 1 }).catch(() => undefined);
    this.link = link?.on('frame', ({ payload }) => {
      const call = decodeControl('KillCall', payload);
      void handle(call, () => !link.closed).then((error) =>
        link.send(FRAME.killResult, encodeControl('KillResult', { id: call.id, error })),
      );
    });
  }

  /**
   * Describes the filter for a new guest, or returns undefined if the filter would have no effect. If krg-init
   * serves no filters, the filter can only deny mounts.
   *
   * @param localPids the PIDs outside this node's guest range for which the kernel's answer is right
   */
  filterFor(
    calls: Pick<NotifyFilter, 'reportsKill' | 'reportsFlock' | 'guardsMounts'>,
    localPids: number[],
  ): NotifyFilter | undefined {
    const isServed = this.link?.closed === false;
    const handled = isServed ? calls : { ...calls, reportsKill: false, reportsFlock: false };
    if (!Object.values(handled).includes(true)) return undefined;
    const { low, high } = guestRange(this.node);
    const address = isServed ? this.sockets.address('init-filters', this.guestNamespace.id) : undefined;
    return { ...handled, address, firstGuestPid: low, lastGuestPid: high, localPids };
  }

  close(): void {
    this.handle = undefined;
    this.link?.close();
  }
}
