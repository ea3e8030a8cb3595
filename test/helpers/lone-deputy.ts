// Runs the real krg-deputy without an agent. The test takes the roles of the agent and of the shim.
import { spawn, type ChildProcess, type StdioOptions } from 'node:child_process';
import { once } from 'node:events';
import { FRAME } from '../../agent/platform/wire/frames';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import type { NativeLink } from '../../agent/platform/native/native-link';
import type { NativeSockets } from '../../agent/platform/native/native-sockets';
import { GUEST_PID, NATIVE_DIRECTORY, REPLY_TIMEOUT_MS } from './lone-shim';

/** Returns the payload of a DATA, ACK or EOF frame for channel 0. */
export function atOffset(offset: number, data = ''): Buffer {
  const head = Buffer.alloc(10);
  head.writeBigUInt64LE(BigInt(offset), 2);
  return Buffer.concat([head, Buffer.from(data)]);
}

export class LoneDeputy {
  private static started = 0;

  private constructor(
    readonly child: ChildProcess,
    readonly link: NativeLink,
    /** Resolves with the deputy's exit code. */
    readonly exited: Promise<unknown>,
  ) {}

  /**
   * Starts a deputy with one channel, and connects to the deputy.
   *
   * @param direction `in` relays descriptor 0, and `out` relays descriptor 1
   */
  static async start(
    sockets: NativeSockets,
    direction: 'in' | 'out',
    stdio: StdioOptions,
  ): Promise<LoneDeputy> {
    const id = String(++LoneDeputy.started);
    const channels = [{ id: 0, kind: 'pipe', direction, fd: direction === 'in' ? 0 : 1 }];
    const env = {
      ...process.env,
      KRG_DEPUTY_PLAN: encodeDeputyPlan({ pid: GUEST_PID, channels }),
      KRG_ADDRESS: sockets.address('deputy', id),
    };
    const child = spawn(`${NATIVE_DIRECTORY}/krg-deputy`, [], { env, stdio });
    const exited = once(child, 'exit').then(([code]: unknown[]) => code);
    const link = await sockets.open('deputy', id, { outerPid: child.pid ?? 0, tries: 1000 });
    return new LoneDeputy(child, link, exited);
  }

  /** Starts a new link as a shim that has `received` bytes of input, and waits for a frame of type `reply`. */
  async relink(received: number, hasSeenEof: boolean, reply: number): Promise<void> {
    const answer = this.link.expect([reply], REPLY_TIMEOUT_MS);
    const streams = [{ channel: 0, receivedBytes: received, hasSeenEof }];
    this.link.send(FRAME.link);
    this.link.send(FRAME.hello, encodeControl('StreamHello', { streams, wantsReply: false }));
    await answer;
  }

  /** Reports that the guest has exited with `code`. */
  reportExit(code: number): void {
    this.link.send(FRAME.exit, encodeControl('ProcessStatus', { pid: GUEST_PID, waitStatus: code << 8 }));
  }

  stop(): void {
    this.link.close();
    this.child.kill('SIGKILL');
  }
}
