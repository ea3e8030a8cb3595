// Lets a lab test act as root on a compromised node. The node's agent is replaced with hostile-krgd.cjs: the
// real agent with its real certificate, which forges responses and sends arbitrary requests on command.
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { eventually } from './eventually';
import type { Lab } from './lab';
import { setUntrustedMode, setUntrustedUsers } from './untrusted-opt-in';
import { joinNode } from './join-command';

const SCRIPT = join(__dirname, 'hostile-krgd.cjs');
const SOCKET = '/run/hostile-agent.sock';

/** The first reply to a call, or the call's gRPC error. */
export interface CallOutcome<Reply> {
  readonly reply?: Reply;
  readonly error?: { readonly code: number; readonly details: string };
}

export class HostileAgent {
  private constructor(
    private readonly lab: Lab,
    private readonly node: string,
  ) {}

  /**
   * Joins `node` of a bare lab to the cluster of n1 as an untrusted node, and makes the node's agent hostile.
   * Opts all users of n1 in to untrusted nodes, and lets their processes return. Run `krgadm init` on n1 first.
   */
  static async join(lab: Lab, node: string): Promise<HostileAgent> {
    await joinNode(lab, node, '--untrusted');
    await setUntrustedMode(lab, 'n1', 'round-trip');
    await setUntrustedUsers(lab, 'n1', ['*']);
    return HostileAgent.replace(lab, node);
  }

  /** Replaces the agent of a node that has joined in a bare lab. Resolves when n1 reaches the new agent. */
  static async replace(lab: Lab, node: string): Promise<HostileAgent> {
    const script = `pid=$(pgrep -ox krgd) && kill -9 $pid && while [ -s /proc/$pid/exe ]; do sleep 0.05; done
      HOSTILE_SOCKET=${SOCKET} setsid "$0" "$1" </dev/null >>/run/krg/krgd.log 2>&1 &`;
    await lab.output(node, ['bash', '-c', script, process.execPath, SCRIPT], { cwd: '/' });
    const agent = new HostileAgent(lab, node);
    const isReached = async (): Promise<boolean> => {
      if (!(await agent.run<boolean>('return hostile.deps !== undefined').catch(() => false))) return false;
      await lab.exec('n1', ['krgadm', 'log']);
      return agent.run<boolean>("return 'Log' in hostile.lastRequest");
    };
    await eventually(isReached, Boolean, 60_000);
    return agent;
  }

  /**
   * Runs the body of an async function inside the agent, and returns the function's result through JSON. The
   * code can use:
   * - `hostile.deps`: the agent's components (`PeerServiceDeps`), and `hostile.tls`: its certificate and key
   * - `hostile.lastRequest[method]`: the latest request that the agent received
   * - `hostile.relays`: the TLS sockets of the relay connections that the agent accepted
   * - `load(file)`: one of krg's modules, such as `load('agent/platform/wire/frames')`
   * - `patch(file, name, (original) => replacement)`: replaces a function that a module exports
   * - `call(nodeId, method, request)`: as the method `call`; `connect(nodeId)`: a plain gRPC client
   * - `require`
   */
  async run<Value = unknown>(code: string): Promise<Value> {
    const socket = connect(join('/proc', String(this.lab.initPid(this.node)), 'root', SOCKET));
    const { value, error } = JSON.parse(await text(socket.end(code))) as { value: Value; error?: string };
    if (error !== undefined) throw new Error(`in the hostile agent of ${this.node}: ${error}`);
    return value;
  }

  /**
   * Forges every later response to a Peer or TaskHost method, or every message of a response stream.
   *
   * @param forger the source of a function `(honestReply, request) => reply`. A Buffer is sent as it is. For a
   *   unary method, the function may be async, and may throw `{ code, details }` to fail the call.
   */
  async forge(method: string, forger: string): Promise<void> {
    await this.run(`hostile.forgers.${method} = ${forger}`);
  }

  /** Ends all forgeries that `forge` started. */
  async stopForging(): Promise<void> {
    await this.run('hostile.forgers = {}');
  }

  /**
   * Calls a Peer method on another node with this node's certificate.
   *
   * @param request the request, or the source of an expression that evaluates to the request or to raw bytes
   */
  call<Reply = unknown>(
    nodeId: number,
    method: string,
    request: object | string,
  ): Promise<CallOutcome<Reply>> {
    const source = typeof request === 'string' ? request : JSON.stringify(request);
    return this.run(`return call(${nodeId}, '${method}', ${source})`);
  }
}
